//! Counts the outcomes of `revert`, and prints them.

use super::plan::Outcome;
use crate::output::Table;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Each outcome with its field in JSON, and its text after a number of keys.
const NAMES: [(Outcome, &str, &str); 11] = [
    (Outcome::Created, "created", "created"),
    (Outcome::Overwritten, "overwritten", "overwritten"),
    (Outcome::Deleted, "deleted", "deleted"),
    (Outcome::Same, "same", "already as they were"),
    (Outcome::KeptChanged, "kept_changed", "changed since, and kept (--overwrite reverts them)"),
    (Outcome::KeptNewer, "kept_newer", "created since, and kept (--delete-newer deletes them)"),
    (Outcome::Lock, "locks", "skipped, because they belong to locks or elections"),
    (Outcome::LeaseEnded, "lease_ended", "skipped, because their lease has ended"),
    (
        Outcome::LeaseForbidden,
        "lease_forbidden",
        "skipped, because this user may not write them with their lease",
    ),
    (Outcome::Conflict, "conflicts", "skipped, because a client has just changed them"),
    (Outcome::TooLarge, "too_large", "skipped, because they are too large"),
];

pub(super) struct Tally {
    revision: i64,
    is_applied: bool,
    counts: BTreeMap<Outcome, u64>,
}

impl Tally {
    pub(super) fn new(revision: i64, is_applied: bool) -> Self {
        Self { revision, is_applied, counts: BTreeMap::new() }
    }

    pub(super) fn count(&mut self, outcome: Outcome) {
        *self.counts.entry(outcome).or_default() += 1;
    }

    /// The number of keys that were written, or would be.
    pub(super) fn changes(&self) -> u64 {
        self.counts.range(..=Outcome::Deleted).map(|(_, count)| count).sum()
    }

    pub(super) fn has(&self, outcome: Outcome) -> bool {
        self.counts.contains_key(&outcome)
    }

    /// Whether no key existed at the revision, and none is deleted. The arguments are then probably wrong.
    pub(super) fn has_found_nothing(&self) -> bool {
        self.counts.keys().all(|it| *it == Outcome::KeptNewer)
    }

    pub(super) fn json(&self) -> Value {
        let mut object = json!({ "to_revision": self.revision, "applied": self.is_applied });
        for (outcome, field, _) in NAMES {
            object[field] = self.counts.get(&outcome).copied().unwrap_or(0).into();
        }
        object
    }

    pub(super) fn text(&self) -> String {
        let revision = self.revision;
        if self.counts.is_empty() {
            return String::new();
        }

        let mut table = Table::without_headings();
        for (outcome, _, text) in NAMES {
            if let Some(count) = self.counts.get(&outcome) {
                let is_planned = !self.is_applied && outcome <= Outcome::Deleted;
                table.row([
                    count.to_string(),
                    format!("{}{text}", if is_planned { "to be " } else { "" }),
                ]);
            }
        }
        let is_preview = !self.is_applied && self.changes() > 0;
        let advice = if is_preview {
            "Nothing was changed. To make these changes, add --apply.\n"
        } else {
            ""
        };
        format!("Keys, compared with revision {revision}:\n{}{advice}", table.render("  "))
    }
}
