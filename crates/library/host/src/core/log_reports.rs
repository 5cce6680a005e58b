//! Passes the log's results to the members, and asks them to release their entries in the oldest
//! segment (`log/cleaner.rs`).

use super::arrivals::Arrival;
use super::{Cleaning, HostCore};
use crate::log::{LogReport, LogTask, MemberResult, Release};
use crate::metadata::{METADATA_GROUP, Slot};
use crate::port::HostAction;
use driftless_node::StopReason;
use driftless_node::raft::Index;

/// The most members that take a snapshot at once to free the log. The next cleaning asks the others.
const RELEASING_MAX: usize = 128;

impl HostCore {
    pub(super) fn on_log_report(&mut self, report: LogReport) {
        if let Some(why) = report.failure {
            self.shared.actions.push(HostAction::Stop(StopReason::LogFailed(why)));
            return;
        }
        self.shared.space.on_report(report.free_space, report.settled_bytes);
        for MemberResult { slot, done } in report.done {
            // The member may have been erased since it sent the task.
            let Some(group) = self.group_in(slot) else { continue };
            self.on_arrival(group, Arrival::Log(done));
            if group == METADATA_GROUP {
                // A handshake may have waited for this write.
                self.update_connections();
            }
        }

        let is_still_cleaning = self.cleaning == Cleaning::Requested && report.releases.is_none();
        if !is_still_cleaning {
            self.cleaning =
                if report.is_oversized { Cleaning::Needed } else { Cleaning::NotNeeded };
        }
        if let Some(slot) = report.stuck {
            self.report_stuck(slot);
        }
        if let Some(releases) = report.releases {
            self.deliver_all();
            self.ask_to_release(releases);
        }
    }

    /// Asks an oversized log to free its oldest segment. That needs running members, which take snapshots.
    pub(super) fn request_cleaning(&mut self) {
        if self.cleaning == Cleaning::Needed && self.resume_at.is_none() {
            self.cleaning = Cleaning::Requested;
            self.shared.actions.push(HostAction::Log(LogTask::Clean));
        }
    }

    fn report_stuck(&mut self, slot: Slot) {
        if self.reported_stuck == Some(slot) {
            return;
        }
        self.reported_stuck = Some(slot);
        if let Some(group) = self.group_in(slot) {
            self.shared.actions.push(HostAction::LogPinned(group));
        }
    }

    fn ask_to_release(&mut self, releases: Vec<Release>) {
        let mut saving = 0;
        for Release { slot, through } in releases {
            let started = self.group_in(slot).filter(|group| self.members.contains_key(group));
            let Some(group) = started else {
                // The member will begin at its snapshot, so it needs no entry that the snapshot covers.
                let released = Index(u64::MAX);
                self.shared.actions.push(HostAction::Log(LogTask::Rewrite(slot, released)));
                continue;
            };
            if saving < RELEASING_MAX {
                let turn = self.turn_of(group).expect("the member has started");
                turn.member.release_log(through, turn.shared);
                if turn.member.uses_files() {
                    saving += 1;
                }
            }
        }
    }
}
