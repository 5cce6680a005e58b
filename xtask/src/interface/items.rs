//! The rules for released and new items.

use super::paths::{Item, items_of};
use crate::{Failure, Findings};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// The list of the public items that were added since the last release, one on each line.
pub(super) const NEW_ITEMS: &str = "checks/released/new-items.txt";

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

    /// The paths outside of helper crates and `internal` modules. A type that is re-exported from such a module of
    /// another crate is promised with its content.
    fn promised_items(&self) -> BTreeMap<String, Item> {
        let promised = self.0.iter().filter(|(name, _)| !HELPER_CRATES.contains(&name.as_str()));
        let all = promised.flat_map(|(name, description)| items_of(name, description));
        let (internal, mut items): (BTreeMap<_, _>, BTreeMap<_, _>) =
            all.partition(|(path, _)| path.split("::").any(|segment| segment == "internal"));
        let sources =
            items.iter().filter_map(|(path, it)| Some((path.clone(), it.source.clone()?)));
        let moved: Vec<_> = sources.filter(|(_, source)| internal.contains_key(source)).collect();
        for (path, source) in moved {
            for (inner, item) in &internal {
                if let Some(member) = inner.strip_prefix(&format!("{source}::")) {
                    items.insert(format!("{path}::{member}"), item.clone());
                }
            }
        }
        items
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

/// A released path must remain, with its types. A new one must be a line of `list`, the text of [`NEW_ITEMS`].
pub(super) fn compare(old: &Interface, new: &Interface, list: &str) -> Findings {
    let (old, new) = (old.promised_items(), new.promised_items());
    let kept = || old.iter().filter_map(|(path, before)| Some((path, before, new.get(path)?)));
    let removed = old.keys().filter(|path| !new.contains_key(*path));
    let mut findings: Findings =
        removed.map(|path| format!("{path}: a released path must remain")).collect();
    let renamed: Vec<_> = kept().filter(|(_, before, after)| before.name != after.name).collect();
    for (path, before, after) in
        kept().filter(|(_, before, after)| before.signature != after.signature)
    {
        let expected = renamed.iter().fold(before.signature.clone(), |text, (_, before, after)| {
            text.replace(&format!("{:?}", before.name), &format!("{:?}", after.name))
        });
        if expected != after.signature {
            findings.push(format!("{path}: the types of a released item must remain"));
        }
    }

    let key =
        |path: &str, item: &Item| (path.split("::").next().map(str::to_owned), item.id.clone());
    let released: BTreeSet<_> = kept().map(|(path, _, item)| key(path, item)).collect();
    let added =
        || new.iter().filter(|(path, _)| !old.contains_key(*path) && !path.contains("::impl "));
    let listed: BTreeSet<_> = list.lines().map(str::trim).collect();
    // One name is enough for an item with several paths.
    let named = added().filter(|(path, _)| listed.contains(short_path(path)));
    let named: BTreeSet<_> = named.map(|(path, item)| key(path, item)).collect();
    for (path, item) in added() {
        let parent = path.rsplit_once("::").unwrap_or_default().0;
        // The name of a new type or module stands for its content.
        let is_in_new_parent = new.contains_key(parent) && !old.contains_key(parent);
        if !is_in_new_parent && !named.contains(&key(path, item)) {
            findings.push(format!(
                "{path}: add `{}` to {NEW_ITEMS}, or move the item into an `internal` module",
                short_path(path)
            ));
        }
        if item.is_exhaustive && !released.contains(&key(path, item)) {
            findings
                .push(format!("{path}: a new type needs `#[non_exhaustive]` or a private field"));
        }
    }
    findings
}

/// The last two segments of a path.
fn short_path(path: &str) -> &str {
    let from = path.rmatch_indices("::").nth(1).map_or(0, |(at, _)| at + 2);
    &path[from..]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The crate `a` with these public items, and with an `internal` module that has all of them.
    fn interface(items: &[(&str, Value)]) -> Interface {
        let ids: Vec<_> = (2..items.len() + 2).collect();
        let module = |ids: &[usize]| json!({ "module": { "items": ids } });
        let modules = [("a", module(&[&[1], &ids[..]].concat())), ("internal", module(&ids))];
        let mut description = json!({ "root": 0 });
        for (id, (name, inner)) in modules.iter().chain(items).enumerate() {
            let attrs = if name.starts_with("Open") { vec!["non_exhaustive"] } else { vec![] };
            description["index"][id.to_string()] = json!({
                "name": name, "crate_id": 0, "visibility": "public", "attrs": attrs, "inner": inner
            });
            description["paths"][id.to_string()] = json!({ "path": ["a", name] });
        }
        Interface([("a".to_owned(), description)].into())
    }

    fn an_enum() -> Value {
        json!({ "enum": {} })
    }

    fn returning(id: usize) -> Value {
        json!({ "function": { "sig": { "output": { "resolved_path": { "id": id } } } } })
    }

    #[test]
    fn released_items_remain_and_new_ones_are_listed_and_can_grow() {
        let old = interface(&[("Old", an_enum()), ("get", returning(2))]);
        let new = interface(&[
            ("Closed", an_enum()),
            ("Open", an_enum()),
            ("OpenButSilent", an_enum()),
            ("get", returning(2)),
        ]);
        assert_eq!(compare(&old, &old, ""), [""; 0]);
        assert_eq!(
            compare(&old, &new, "# a::OpenButSilent\nOpenButSilent\na::Closed\na::Open\n"),
            [
                "a::Old: a released path must remain",
                "a::get: the types of a released item must remain",
                "a::Closed: a new type needs `#[non_exhaustive]` or a private field",
                "a::OpenButSilent: add `a::OpenButSilent` to checks/released/new-items.txt, or move the \
                 item into an `internal` module",
            ]
        );
    }

    #[test]
    fn a_type_can_be_renamed_if_an_alias_remains() {
        let old = interface(&[("Old", an_enum()), ("get", returning(2))]);
        let alias = json!({ "type_alias": { "type": { "resolved_path": { "id": 4 } } } });
        let new = interface(&[("Old", alias), ("get", returning(4)), ("New", an_enum())]);
        assert_eq!(compare(&old, &new, "a::New"), [""; 0]);
    }
}
