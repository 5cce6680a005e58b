//! Permanent loss of a quorum: the product's own recovery function restores the cluster from one
//! survivor, members that return later are refused, and new members are added.
//!
//! Recovery may lose acknowledged writes in general, but not if the survivor's log holds all
//! committed entries. The simulation picks such a survivor, as the documentation recommends,
//! so that all invariants still apply.

use crate::cluster::member::{SimMember, open};
use crate::observer::EventKind;
use crate::operator::ChangeReason;
use crate::plan::RequestedChange;
use crate::property::{Breach, Property};
use crate::random::Random;
use crate::report::Situation;
use crate::workload::Workload;
use crate::world::{Phase, SimEvent, World};
use driftless_node::StartMode;
use driftless_node::log::Opened;
use driftless_node::machine::StateMachine;
use driftless_node::raft::{Change, Membership, NodeId};
use driftless_node::recovery;
use std::collections::BTreeSet;

/// How often the operator checks whether there are enough members again.
const CHECK_INTERVAL_US: u64 = 400_000;
/// Number of voters to grow back to.
pub(crate) const VOTERS_AFTER_RECOVERY: usize = 3;

/// The permanent loss of a quorum, which happens at most once.
#[derive(Default)]
pub(crate) struct QuorumLoss {
    pub(crate) was_recovered: bool,
    /// Set until the survivor has reported its new membership.
    pub(crate) is_recovering: bool,
    /// Lost members that have returned or will return and were not refused yet.
    pub(crate) excluded_members: BTreeSet<NodeId>,
}

impl<M: StateMachine, W: Workload<M>> World<'_, M, W> {
    /// All members lose power, a quorum of them for good; one of the others is recovered.
    pub(crate) fn lose_quorum(&mut self, pick: u64) -> Result<(), Breach> {
        let mut random = Random::new(pick);
        let membership = self.invariants.membership(&self.cluster.initial);
        let survivors: Vec<NodeId> =
            membership.iter().filter(|id| self.can_recover_from(*id, &membership)).collect();
        let Some(&survivor) = random.pick(&survivors).filter(|_| !self.quorum_loss.was_recovered)
        else {
            self.log(|| "no member holds all committed entries, so no quorum is lost".into());
            return Ok(());
        };
        for id in membership.iter() {
            self.end_process(id, true);
        }
        self.recover_from(survivor)?;
        (self.quorum_loss.was_recovered, self.quorum_loss.is_recovering) = (true, true);
        self.operator.possibly_removed = 0;
        self.count(Situation::QuorumLost);
        let others: Vec<NodeId> = membership.iter().filter(|id| *id != survivor).collect();
        // One of them may return later; with more, they could form a quorum of the old cluster.
        let late = random.pick(&others).copied().filter(|_| random.chance(2, 3));
        for id in others {
            let member = self.member(id);
            (member.copy, member.lost) = (None, None);
            if Some(id) == late {
                self.quorum_loss.excluded_members.insert(id);
                self.schedule_start(id, random.between(500_000, 3_000_000));
            } else {
                member.is_removed = true;
                self.announce(EventKind::Fault, || format!("member {id} is lost for good"));
            }
        }
        self.schedule_start(survivor, random.below(500_000));
        self.after(CHECK_INTERVAL_US, SimEvent::AddMissingVoters);
        Ok(())
    }

    /// Whether recovery from `id` alone loses nothing: it holds all committed entries, no
    /// other member is in a later term, and no membership change is pending.
    fn can_recover_from(&self, id: NodeId, membership: &Membership) -> bool {
        let newest_term =
            |member: &SimMember<M>| member.durable.requested_hard_state().current_term;
        let newest = self.members.values().map(newest_term).max();
        let member = &self.members[&id];
        let Some(running) = &member.running else { return false };
        self.lost_disk_count() == 0
            && membership.voters.len() > 1
            && !membership.is_joint()
            && !membership.is_witness(id)
            && running.node.raft().membership() == membership
            && self.invariants.memberships_possible(&self.cluster.initial).count() == 1
            && !member.disk_is_full
            && Some(member.durable.hard_state().current_term) == newest
            && self.invariants.holds_all_committed(member.durable.log_terms())
    }

    /// The same as `driftless recover` on the data directory.
    fn recover_from(&mut self, id: NodeId) -> Result<(), Breach> {
        let cannot = |why: &dyn std::fmt::Display| {
            Breach(Property::Starts, format!("member {id} cannot be recovered: {why}"))
        };
        let member = self.members.get_mut(&id).expect("a member of this world");
        // The operator uses a working disk.
        let disk = &member.disk.memory;
        disk.fail_syncs(0);
        disk.power_cut_after(u64::MAX);
        let opened = open(member, &self.plan, &self.cluster.initial);
        let Opened { mut log, identity, mut groups } = opened.map_err(|why| cannot(&why))?;
        member.boots = identity.boots;
        let found = groups.pop().expect("every world has one group");
        let checked = member.durable.recover(id, &found);
        self.enforce(checked, (0, 0))?;
        let (record, recovered) = recovery(&identity, &found).map_err(|why| cannot(&why))?;
        log.append(std::slice::from_ref(&record)).map_err(|why| cannot(&why))?;
        let member = self.members.get_mut(&id).expect("a member of this world");
        member.durable.written(&record);
        self.announce(EventKind::Repair, || format!("member {id} is recovered: {recovered:?}"));
        Ok(())
    }

    /// Adds one voter at a time until there are enough.
    pub(crate) fn add_missing_voters(&mut self) {
        if self.phase > Phase::NoFaults {
            return;
        }
        self.after(CHECK_INTERVAL_US, SimEvent::AddMissingVoters);
        let membership = self.newest_membership();
        if membership.voters.len() >= VOTERS_AFTER_RECOVERY || !self.operator.requests.is_empty() {
            return;
        }
        let waits = |member: &&SimMember<M>| {
            member.start_mode == StartMode::Join
                && member.join.is_none()
                && !member.is_removed
                && !self.quorum_loss.excluded_members.contains(&member.id)
                && !self.cluster.witnesses.contains(&member.id)
                && !membership.contains(member.id)
        };
        let waiting = self.members.values().find(waits).map(|member| member.id);
        let Some(id) = waiting.or_else(|| self.create_member(false)) else { return };
        let pick = self.random.draw();
        if let Some(receiver) = self.any_member(pick, &[]) {
            let reason = ChangeReason::Planned(RequestedChange::AddVoter);
            self.request_change(receiver, vec![Change::AddVoter(id)], reason, false);
        }
    }
}
