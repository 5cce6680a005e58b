//! Passes the state of a member to a backup, and lets a member begin with an export.
//!
//! An export has three steps: a read barrier, a snapshot, and the reads of its chunks.

use super::Member;
use crate::calls::{CallId, HostResponse};
use crate::job::FilesOutcome;
use crate::port::Import;
use crate::shared::{OWN_TOKENS, Shared};
use driftless_node::raft::{Index, Membership, NodeId, Position};
use driftless_node::{
    Answer, ClientRequest, Event, RequestError, RequestToken, SnapshotChunk, SnapshotFailure,
    restored_state,
};
use std::collections::BTreeMap;

/// The tokens from here on belong to the read barriers of exports.
pub(super) const EXPORT_TOKENS: u64 = OWN_TOKENS + 2;
/// A read barrier fails after this many election timeouts.
const BARRIER_TIMEOUTS: u64 = 10;
/// The receiver for which a snapshot file stays open between two chunks.
const BACKUP: NodeId = NodeId(u64::MAX);

/// The requests that wait at a member.
#[derive(Default)]
pub(super) struct Exports {
    waiting: BTreeMap<CallId, WaitsFor>,
    barriers: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum WaitsFor {
    Barrier(RequestToken),
    /// A snapshot that covers this entry.
    Snapshot(Index),
    Chunk,
}

impl Exports {
    pub(super) fn fail_all(&mut self, why: &str, shared: &mut Shared) {
        for call in std::mem::take(&mut self.waiting).into_keys() {
            shared.refuse(call, why);
        }
    }

    pub(super) fn on_chunk_read(
        &mut self,
        call: CallId,
        chunk: Result<SnapshotChunk, SnapshotFailure>,
        shared: &mut Shared,
    ) {
        if self.waiting.remove(&call).is_none() {
            return;
        }
        match chunk {
            Ok(chunk) => shared.responses.push((call, HostResponse::Chunk(Box::new(chunk)))),
            Err(why) => shared.refuse(call, format!("cannot read its snapshot: {why}")),
        }
    }
}

impl Member {
    pub(crate) fn can_export(&self) -> bool {
        self.is_running() && !self.is_metadata_group()
    }

    pub(crate) fn begin_export(&mut self, call: CallId, shared: &mut Shared) {
        let token = RequestToken(EXPORT_TOKENS + self.exports.barriers);
        self.exports.barriers += 1;
        self.exports.waiting.insert(call, WaitsFor::Barrier(token));
        let deadline = shared.now.after(BARRIER_TIMEOUTS * shared.election_timeout_us());
        self.handle(Event::Client(ClientRequest::Read { token, deadline }), shared);
    }

    pub(super) fn on_export_barrier(
        &mut self,
        token: RequestToken,
        answer: &Answer,
        shared: &mut Shared,
    ) {
        let waiting = &mut self.exports.waiting;
        let Some((&call, _)) = waiting.iter().find(|(_, step)| **step == WaitsFor::Barrier(token))
        else {
            return;
        };
        if let Answer::Refused(error) = answer
            && *error != RequestError::Undecided
        {
            waiting.remove(&call);
            shared.refuse(call, format!("cannot confirm that its member is up to date: {error}"));
        } else {
            waiting.insert(call, WaitsFor::Snapshot(self.node.demand_snapshot(&mut self.actions)));
        }
    }

    /// Reads the first chunk for the exports whose snapshot is durable.
    pub(super) fn advance_exports(&mut self, shared: &mut Shared) {
        if self.exports.waiting.is_empty() {
            return;
        }
        let Some(newest) = self.node.status().snapshot else { return };
        for (call, step) in self.exports.waiting.clone() {
            if matches!(step, WaitsFor::Snapshot(least) if least <= newest.index) {
                self.export_chunk(call, newest, 0, shared);
            }
        }
    }

    pub(crate) fn export_chunk(
        &mut self,
        call: CallId,
        snapshot: Position,
        offset: u64,
        shared: &mut Shared,
    ) {
        self.exports.waiting.insert(call, WaitsFor::Chunk);
        let bytes_max = shared.settings.options.snapshot_chunk_bytes;
        self.jobs.use_snapshots(shared, move |snapshots| FilesOutcome::Exported {
            call,
            chunk: snapshots.read_chunk(BACKUP, snapshot, offset, bytes_max),
        });
    }

    /// Saves an export as the first snapshot of the group. Every member would write the same file, so an
    /// interrupted import can be repeated on any of its hosts.
    pub(super) fn import(
        &mut self,
        Import { last, agreed, mut state, report }: Import,
        shared: &mut Shared,
    ) {
        let record =
            shared.metadata.read(|state| state.group(self.group).cloned().unwrap_or_default());
        let Some(checksum) = record.imported.filter(|_| self.node.raft().last() == Position::ZERO)
        else {
            return report(Ok(()));
        };
        let members = Membership::of(record.initial_members);
        let first = restored_state(last, agreed, self.group, members, &BTreeMap::new(), checksum);
        self.jobs.use_snapshots(shared, move |snapshots| {
            let saved =
                snapshots.save_snapshot(&first.meta, &first.sidecar, checksum, state.as_mut());
            if let Err(why) = saved {
                report(Err(why.to_string()));
                return FilesOutcome::Nothing;
            }
            report(Ok(()));
            FilesOutcome::Imported(first.meta)
        });
    }
}
