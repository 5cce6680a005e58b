//! Handles completed log jobs: records are durable, entries were read, or space was claimed.

pub(crate) mod full_disks;
pub(crate) mod log_repair;

use crate::Node;
use crate::peers::dialling::MembershipView;
use crate::port::{Action, LogDone, ReadFailure, Report, StopReason};
use crate::replication::Permission;
use crate::storage::ReadPurpose;
use crate::storage::cache::follows;
use driftless_codec::Entry;
use driftless_raft::{Index, Input, Moment, NodeId, Position, Role};

/// The entries that the log has read, or why it could not.
type ReadResult = Result<Vec<Entry>, ReadFailure>;

impl Node {
    pub(crate) fn log_done(&mut self, moment: Moment, done: LogDone, actions: &mut Vec<Action>) {
        match done {
            LogDone::Appended { ticket, room } => {
                self.storage.appended(ticket, moment.now);
                self.check_disk_stall(moment, actions);
                self.on_space_report(moment, room, actions);
                self.step(moment, Input::Persisted { ticket }, actions);
                if let Some(records) = &mut self.storage.commit_records {
                    records.completed(ticket);
                    self.applier.allow(records.applicable());
                    self.advance_state_machine(actions);
                }
                self.evict_unapplied();
                self.serve_reads(actions);
            }
            LogDone::Read { id, entries } => self.on_log_read(moment, id, entries, actions),
            LogDone::Mended { positions } => self.on_entries_repaired(moment, &positions, actions),
            LogDone::Compacted { snapshot } => self.snapshot_logged(moment.now, snapshot, actions),
            LogDone::PeerRemembered { peer, known } => {
                let view = MembershipView::of(&self.raft, self.applier.members(), &self.options);
                for change in self.peers.peer_persisted(peer, known, view, actions) {
                    self.links_changed(moment, change, actions);
                }
            }
            LogDone::Room(room) => self.on_space_report(moment, room, actions),
            LogDone::ClaimShrunk => self.storage.space.claim_shrunk(),
            LogDone::SnapshotWanted => self.snapshot_wanted(actions),
            LogDone::Failed(error) => actions.push(Action::Stop(StopReason::LogFailed(error))),
        }
    }

    /// Removes durable entries from memory if a follower has too many that are not applied yet. A
    /// follower accepts all entries from its leader, however far its state machine lags behind, for
    /// example while it loads a snapshot. The entries are read from the log when they are applied.
    fn evict_unapplied(&mut self) {
        let leads = self.raft.role() == Role::Leader;
        // On a host, blocked followers must leave the memory for waiting commands to other groups.
        let share = self.sharing.pending_bytes_max().map_or(usize::MAX, |bytes| bytes / 16);
        let bytes_max = self.storage.payloads.cache.bytes_max.min(share);
        if !leads && self.storage.payloads.unapplied_bytes() > bytes_max {
            let durable = self.raft.durable_index();
            self.storage.payloads.mark_applied(durable);
            self.storage.payloads.evict(durable);
        }
    }

    fn on_log_read(
        &mut self,
        moment: Moment,
        id: u64,
        read: ReadResult,
        actions: &mut Vec<Action>,
    ) {
        match self.storage.end_read(id) {
            Some(ReadPurpose::Send(permission)) => {
                self.on_read_to_send(moment, &permission, read, actions);
            }
            Some(ReadPurpose::Repair { to }) => self.on_read_for_repair(to, read, actions),
            Some(ReadPurpose::Apply { first }) => {
                self.on_read_to_apply(moment, first, read, actions);
            }
            // The replay meets the same failure.
            Some(ReadPurpose::Search) => self.on_read_to_search(&read.unwrap_or_default(), actions),
            None => {}
        }
    }

    /// Sends a follower the entries that were no longer in memory, or tells the algorithm that it cannot.
    fn on_read_to_send(
        &mut self,
        moment: Moment,
        permission: &Permission,
        read: ReadResult,
        actions: &mut Vec<Action>,
    ) {
        let unreadable = Input::Unreadable { to: permission.to, term: permission.head.term };
        match read {
            Ok(entries) if self.are_still_in_log(permission.head.prev_log, &entries) => {
                self.send_backlog(permission, &entries, actions);
            }
            Err(ReadFailure::Damaged(position)) if self.raft.log_terms().contains(position) => {
                if self.snapshots.to_send().is_some() && self.snapshots.covers(position.index) {
                    // The follower gets the snapshot instead.
                    actions.push(Action::Report(Report::EntryDamaged(position)));
                    self.steps.then(unreadable);
                    self.compact_covered(moment, actions);
                } else {
                    self.on_damage(moment.now, position, actions);
                    self.steps.then(unreadable);
                }
            }
            Err(ReadFailure::Io(why)) => actions.push(Action::Stop(StopReason::LogFailed(why))),
            Ok(_) | Err(ReadFailure::Damaged(_) | ReadFailure::Gone) => self.steps.then(unreadable),
        }

        // No step is running that would take the queued input.
        if let Some(input) = self.steps.next() {
            self.step(moment, input, actions);
        }
    }

    /// Whether `entries` follow `prev` in the log, which may have been truncated or compacted during the read.
    fn are_still_in_log(&self, prev: Position, entries: &[Entry]) -> bool {
        let log_terms = self.raft.log_terms();
        !entries.is_empty()
            && log_terms.contains(prev)
            && follows(prev, entries)
            && entries.iter().all(|entry| log_terms.contains(entry.position))
    }

    /// Sends entries to a peer whose own copies are damaged.
    fn on_read_for_repair(&mut self, to: NodeId, read: ReadResult, actions: &mut Vec<Action>) {
        match read {
            Ok(entries) => self.send_repair_entries(to, entries, actions),
            Err(ReadFailure::Io(why)) => actions.push(Action::Stop(StopReason::LogFailed(why))),
            // Another member may have them.
            Err(ReadFailure::Gone | ReadFailure::Damaged(_)) => {}
        }
    }

    fn on_read_to_apply(
        &mut self,
        moment: Moment,
        first: Index,
        read: ReadResult,
        actions: &mut Vec<Action>,
    ) {
        // A snapshot may have replaced these entries in the meantime.
        if !self.applier.end_reading(first) || self.snapshots.loads.is_pending() {
            self.advance_state_machine(actions);
            return;
        }

        match read {
            Ok(entries) => self.apply_read(entries.into_iter(), actions),
            Err(ReadFailure::Damaged(position)) => self.on_damage(moment.now, position, actions),
            Err(ReadFailure::Gone) => {
                let why = format!("entry {first} must be applied, but the log lacks it");
                actions.push(Action::Stop(StopReason::LogFailed(why)));
            }
            Err(ReadFailure::Io(why)) => actions.push(Action::Stop(StopReason::LogFailed(why))),
        }
    }
}
