//! Whether this member can lead. It cannot while its disk stalls, while its state machine loads a
//! snapshot for too long, or while its log is being repaired. It also cannot for some time after it
//! has given up leadership because disks are full.

use crate::node::Node;
use crate::port::{Action, Report};
use driftless_raft::{Input, Moment};

impl Node {
    /// Whether this member can lead, provided that its disk responds.
    fn could_lead(&self) -> bool {
        !self.is_repairing()
            && (!self.repair.lacks_snapshot() || self.comparer.must_lead)
            && !self.snapshots.yields
            && self.space.yielded_at.is_none()
    }

    /// Gives up leadership if writes have to wait because this leader's state machine is loading a
    /// snapshot. To the Raft algorithm, the disk is stalled, so that another member can lead.
    pub(crate) fn yield_while_loading(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if self.snapshots.must_load() {
            self.yield_leadership(moment, actions);
        }
    }

    /// Gives up leadership until [`Node::stop_yielding`].
    pub(crate) fn yield_leadership(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if !std::mem::replace(&mut self.snapshots.yields, true) {
            self.step(moment, Input::DiskStalled, actions);
        }
    }

    /// Allows this member to lead again when no snapshot remains to be loaded.
    pub(crate) fn stop_yielding(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if self.snapshots.yields && !self.snapshots.must_load() {
            self.snapshots.yields = false;
            self.allow_leading(moment, actions);
        }
    }

    /// Allows this member to lead again, unless there is another reason against it.
    pub(crate) fn allow_leading(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if self.could_lead() && !self.stalls.is_stalled() {
            self.step(moment, Input::DiskRecovered, actions);
        }
    }

    /// Tells the Raft algorithm when the disk stalls and when it responds again.
    pub(crate) fn check_disk_stall(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if let Some(input) = self.stalls.disk(moment.now) {
            let is_stalled = input == Input::DiskStalled;
            actions.push(Action::Report(Report::Disk { is_stalled }));
            if self.could_lead() {
                self.step(moment, input, actions);
            }
        }
    }
}
