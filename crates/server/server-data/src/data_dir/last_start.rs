//! Remembers whether the previous start had `--force-new-cluster`, so that an option that was left in place has no effect.

use super::DataDir;
use crate::read_only::has_founded_alone;
use driftless::internal::write_durably;
use std::{fs, io};

pub(super) const LAST_START: &str = "last-start";

/// The part that `--force-new-cluster` has had in a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastStart {
    /// The option was not given.
    Ordinary,
    /// The recovery has begun, and must be repeated.
    Recovering,
    /// The option was given, and has nothing left to do.
    Forced,
}

impl LastStart {
    fn text(self) -> &'static str {
        match self {
            Self::Ordinary => "ordinary\n",
            Self::Recovering => "recovering\n",
            Self::Forced => "forced\n",
        }
    }
}

impl DataDir {
    /// The previous start of a member with data. Release 0.1.7 has left no record. Its start may have had the option if
    /// this member has begun its cluster alone, as it does in a recovery.
    pub fn last_start(&self) -> LastStart {
        let unrecorded = || {
            if has_founded_alone(&self.files()) { LastStart::Forced } else { LastStart::Ordinary }
        };
        self.recorded_start().unwrap_or_else(unrecorded)
    }

    /// Records a start durably, unless the record is the same.
    pub fn set_last_start(&self, start: LastStart) -> io::Result<()> {
        if self.recorded_start() == Some(start) {
            return Ok(());
        }
        write_durably(&self.files().join(LAST_START), start.text().as_bytes())
    }

    fn recorded_start(&self) -> Option<LastStart> {
        let text = fs::read_to_string(self.files().join(LAST_START)).ok()?;
        [LastStart::Ordinary, LastStart::Recovering, LastStart::Forced]
            .into_iter()
            .find(|it| it.text() == text)
    }
}
