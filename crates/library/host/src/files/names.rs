//! The names of all snapshot files, by member.

use crate::metadata::Slot;
use driftless_node::log::snapshot::{FileKind, FileName};
use std::collections::{BTreeMap, BTreeSet};

/// # Invariants
///
/// - No set in `by_member` is empty, so an erased member leaves nothing behind.
/// - `changing` has exactly the members with an incomplete snapshot, or with more than one snapshot.
#[derive(Default)]
pub(super) struct SnapshotNames {
    by_member: BTreeMap<Slot, BTreeSet<String>>,
    changing: BTreeSet<Slot>,
}

impl SnapshotNames {
    /// Adds the file at `path`, if it is a snapshot.
    pub(super) fn insert(&mut self, path: &str) {
        let Some(slot) = slot_of(path) else { return };
        self.by_member.entry(slot).or_default().insert(file_name(path).to_owned());
        self.restore_invariants(slot);
    }

    pub(super) fn remove(&mut self, path: &str) {
        let Some(slot) = slot_of(path) else { return };
        let Some(names) = self.by_member.get_mut(&slot) else { return };
        names.remove(file_name(path));
        self.restore_invariants(slot);
    }

    pub(super) fn slots(&self) -> Vec<Slot> {
        self.by_member.keys().copied().collect()
    }

    pub(super) fn of(&self, slot: Slot) -> Vec<String> {
        self.by_member.get(&slot).into_iter().flatten().cloned().collect()
    }

    /// The files of the members whose snapshots are about to be completed or replaced.
    pub(super) fn of_changing_members(&self) -> Vec<String> {
        self.changing.iter().flat_map(|slot| self.of(*slot)).collect()
    }

    fn restore_invariants(&mut self, slot: Slot) {
        let names = &self.by_member[&slot];
        let is_part =
            |name: &String| FileName::parse(name).is_some_and(|file| file.kind == FileKind::Part);
        if names.len() > 1 || names.iter().any(is_part) {
            self.changing.insert(slot);
        } else {
            self.changing.remove(&slot);
        }
        if names.is_empty() {
            self.by_member.remove(&slot);
        }
        assert!(self.changing.len() <= self.by_member.len(), "a member without files is changing");
    }
}

fn slot_of(path: &str) -> Option<Slot> {
    FileName::parse(path).map(|file| Slot::from_log(file.group))
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}
