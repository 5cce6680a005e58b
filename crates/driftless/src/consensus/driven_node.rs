//! The interface between the consensus thread and the node.

use crate::aborting;
use crate::consensus::apply_thread::ApplyWork;
use crate::consensus::leadership::Follower;
use driftless_node::machine::Snapshot;
use driftless_node::raft::{Index, Moment, NodeId, Time};
use driftless_node::{
    Action, ApplyJob, Comparison, ComparisonDone, ComparisonJob, Election, Event, Freeze,
    FullDisks, Lineage, Members, Node, Readmission, Status, VersionStatus, Waits,
};
use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

/// The node that a consensus thread drives. The tests of that thread use a scripted one.
pub(crate) trait DrivenNode: Send + 'static {
    /// Handles one event.
    fn handle(&mut self, moment: Moment, event: Event, actions: &mut Vec<Action>);
    /// Handles the end of a batch of events.
    fn flush(&mut self, moment: Moment, actions: &mut Vec<Action>);
    /// When to send [`Event::Wake`].
    fn deadline(&self) -> Option<Time>;
    /// The node's status.
    fn status(&self) -> Status;
    /// The members, as of the last applied entry.
    fn members(&self) -> Members;
    /// The connected members, and since when.
    fn reached(&self) -> BTreeMap<NodeId, Time>;
    /// The number of clients' reads that were answered by lease.
    fn reads_by_lease(&self) -> u64;
    /// The versions that it supports, and those in use.
    fn versions(&self) -> VersionStatus;
    /// The disks that are nearly full, as far as this member knows.
    fn full_disks(&self, now: Time) -> FullDisks {
        let _ = now;
        FullDisks::default()
    }
    /// The members with a new disk that do not have their previous role yet.
    fn readmissions(&self) -> BTreeMap<NodeId, Readmission> {
        BTreeMap::new()
    }
    fn lineage(&self) -> Lineage {
        Lineage::default()
    }
    /// When the next heartbeat is due, if this member sends any.
    fn next_heartbeat(&self) -> Option<Time> {
        None
    }
    /// The other members, if this one leads.
    fn followers(&self) -> impl Iterator<Item = Follower> {
        std::iter::empty()
    }
    /// The voters to which this leader would hand over, the best first.
    fn successors(&self, _now: Time) -> impl Iterator<Item = NodeId> {
        std::iter::empty()
    }
    /// The latest changes of leader, oldest first.
    fn elections(&self) -> Vec<Election> {
        Vec::new()
    }
    /// The steps that requests currently wait for.
    fn waits(&self) -> Waits {
        Waits::default()
    }
    /// Takes a snapshot soon. Returns the entry that it covers at least.
    fn demand_snapshot(&mut self, _: &mut Vec<Action>) -> Index {
        Index(0)
    }
    /// Writes the state to a new file soon. Returns the entry that it covers at least.
    fn demand_file(&mut self, _: &mut Vec<Action>) -> Index {
        Index(0)
    }
    /// Writes a further checkpoint file soon.
    fn renew_checkpoint(&mut self, _: &mut Vec<Action>) {}
    /// Whether new reads would only wait for the confirmation of earlier reads.
    fn is_confirming_reads(&self) -> bool;
    /// The results of comparing the members' states.
    fn comparison(&self) -> Option<&Comparison> {
        None
    }
    /// Freezes the state machine, if a comparison needs that now.
    fn freeze_for_comparison(
        &mut self,
        _: Moment,
        _: impl FnOnce(Freeze) -> Option<Box<dyn Snapshot>>,
        _: &mut Vec<Action>,
    ) -> Option<ComparisonJob> {
        None
    }
    /// Handles the result of such a job, and the time that it took.
    fn comparison_done(&mut self, _: Moment, _: ComparisonDone, _: u64, _: &mut Vec<Action>) {}
    /// Prepares a batch that the state machine has declined for another thread.
    fn detach(&self, job: Box<ApplyJob>) -> ApplyWork {
        Box::new(|machine| job.run(machine))
    }
}

impl DrivenNode for Node {
    fn handle(&mut self, moment: Moment, event: Event, actions: &mut Vec<Action>) {
        Node::handle(self, moment, event, actions);
    }

    fn flush(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        self.set_wall_clock(UNIX_EPOCH.elapsed().unwrap_or_default());
        Node::flush(self, moment, actions);
    }

    fn deadline(&self) -> Option<Time> {
        Node::deadline(self)
    }

    fn status(&self) -> Status {
        Node::status(self)
    }

    fn members(&self) -> Members {
        Node::members(self)
    }

    fn reached(&self) -> BTreeMap<NodeId, Time> {
        Node::reached(self).clone()
    }

    fn reads_by_lease(&self) -> u64 {
        Node::reads_by_lease(self)
    }

    fn versions(&self) -> VersionStatus {
        Node::version_status(self)
    }

    fn full_disks(&self, now: Time) -> FullDisks {
        Node::full_disks(self, now)
    }

    fn readmissions(&self) -> BTreeMap<NodeId, Readmission> {
        self.readmissions()
    }

    fn lineage(&self) -> Lineage {
        self.lineage()
    }

    fn next_heartbeat(&self) -> Option<Time> {
        self.raft().next_heartbeat()
    }

    fn followers(&self) -> impl Iterator<Item = Follower> {
        self.raft().followers().map(|(id, progress)| Follower {
            id,
            match_index: progress.match_index(),
            lag: self.raft().last().index.0.saturating_sub(progress.match_index().0),
            is_connected: Node::reached(self).contains_key(&id),
        })
    }

    fn successors(&self, now: Time) -> impl Iterator<Item = NodeId> {
        Node::successors(self, now)
    }

    fn elections(&self) -> Vec<Election> {
        Node::elections(self).collect()
    }

    fn waits(&self) -> Waits {
        Node::waits(self)
    }

    fn demand_snapshot(&mut self, actions: &mut Vec<Action>) -> Index {
        Node::demand_snapshot(self, actions)
    }

    fn demand_file(&mut self, actions: &mut Vec<Action>) -> Index {
        Node::demand_file(self, actions)
    }

    fn renew_checkpoint(&mut self, actions: &mut Vec<Action>) {
        Node::renew_checkpoint(self, actions);
    }

    fn is_confirming_reads(&self) -> bool {
        Node::is_confirming_reads(self)
    }

    fn comparison(&self) -> Option<&Comparison> {
        Some(Node::comparison(self))
    }

    fn freeze_for_comparison(
        &mut self,
        moment: Moment,
        freeze: impl FnOnce(Freeze) -> Option<Box<dyn Snapshot>>,
        actions: &mut Vec<Action>,
    ) -> Option<ComparisonJob> {
        Node::freeze_for_comparison(self, moment, freeze, actions)
    }

    fn comparison_done(
        &mut self,
        moment: Moment,
        done: ComparisonDone,
        busy_us: u64,
        actions: &mut Vec<Action>,
    ) {
        Node::comparison_done(self, moment, done, busy_us, actions);
    }

    fn detach(&self, job: Box<ApplyJob>) -> ApplyWork {
        if cfg!(panic = "abort") {
            let entries = self.entries_of_batch();
            return Box::new(|machine| aborting::naming_entry(entries, || job.run(machine)));
        }
        Box::new(|machine| job.run(machine))
    }
}
