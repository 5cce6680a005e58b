//! [`Replay`]: applies the log of a stopped member, with the same effect as a running node.

use crate::apply::applied_members::AppliedMembers;
use crate::apply::sessions::Sessions;
use crate::apply::{Applier, sidecar};
use crate::port::machine::Machine;
use crate::port::{Members, StopReason};
use bytes::Bytes;
use driftless_codec::Entry;
use driftless_log::Recovered;
use driftless_raft::{Membership, NodeId, Position};

/// The node's part of the replicated state, for a state machine that does not store sidecars.
#[derive(Debug)]
pub struct Replay(pub(super) Applier);

impl Replay {
    /// Begins at the snapshot of the log, which has this sidecar: empty without a snapshot. `None` if
    /// the sidecar is invalid.
    pub fn new(log: &Recovered, sidecar: &Bytes) -> Option<Self> {
        let at = log.snapshot.as_ref().map_or(Position::ZERO, |snapshot| snapshot.last);
        let initial = || AppliedMembers::of(log.trail.membership_at(at.index).clone());
        let (sessions, members) =
            sidecar::decode(sidecar).ok()?.unwrap_or_else(|| (Sessions::default(), initial()));
        Some(Self(Applier::new(at, sessions, members)))
    }

    /// Applies entries that follow the last applied one.
    pub fn apply(
        &mut self,
        mut entries: &[Entry],
        machine: &mut dyn Machine,
    ) -> Result<(), StopReason> {
        while !entries.is_empty() {
            let prepared = self.0.prepare(entries.iter(), entries.len(), None);
            if let Some(placeholder) = prepared.placeholder {
                return Err(StopReason::WithoutData(placeholder));
            }
            self.0.begin_batch(prepared.through, prepared.admitted, prepared.commands);
            let job = self.0.job(None, usize::MAX).expect("a batch has begun");
            self.0.settle(&job.run(machine).replies.bytes, usize::MAX)?;
            self.0.advance_to(prepared.through);
            entries = &entries[prepared.entries as usize..];
        }
        Ok(())
    }

    /// The last applied entry.
    pub fn applied(&self) -> Position {
        self.0.applied()
    }

    /// The membership as of that entry.
    pub fn membership(&self) -> &Membership {
        self.0.members().membership()
    }

    /// The members as of that entry, with the addresses that the log contains.
    pub fn members(&self) -> Members {
        let members = self.0.members();
        let address = |id| members.address(id).map(str::to_owned);
        Members { removed: members.removed().clone(), ..Members::of(members.membership(), address) }
    }

    /// Whether a comparison has shown that the state of this member differs from that of the others.
    pub fn differs(&self, id: NodeId) -> bool {
        self.0.members().tally().differing.contains_key(&id)
    }
}
