//! The names of the files and folders of a [replacement](super::replacement).

use std::path::{Path, PathBuf};

pub(super) const PREFIX: &str = "replacement.";
pub(super) const OLD: &str = "old";
pub(super) const NEW: &str = "new";
pub(super) const SOURCE: &str = "source";
pub(super) const WAL_DIR: &str = "wal-dir";
pub(super) const HAD_DATA: &str = "had-data";

/// The progress of a replacement. No member starts during the four phases that move data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Incomplete,
    Prepared,
    OldOut,
    NewIn,
    Done,
    NewOut,
    OldIn,
    Undone,
    /// The exchange has failed, and the old data is in place again. The new data is being deleted.
    Failed,
}

const PHASES: [(Phase, &str); 9] = [
    (Phase::Incomplete, "incomplete"),
    (Phase::Prepared, "prepared"),
    (Phase::OldOut, "old-out"),
    (Phase::NewIn, "new-in"),
    (Phase::Done, "done"),
    (Phase::NewOut, "new-out"),
    (Phase::OldIn, "old-in"),
    (Phase::Undone, "undone"),
    (Phase::Failed, "failed"),
];

/// The name of a replacement's folder.
#[derive(Clone, Debug)]
pub(super) struct FolderName {
    pub(super) label: String,
    /// 0 until data is moved.
    pub(super) number: u64,
    pub(super) phase: Phase,
}

impl FolderName {
    pub(super) fn parse(name: &str) -> Option<Self> {
        let [label, number, phase] = *name.strip_prefix(PREFIX)?.split('.').collect::<Vec<_>>()
        else {
            return None;
        };
        let (phase, _) = PHASES.into_iter().find(|(_, name)| *name == phase)?;
        Some(Self { label: label.to_owned(), number: number.parse().ok()?, phase })
    }

    pub(super) fn text(&self) -> String {
        let (_, phase) = PHASES.iter().find(|(it, _)| *it == self.phase).expect("all are listed");
        format!("{PREFIX}{}.{}.{phase}", self.label, self.number)
    }

    /// The side with the data that is not in use.
    pub(super) fn kept_side(&self) -> &'static str {
        if self.phase == Phase::Undone { NEW } else { OLD }
    }

    pub(super) fn is_moving(&self) -> bool {
        matches!(self.phase, Phase::OldOut | Phase::NewIn | Phase::NewOut | Phase::OldIn)
    }
}

/// The folder in which a replacement keeps logs.
pub(super) fn log_folder(wal_dir: &Path, label: &str) -> PathBuf {
    wal_dir.join(format!("{PREFIX}{label}"))
}
