//! Two data members and a witness: the cluster survives the loss of any one of them.
//!
//! Raft alone does not guarantee that. A witness votes by its log and cannot lead: if it holds an
//! entry that only the lost data member has stored, no other member can be elected. The check needs
//! its own simulations, in which one member at a time is lost and all others work, so that a
//! missing leader can have no other cause.

use crate::engine::clock::WorldTime;
use crate::plan::Plan;
use crate::plan::fault::{Fault, PlannedFault, RequestedChange, Target};
use crate::property::{Check, ensure};
use crate::random::Random;
use crate::report::Situation;
use crate::workload::Workload;
use crate::world::World;
use driftless_node::machine::StateMachine;
use driftless_node::raft::{Index, Membership, NodeId};

const MILLI: u64 = 1_000;
const SECOND: u64 = 1_000_000;

/// After this time a running member has received all entries that it missed.
const UP_TO_DATE_AFTER_US: u64 = 4 * SECOND;

/// A lost member; the others must continue without it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LostMember {
    member: NodeId,
    /// Whether it was the leader.
    was_leader: bool,
    at: WorldTime,
    /// When it restarts.
    until: WorldTime,
    /// The commit index when it was lost.
    committed: Index,
    /// When the others committed the next entry.
    progress_at: Option<WorldTime>,
}

impl Plan {
    /// Changes the plan to two data members and a witness, one of which loses power at a time.
    /// Connections are slow, so that an entry reaches the other data member later than its
    /// position reaches the witness.
    pub(crate) fn lose_one_at_a_time(&mut self, random: &mut Random) {
        self.members = 2;
        self.clock_rates_ppm = vec![SECOND; 2];
        self.loses_disks = false;
        self.election_timeout_us = random.between(300, 1_000) * MILLI;
        self.heartbeat_interval_us = self.election_timeout_us / random.between(5, 10);
        self.patience_us = 4 * self.election_timeout_us;
        self.think_us_max = *random.pick(&[20, 60, 100]).expect("not empty") * MILLI;
        self.latency_us = random.between(1, 15) * MILLI;
        self.latency_jitter_us = random.between(1, 5) * MILLI;
        self.inflight_messages_max = 256;
        self.inflight_bytes_max = 16 << 20;
        self.snapshot_every_entries = 1_000;
        self.retained_entries = 200;
        let bandwidth = Fault::Bandwidth { us_per_kib: random.between(5, 25) * MILLI };
        let (requested, pick) = (RequestedChange::AddWitness, random.draw());
        let add_witness = Fault::Change { requested, pick, cut_us: 0 };
        self.faults = vec![
            PlannedFault { at_us: 0, fault: bandwidth },
            PlannedFault { at_us: 4 * SECOND, fault: add_witness },
        ];
        let mut at_us = 11 * SECOND;
        for _ in 0..4 {
            let for_us = 10 * self.election_timeout_us;
            // Usually the leader, whose loss is the hardest to survive.
            let member = random.between(1, 3);
            let target =
                if random.chance(3, 4) { Target::Leader(member) } else { Target::Member(member) };
            self.faults.push(PlannedFault {
                at_us,
                fault: Fault::LoseOneBesideWitness { target, for_us },
            });
            at_us += for_us + UP_TO_DATE_AFTER_US + random.between(SECOND, 3 * SECOND);
        }
        self.active_us = at_us;
    }
}

impl<M: StateMachine, W: Workload<M>> World<'_, M, W> {
    /// `id` loses power, if all members of a cluster with a witness are up to date.
    pub(crate) fn lose_member_of_witness_group(&mut self, id: NodeId, for_us: u64) -> Check {
        let membership = self.cluster.committed.clone();
        if !membership.is_voter(id) || !self.is_healthy_witness_group(&membership) {
            self.log(|| "no member is lost: there is no witness, or a member is behind".into());
            return Ok(());
        }
        self.enforce(self.check_all_data_members(&membership), ())?;
        self.count(Situation::LostBesideWitness);
        self.invariants.lost_member = Some(LostMember {
            member: id,
            was_leader: self.leader() == Some(id),
            at: self.now,
            until: self.now + for_us,
            committed: self.invariants.commit_index(),
            progress_at: None,
        });
        self.crash(id, true, for_us);
        Ok(())
    }

    /// Whether the cluster has a witness and a leader, and all its members have run for a while.
    fn is_healthy_witness_group(&self, membership: &Membership) -> bool {
        let runs = |id: &NodeId| {
            let running = self.members.get(id).and_then(|member| member.running.as_ref());
            running.is_some_and(|running| {
                !running.paused && running.responsive_since + UP_TO_DATE_AFTER_US <= self.now
            })
        };
        !membership.is_joint()
            && membership.voters.iter().any(|&id| membership.is_witness(id))
            && membership.voters.iter().all(runs)
            && self.leader().is_some()
    }

    fn check_all_data_members(&self, membership: &Membership) -> Check {
        for id in membership.voters.iter().filter(|id| !membership.is_witness(**id)) {
            let log_terms = self.members[id].durable.log_terms();
            ensure!(
                self.invariants.holds_all_committed(log_terms),
                OnAllDataMembers,
                "entry {} is committed, and data member {id} has stored entries up to {}",
                self.invariants.commit_index(),
                log_terms.last().index
            );
        }
        Ok(())
    }

    /// Records when the others commit the first entry after a loss.
    pub(crate) fn record_progress_after_loss(&mut self) {
        if let Some(lost) = &self.invariants.lost_member
            && lost.progress_at.is_none()
            && self.invariants.commit_index() > lost.committed
        {
            let progress_at = Some(self.now);
            self.invariants.lost_member = Some(LostMember { progress_at, ..*lost });
        }
    }

    /// `id` is about to start. If it was the only lost member, the others must have continued.
    pub(crate) fn check_progress_after_loss(&mut self, id: NodeId) -> Check {
        let Some(lost) = self.invariants.lost_member.take_if(|lost| lost.member == id) else {
            return Ok(());
        };
        // Members restart earlier when the faults end.
        if self.now >= lost.until {
            self.enforce(self.check_progress_without(lost), ())?;
            self.count(Situation::SurvivedOneLoss);
        }
        Ok(())
    }

    fn check_progress_without(&self, lost: LostMember) -> Check {
        let LostMember { member, was_leader, at, progress_at, .. } = lost;
        let logs = self.members.values().map(|other| {
            let kind =
                if self.cluster.witnesses.contains(&other.id) { "witness" } else { "data member" };
            format!("{kind} {} holds entries up to {}", other.id, other.durable.log_terms().last())
        });
        let Some(progress_at) = progress_at else {
            let logs = logs.collect::<Vec<_>>().join(", ");
            ensure!(
                false,
                SurvivesOneLoss,
                "the others did not continue without member {member}: {logs}"
            );
            return Ok(());
        };
        // The leader waits for a data member for half of this time, then commits without it.
        let waited_us = progress_at - at;
        ensure!(
            was_leader || waited_us <= self.plan.election_timeout_us,
            SurvivesOneLoss,
            "member {member} did not lead, and its loss blocked writes for {waited_us} us"
        );
        Ok(())
    }
}
