//! The paths that a program can name, from rustdoc's JSON, and the rules for removed and added paths.

use crate::{Failure, Findings};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// These crates exist for our other crates. Only the items that another crate re-exports are promised.
const HELPER_CRATES: [&str; 6] = [
    "driftless_bench",
    "driftless_member",
    "driftless_takeover",
    "driftless_torture",
    "driftless_url",
    "driftless_workload",
];

/// The description of each crate, by its name.
pub(super) struct Interface(BTreeMap<String, Value>);

/// An item that a program can name.
struct Item {
    /// Its key in the index of its crate.
    id: String,
    /// For an item of another crate: its path there.
    source: Option<String>,
    /// Whether it is a struct or an enum that could never get another field or variant.
    is_exhaustive: bool,
}

impl Interface {
    pub(super) fn read(folder: &Path) -> Result<Self, Failure> {
        let mut crates = BTreeMap::new();
        for file in fs::read_dir(folder)? {
            let path = file?.path();
            let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            crates.insert(name, serde_json::from_slice(&fs::read(path)?)?);
        }
        Ok(Self(crates))
    }

    /// The paths outside of helper crates and `internal` modules.
    fn promised_items(&self) -> BTreeMap<String, Item> {
        let promised = self.0.iter().filter(|(name, _)| !HELPER_CRATES.contains(&name.as_str()));
        promised.flat_map(|(name, description)| items_of(name, description)).collect()
    }

    /// The description of each crate. In a helper crate, the items that are not re-exported are hidden, so
    /// that `cargo-semver-checks` ignores them.
    pub(super) fn promised_descriptions(&self) -> Vec<(&str, Value)> {
        let sources: BTreeSet<_> =
            self.promised_items().into_values().filter_map(|it| it.source).collect();
        let mut descriptions = Vec::new();
        for (name, description) in &self.0 {
            let mut description = description.clone();
            if HELPER_CRATES.contains(&name.as_str()) {
                let items = items_of(name, &description);
                let is_within = |inner: &str, outer: &str| {
                    format!("{inner}::").starts_with(&format!("{outer}::"))
                };
                let is_promised = |path: &str| {
                    sources.iter().any(|it| is_within(it, path) || is_within(path, it))
                };
                let kept: BTreeSet<_> =
                    items.iter().filter(|it| is_promised(it.0)).map(|it| &it.1.id).collect();
                if kept.is_empty() {
                    continue;
                }
                for item in items.values().filter(|item| !kept.contains(&item.id)) {
                    description["index"][&item.id]["attrs"] =
                        json!([{ "other": "#[doc(hidden)]" }]);
                }
            }
            descriptions.push((name.as_str(), description));
        }
        descriptions
    }
}

/// No released path may vanish. A new one must be named in `news`, the changelog since the release.
pub(super) fn compare(old: &Interface, new: &Interface, news: &str) -> Findings {
    let (old, new) = (old.promised_items(), new.promised_items());
    let removed = old.keys().filter(|path| !new.contains_key(*path));
    let mut findings: Findings =
        removed.map(|path| format!("{path}: a released path must remain")).collect();
    for (path, item) in new.iter().filter(|(path, _)| !old.contains_key(*path)) {
        let (parent, name) = path.rsplit_once("::").unwrap_or_default();
        let mention = format!("{}::{name}`", parent.rsplit("::").next().unwrap_or_default());
        // The name of a new type or module stands for its content.
        let is_in_new_parent = new.contains_key(parent) && !old.contains_key(parent);
        if !is_in_new_parent && !news.contains(&mention) {
            findings.push(format!(
                "{path}: write `{mention} in CHANGELOG.md, or move the item into an `internal` module"
            ));
        }
        if item.is_exhaustive {
            findings
                .push(format!("{path}: a new type needs `#[non_exhaustive]` or a private field"));
        }
    }
    findings
}

fn items_of(name: &str, description: &Value) -> BTreeMap<String, Item> {
    let mut items = BTreeMap::new();
    add_content(&description["index"], name, &description["root"], &mut items);
    items
}

/// Adds the public content of a module, or the methods and constants of a type.
fn add_content(index: &Value, path: &str, id: &Value, items: &mut BTreeMap<String, Item>) {
    let inner = &index[id.to_string()]["inner"];
    let impls = list(&inner["struct"]["impls"]).iter().chain(list(&inner["enum"]["impls"]));
    let impls = impls.map(|id| &index[id.to_string()]["inner"]["impl"]);
    let members = impls.filter(|it| it["trait"].is_null()).flat_map(|it| list(&it["items"]));
    for id in list(&inner["module"]["items"]).iter().chain(members) {
        let item = &index[id.to_string()];
        let import = &item["inner"]["use"];
        let (name, target) =
            if import.is_null() { (&item["name"], id) } else { (&import["name"], &import["id"]) };
        let (Some(name), true) = (name.as_str(), item["visibility"] == "public") else { continue };
        let definition = &index[target.to_string()];
        let is_ours = definition["crate_id"] == 0;
        if import["is_glob"] == true && is_ours {
            add_content(index, path, target, items);
        } else if name != "internal" {
            let path = format!("{path}::{name}");
            let source = import["source"].as_str().filter(|_| !is_ours).map(str::to_owned);
            let is_exhaustive = is_exhaustive(index, definition);
            let id = if is_ours { target } else { id }.to_string();
            add_content(index, &path, target, items);
            items.insert(path, Item { id, source, is_exhaustive });
        }
    }
}

fn is_exhaustive(index: &Value, item: &Value) -> bool {
    let (inner, kind) = (&item["inner"], &item["inner"]["struct"]["kind"]);
    let mut fields = list(&kind["plain"]["fields"]).iter().chain(list(&kind["tuple"]));
    let is_open_struct =
        !kind.is_null() && fields.all(|id| index[id.to_string()]["visibility"] == "public");
    (is_open_struct || !inner["enum"].is_null())
        && !list(&item["attrs"]).contains(&json!("non_exhaustive"))
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A crate with these public enums, and an `internal` module with all of them.
    fn interface(enums: &[(&str, &[&str])]) -> Interface {
        let ids: Vec<_> = (2..enums.len() + 2).collect();
        let module = |name: &str, items: &[usize]| json!({ "name": name, "visibility": "public", "inner": { "module": { "items": items } } });
        let mut index =
            json!({ "0": module("a", &[&[1], &ids[..]].concat()), "1": module("internal", &ids) });
        for (id, (name, attrs)) in ids.iter().zip(enums) {
            index[id.to_string()] = json!({ "name": name, "visibility": "public", "attrs": attrs, "inner": { "enum": {} } });
        }
        Interface([("a".to_owned(), json!({ "root": 0, "index": index }))].into())
    }

    #[test]
    fn released_paths_remain_and_new_ones_are_announced_and_can_grow() {
        let old = interface(&[("Old", &[])]);
        let new = interface(&[
            ("Closed", &[]),
            ("Open", &["non_exhaustive"]),
            ("Silent", &["non_exhaustive"]),
        ]);
        assert_eq!(compare(&old, &old, ""), [""; 0]);
        assert_eq!(
            compare(&old, &new, "Silent users get `a::Closed` and `a::Open`."),
            [
                "a::Old: a released path must remain",
                "a::Closed: a new type needs `#[non_exhaustive]` or a private field",
                "a::Silent: write `a::Silent` in CHANGELOG.md, or move the item into an `internal` module",
            ]
        );
    }
}
