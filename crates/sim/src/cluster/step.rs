//! The checks that follow a step of a node, in any group.

use crate::allowance::Allowance;
use crate::cluster::Cluster;
use crate::cluster::member::{DiskDamage, SimMember};
use crate::engine::event::{SimEvent, ToProcess};
use crate::engine::network::{Process, Replica};
use crate::property::{Breach, Check, ensure};
use crate::situation::Situation;
use driftless_host::host_of;
use driftless_node::codec::frame::HelloRefusal;
use driftless_node::log::Record;
use driftless_node::raft::{Membership, NodeId, Position, Raft, Role, Term, Ticket};
use driftless_node::{LogDone, LogJob, Report, StartMode};

impl Cluster<'_> {
    /// Returns whether to complete the batch now. Usually a batch is a single event; sometimes the flush is
    /// delayed, so that several events are combined.
    pub(crate) fn flushes_at_once(&mut self, process: Process) -> bool {
        if !self.is_running(process) || self.running(process).flush_scheduled {
            return false;
        }
        if self.random.chance(2, 3) {
            return true;
        }
        self.running(process).flush_scheduled = true;
        let delay_us = self.random.below(300);
        self.after(delay_us, SimEvent::Process(process, ToProcess::Flush));
        false
    }

    /// Checks the invariants after a step of a running replica. Returns whether the step has elected it.
    pub(crate) fn check_step(&mut self, replica: Replica) -> Result<bool, Breach> {
        let id = replica.process.member;
        let check = if replica.group == self.main_group() {
            self.check_main_step(id)
        } else {
            self.check_hosted_step(replica)
        };
        let elected = self.enforce(check, false)?;
        if let Some(node) = self.node(replica) {
            node.check_invariants();
        }

        if std::mem::take(&mut self.checker(replica.group).truncated_memberships) > 0 {
            self.count(Situation::MembershipTruncated);
        }
        Ok(elected)
    }

    fn check_main_step(&mut self, id: NodeId) -> Result<bool, Breach> {
        let raft =
            self.members[&id].running.as_ref().expect("the process is running").node().raft();
        let (members, membership) = (&self.members, raft.membership());
        let copies = |id| members.get(&id).map_or_else(Vec::new, |peer| peer.copies(membership));
        let initial_membership = members[&id].initial_membership(&self.initial);
        let has_data = |id| {
            members.get(&id).is_some_and(|peer| peer.durable.log_terms().last() > Position::ZERO)
        };
        self.invariants.check_step(id, raft, &initial_membership, copies, has_data)
    }

    /// A leader with a lease must be the leader of the latest term. Only an election or a step of
    /// that leader can change this.
    pub(crate) fn check_leases(&mut self, stepped: Replica, elected: bool) -> Result<(), Breach> {
        if self.scenario.lease_drift_ppm.is_none() {
            return Ok(());
        }
        let mut holders = Vec::new();
        for (replica, node) in self.replicas(stepped.group) {
            let now = self.members[&replica.process.member].clock.at(self.now);
            if (elected || replica == stepped) && node.raft().has_lease(now) {
                holders.push((node.raft().id(), node.raft().term()));
            }
        }
        for (id, term) in holders {
            let check = self.checker(stepped.group).check_lease(id, term);
            self.enforce(check, ())?;
        }
        Ok(())
    }

    /// Checks and counts a job that a node gives to the log.
    pub(super) fn check_log_job(&mut self, replica: Replica, job: &LogJob) -> Check {
        match job {
            LogJob::Append { ticket, record } => {
                if replica.group == self.main_group() {
                    self.check_main_record(replica, *ticket, record)?;
                }
                if record.snapshot.as_ref().is_some_and(|meta| meta.last > Position::ZERO) {
                    self.count_and_log(replica, Situation::SnapshotInstalled);
                }
            }
            LogJob::Read { .. } => self.count_and_log(replica, Situation::LogRead),
            LogJob::Compact { .. } => self.count_and_log(replica, Situation::Compacted),
            LogJob::Mend { .. }
            | LogJob::RememberPeer { .. }
            | LogJob::KnowCluster(_)
            | LogJob::ShrinkClaim { .. }
            | LogJob::Claim { bytes: 0 } => {}
            LogJob::Claim { .. } => self.count_and_log(replica, Situation::SpaceReserved),
        }
        Ok(())
    }

    fn check_main_record(&mut self, replica: Replica, ticket: Ticket, record: &Record) -> Check {
        let id = replica.process.member;
        let member = &self.members[&id];
        let check = self.invariants.check_record(id, &member.durable, record);
        self.enforce(self.in_group(self.main_group(), check), ())?;
        let old = member.durable.requested_hard_state();
        let new = record.hard_state;
        let votes = new.voted_for.is_some()
            && (old.current_term, old.voted_for) != (new.current_term, new.voted_for);
        if let Some(node) = self.node(replica) {
            self.enforce(check_new_disk_vote(member, node.raft(), votes), ())?;
        }
        if record.truncate_from.is_some_and(|from| from <= member.durable.requested_last().index) {
            self.count_and_log(replica, Situation::FollowerTruncated);
        }
        self.member(id).durable.request_write(ticket, record);
        Ok(())
    }

    fn count_and_log(&mut self, replica: Replica, situation: Situation) {
        self.count(situation);
        self.log_about(replica, |name| format!("{name}: {}", situation.text()));
    }

    /// Records that `id` has stored the identity of a peer, if this result of its log says so.
    pub(super) fn note_known_peer(&mut self, id: NodeId, done: &LogDone) {
        if let LogDone::PeerRemembered { peer, known } = *done
            && let Some(peer) = self.members.get_mut(&peer)
        {
            peer.known_by.insert(id, known);
        }
    }

    /// A new membership of the main group was committed. Returns the previous membership.
    pub(crate) fn membership_committed(&mut self, membership: Membership) -> Membership {
        let before = std::mem::replace(&mut self.committed, membership);
        let after = self.committed.clone();
        self.log(|| format!("committed: {after:?}"));
        if after.is_joint() {
            self.count(Situation::Joint);
        }
        for (id, incarnation) in &after.readmitted {
            if before.readmitted.get(id) != Some(incarnation) {
                self.count(Situation::Readmitted);
            }
            if after.voters.contains(id) && !before.voters.contains(id) {
                self.count(Situation::PromotedAgain);
            }
        }
        before
    }

    /// Counts the situations that a step of a running replica has caused.
    pub(crate) fn count_step(&mut self, replica: Replica, elected: bool, is_under_load: bool) {
        let raft = self.node(replica).expect("the replica is running").raft();
        let is_quiesced = raft.is_quiesced();
        if elected {
            let (term, last) = (raft.term(), raft.last());
            self.on_election(replica, term.0, last, is_under_load);
        }
        if is_quiesced {
            self.count(Situation::Quiesced);
        }
    }

    fn on_election(&mut self, replica: Replica, term: u64, last: Position, is_under_load: bool) {
        self.count(Situation::Election);
        if is_under_load {
            self.count(Situation::ElectionUnderLoad);
        }
        if self.members[&replica.process.member].disk_is_full {
            self.count(Situation::ElectedOnFullDisk);
        }
        if term > 1 && !self.checker(replica.group).had_leader(Term(term - 1)) {
            self.count(Situation::SplitTerm);
        }
        self.log_about(replica, |name| {
            format!("{name} LEADS in term {term}, its log ends at {last}")
        });
    }

    /// Counts and checks a report of a node.
    pub(crate) fn on_report(&mut self, replica: Replica, report: &Report) -> Check {
        let id = replica.process.member;
        match *report {
            Report::SnapshotSaved { .. } => self.count(Situation::SnapshotSaved),
            Report::SnapshotSent { to, for_leader } => self.snapshot_sent(to, for_leader),
            Report::PeerReached { .. } | Report::PeerLost { .. } => {}
            Report::Mending { first, .. } => {
                let member = self.member(id);
                if member.damage == DiskDamage::None && member.unrepaired.contains(&first) {
                    member.damage = DiskDamage::Entries;
                }
                let expected = member.damage != DiskDamage::None;
                ensure!(expected, Starts, "member {id} finds entry {first} damaged");
                if !self.has_hosts() {
                    self.member(id).unrepaired.insert(first);
                }
                self.log_about(replica, |name| format!("{name} reports: {report}"));
            }
            Report::HandsOverForSpace { .. } => {
                self.count(Situation::HandedOverFullDisk);
                self.log_about(replica, |name| format!("{name} reports: {report}"));
            }
            Report::DiskSpace { is_low: false } => {
                // The disk may be full again at the next sample, but the leaders hear that it has space.
                self.lasting.cannot_lead_since.remove(&id);
                self.log_about(replica, |name| format!("{name} reports: {report}"));
            }
            Report::Mended => {
                // All other entries were verified when the member started. But the log of a host may
                // still have damaged entries of other groups.
                if !self.has_hosts() {
                    self.member(id).damage = DiskDamage::None;
                }
                self.count(Situation::EntriesRepaired);
                self.log_about(replica, |name| format!("{name} reports: {report}"));
            }
            Report::CallerRefused { ref refusal, .. } => self.count(match refusal {
                HelloRefusal::Removed => Situation::RemovedRefused,
                HelloRefusal::OlderDisk => Situation::OldDiskRefused,
                _ => Situation::CallerRefused,
            }),
            _ => {
                let differs = match *report {
                    Report::NotCompared { member } if self.has_slow_digests(host_of(member)) => {
                        self.allow(Allowance::SlowDigests);
                        false
                    }
                    Report::NotCompared { .. }
                    | Report::StateDiffers { .. }
                    | Report::StatesUndecided { .. }
                    | Report::ChoiceNeeded
                    | Report::OutcomesDiscarded { .. }
                    | Report::ReplayMismatch { .. } => true,
                    _ => false,
                };
                ensure!(
                    !differs || self.has_spoiled_state,
                    SameState,
                    "member {id} reports without a cause: {report}"
                );
                if matches!(report, Report::Readmitting { .. })
                    && replica.group != self.main_group()
                {
                    self.count(Situation::MemberReadmitted);
                }
                if let Report::SnapshotNotSent { to, for_leader: Some(_), .. } = *report {
                    self.snapshots.without_delegate.insert(to);
                }
                self.log_about(replica, |name| format!("{name} reports: {report}"));
            }
        }
        Ok(())
    }

    /// A snapshot arrived that a follower sent on behalf of the leader, or that the leader
    /// sent itself, perhaps after a follower had failed.
    fn snapshot_sent(&mut self, to: NodeId, for_leader: Option<NodeId>) {
        let had_none = self.snapshots.without_delegate.remove(&to);
        if for_leader.is_some() {
            self.count(Situation::SnapshotDelegated);
        } else if had_none {
            self.count(Situation::DelegateFailed);
        }
    }

    pub(crate) fn log_status(&mut self, replica: Replica) {
        if self.has_event_log()
            && let Some(node) = self.node(replica)
        {
            let status = node.status();
            let leader = match (status.role, status.leader) {
                (Role::Leader, _) => return,
                (_, Some(leader)) => format!("follows member {leader}"),
                (Role::PreCandidate, None) => "has no leader and requests pre-votes".to_owned(),
                (Role::Candidate, None) => "is a candidate".to_owned(),
                (_, None) => "knows no leader".to_owned(),
            };
            self.log_about(replica, |name| format!("{name} {leader} in term {}", status.term));
        }
    }
}

/// A member with a replaced disk must not vote before its own log contains a membership that
/// names it as a voter with this disk.
fn check_new_disk_vote(member: &SimMember, raft: &Raft, votes: bool) -> Result<(), Breach> {
    let (id, incarnation, log_terms) = (member.id, member.incarnation, raft.log_terms());
    let named = |membership: &Membership| {
        membership.is_voter(id) && membership.readmitted.get(&id) == Some(&incarnation)
    };
    let may_vote = member.start_mode != StartMode::ReplaceDisk
        || named(log_terms.membership_at(log_terms.base().index))
        || log_terms.memberships().iter().any(|entry| named(&entry.membership));
    ensure!(
        may_vote || !votes,
        NoAmnesia,
        "member {id} votes, but no membership in its log names its disk {incarnation:x}: {}",
        log_terms.membership()
    );
    Ok(())
}
