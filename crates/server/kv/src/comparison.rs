//! The bytes by which members compare their stores.
//!
//! They are a [snapshot](crate::snapshot) in which each value is replaced by the hash that was stored with it. That reads
//! no value, so the time for which the state is frozen does not depend on their size.
//!
//! Afterwards, the values are verified against these hashes, one segment of the current state at a time. That adds no bytes.
//! A value that has changed is lost, like one in a damaged page: the member knows without its peers that it is wrong.

use crate::shared::Shared;
use crate::snapshot::FrozenState;
use driftless_machine::Snapshot;
use std::io;
use std::ops::Range;
use std::sync::Arc;

pub(crate) struct ComparedState {
    shared: Arc<Shared>,
    /// `None` when it was read to its end.
    frozen: Option<FrozenState>,
    /// The numbers of the segments that are still to be verified.
    unverified: Range<u32>,
}

impl ComparedState {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        let frozen = Some(FrozenState::with_hashes(&shared));
        Self { shared, frozen, unverified: 0..0 }
    }

    /// Verifies about `bytes_max`. Fails with `Interrupted` if there may be more.
    fn verify(&mut self, bytes_max: usize) -> io::Result<()> {
        let mut bytes = 0;
        for number in &mut self.unverified {
            let Some(segment) = self.shared.state.read().versioned.arena.copy_segment(number)
            else {
                continue;
            };
            if let Some(revision) = segment.first_changed() {
                let eviction = self.shared.eviction.get();
                let file = &eviction.expect("a value in memory has changed").file;
                file.storage.value_lost(file.changed_value(revision));
            }

            bytes += segment.size();
            if bytes >= bytes_max {
                return Err(io::ErrorKind::Interrupted.into());
            }
        }
        Ok(())
    }
}

impl Snapshot for ComparedState {
    fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> io::Result<()> {
        if let Some(frozen) = &mut self.frozen {
            let before = out.len();
            frozen.read_chunk(bytes_max, out)?;
            if out.len() > before {
                return Ok(());
            }
            self.frozen = None;
            self.unverified = self.shared.state.read().versioned.arena.segment_numbers();
        }
        self.verify(bytes_max)
    }
}
