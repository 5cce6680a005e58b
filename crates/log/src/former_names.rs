//! Names of the first release, for programs that still use them.

use crate::{AppendError, Disk, Log};
use driftless_codec::Entry;
use driftless_raft::{GroupId, Position};
use std::io;

impl<D: Disk> Log<D> {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `persist_lease_promise`")]
    pub fn owe(&mut self, owed_us: u64) -> io::Result<()> {
        self.persist_lease_promise(owed_us)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `repair_entries`")]
    pub fn mend(
        &mut self,
        group: GroupId,
        entries: &[Entry],
    ) -> Result<Vec<Position>, AppendError> {
        self.repair_entries(group, entries)
    }
}

#[doc(hidden)]
#[deprecated(note = "renamed to `VerifyReport`")]
pub type Report = crate::VerifyReport;
