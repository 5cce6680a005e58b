//! Reads the paths that a program can name from rustdoc's JSON of one crate.

use serde_json::{Value, json};
use std::collections::BTreeMap;

/// An item that a program can name.
#[derive(Clone)]
pub(super) struct Item {
    /// The key of its definition in the index of its crate. Aliases have the key of their target.
    pub(super) id: String,
    /// The name in that definition.
    pub(super) name: String,
    /// For an item of another crate: its path there.
    pub(super) source: Option<String>,
    /// The types of a function, a field, a constant or an alias.
    pub(super) signature: String,
    /// Whether it is a struct or an enum that could never get another field or variant.
    pub(super) is_exhaustive: bool,
}

/// The items of a crate, by their paths. The implementation of a trait is an item too, such as
/// `a::Type::impl Debug`.
pub(super) fn items_of(name: &str, description: &Value) -> BTreeMap<String, Item> {
    let mut reader = Reader { description, items: BTreeMap::new() };
    reader.add_content(name, &description["root"]);
    reader.items
}

struct Reader<'a> {
    description: &'a Value,
    items: BTreeMap<String, Item>,
}

impl<'a> Reader<'a> {
    fn item(&self, id: &Value) -> &'a Value {
        &self.description["index"][id.to_string()]
    }

    /// Adds the public content of a module, a type, a variant or a trait.
    fn add_content(&mut self, path: &str, id: &Value) {
        let inner = &self.item(id)["inner"];
        let mut content: Vec<_> = list(&inner["module"]["items"]).iter().collect();
        content.extend(fields(&inner["struct"]["kind"]));
        for id in list(&inner["struct"]["impls"]).iter().chain(list(&inner["enum"]["impls"])) {
            let block = &self.item(id)["inner"]["impl"];
            if block["trait"].is_null() {
                content.extend(list(&block["items"]));
            } else if block["blanket_impl"].is_null() && block["is_synthetic"] == false {
                // A private trait is no part of the interface.
                let definition = self.item(&block["trait"]["id"]);
                if definition["crate_id"] != 0 || definition["visibility"] == "public" {
                    self.add(format!("{path}::impl {}", self.name_of(&block["trait"])), id, None);
                }
            }
        }
        content.retain(|id| self.item(id)["visibility"] == "public");
        content
            .extend(list(&inner["enum"]["variants"]).iter().chain(list(&inner["trait"]["items"])));
        content.extend(fields(&inner["variant"]["kind"]));
        for id in content {
            let (item, inner) = (self.item(id), &self.item(id)["inner"]);
            let import = &inner["use"];
            let name = import["name"].as_str().or(item["name"].as_str()).unwrap_or_default();
            let target = if import.is_null() { id } else { &import["id"] };
            let aliased = &self.item(target)["inner"]["type_alias"]["type"]["resolved_path"]["id"];
            let target = if self.item(aliased)["crate_id"] == 0 { aliased } else { target };
            let is_ours = self.item(target)["crate_id"] == 0;
            if import["is_glob"] == true && is_ours {
                self.add_content(path, target);
            } else if !is_ours {
                self.add(format!("{path}::{name}"), id, import["source"].as_str());
            } else {
                self.add(format!("{path}::{name}"), target, None);
                self.add_content(&format!("{path}::{name}"), target);
            }
        }
    }

    fn add(&mut self, path: String, id: &Value, source: Option<&str>) {
        let (item, inner) = (self.item(id), &self.item(id)["inner"]);
        let function = &inner["function"];
        let inputs: Vec<_> =
            list(&function["sig"]["inputs"]).iter().map(|input| &input[1]).collect();
        let types = ["constant", "assoc_const", "type_alias"].map(|kind| &inner[kind]["type"]);
        let signature = json!([
            inputs,
            function["sig"]["output"],
            function["generics"],
            inner["struct_field"],
            types
        ]);
        let kind = &inner["struct"]["kind"];
        let is_open_struct =
            !kind.is_null() && fields(kind).all(|id| self.item(id)["visibility"] == "public");
        let item = Item {
            id: id.to_string(),
            name: item["name"].as_str().unwrap_or_default().to_owned(),
            source: source.map(str::to_owned),
            signature: self.with_names(&signature).to_string(),
            is_exhaustive: (is_open_struct || !inner["enum"].is_null())
                && !list(&item["attrs"]).contains(&json!("non_exhaustive")),
        };
        self.items.insert(path, item);
    }

    /// Replaces each reference to an item by its name, because keys and imports differ between versions.
    fn with_names(&self, value: &Value) -> Value {
        match value {
            Value::Object(object) if object.contains_key("id") => {
                json!([self.name_of(value), self.with_names(&value["args"])])
            }
            Value::Object(object) => {
                object.iter().map(|(key, it)| (key, self.with_names(it))).collect()
            }
            Value::Array(values) => values.iter().map(|it| self.with_names(it)).collect(),
            other => other.clone(),
        }
    }

    fn name_of(&self, reference: &Value) -> &'a str {
        let path = list(&self.description["paths"][reference["id"].to_string()]["path"]);
        path.last().and_then(Value::as_str).unwrap_or_default()
    }
}

/// The fields of a struct or a variant of this kind.
fn fields(kind: &Value) -> impl Iterator<Item = &Value> {
    [&kind["plain"]["fields"], &kind["struct"]["fields"], &kind["tuple"]].into_iter().flat_map(list)
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
