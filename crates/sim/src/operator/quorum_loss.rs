//! Permanent loss of a quorum: the product's own recovery function restores the cluster from one
//! survivor, members that return later are refused, and new members are added.
//!
//! Recovery may lose acknowledged writes in general, but not if the survivor's log holds all
//! committed entries. The simulation picks such a survivor, as the documentation recommends,
//! so that all invariants still apply.

use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::cluster::member::SimMember;
use crate::engine::event::{OperatorEvent, Phase};
use crate::observer::EventKind;
use crate::operator::ChangeReason;
use crate::operator::Operator;
use crate::property::{Breach, Property};
use crate::random::Random;
use crate::scenario::RequestedChange;
use crate::situation::Situation;
use driftless_node::log::Opened;
use driftless_node::raft::{Change, Membership, NodeId};
use driftless_node::{StartMode, cluster_after_recovery, recovery};

/// How often the operator checks whether there are enough members again.
const CHECK_INTERVAL_US: u64 = 400_000;

/// Number of voters to grow back to.
const VOTERS_AFTER_RECOVERY: usize = 3;

impl Operator {
    /// All members lose power, a quorum of them for good; one of the others is recovered.
    pub(crate) fn lose_quorum(
        &mut self,
        cluster: &mut Cluster<'_>,
        clients: &mut Clients<'_>,
        pick: u64,
    ) -> Result<(), Breach> {
        if cluster.has_hosts() {
            cluster.log(|| {
                "hosts are recovered from copies of their disks, so no quorum is lost".into()
            });
            return Ok(());
        }
        let mut random = Random::new(pick);
        let membership = cluster.invariants.membership(&cluster.initial);
        let survivors: Vec<NodeId> =
            membership.iter().filter(|id| can_recover_from(cluster, *id, &membership)).collect();
        let Some(&survivor) = random.pick(&survivors).filter(|_| !self.quorum_loss.was_recovered)
        else {
            cluster.log(|| "no member holds all committed entries, so no quorum is lost".into());
            return Ok(());
        };
        for id in membership.iter() {
            self.stop_process(cluster, clients, id, true);
        }
        recover_from(cluster, survivor)?;
        (self.quorum_loss.was_recovered, self.quorum_loss.is_recovering) = (true, true);
        self.possibly_removed = 0;
        cluster.count(Situation::QuorumLost);
        let others: Vec<NodeId> = membership.iter().filter(|id| *id != survivor).collect();
        // One of them may return later; with more, they could form a quorum of the old cluster.
        let late = random.pick(&others).copied().filter(|_| random.chance(2, 3));
        for id in others {
            let member = cluster.member(id);
            (member.copy, member.lost) = (None, None);
            if Some(id) == late {
                self.quorum_loss.excluded_members.insert(id);
                cluster.schedule_start(id, random.between(500_000, 3_000_000));
            } else {
                member.is_removed = true;
                cluster.announce(EventKind::Fault, || format!("member {id} is lost for good"));
            }
        }
        cluster.schedule_start(survivor, random.below(500_000));
        cluster.after(CHECK_INTERVAL_US, OperatorEvent::AddMissingVoters);
        Ok(())
    }

    /// A new membership was committed, which replaces `before`.
    pub(crate) fn on_membership_committed(
        &mut self,
        cluster: &mut Cluster<'_>,
        before: &Membership,
    ) {
        self.quorum_loss.is_recovering = false;
        if self.quorum_loss.was_recovered && before.voters.len() < VOTERS_AFTER_RECOVERY {
            let is_the_first = cluster.report.of(Situation::VotersRestored) == 0;
            let is_grown = cluster.committed.voters.len() >= VOTERS_AFTER_RECOVERY && is_the_first;
            is_grown.then(|| cluster.count(Situation::VotersRestored));
        }
    }

    /// Adds one voter at a time until there are enough.
    pub(super) fn add_missing_voters(&mut self, cluster: &mut Cluster<'_>) {
        if cluster.phase > Phase::NoFaults {
            return;
        }
        cluster.after(CHECK_INTERVAL_US, OperatorEvent::AddMissingVoters);
        let membership = cluster.newest_membership();
        if membership.voters.len() >= VOTERS_AFTER_RECOVERY || !self.requests.is_empty() {
            return;
        }
        let waits = |member: &&SimMember| {
            member.start_mode == StartMode::Join
                && member.join.is_none()
                && !member.is_removed
                && !self.quorum_loss.excluded_members.contains(&member.id)
                && !cluster.witnesses.contains(&member.id)
                && !membership.contains(member.id)
        };
        let waiting = cluster.members.values().find(waits).map(|member| member.id);
        let Some(id) = waiting.or_else(|| self.create_member(cluster, false)) else { return };
        let pick = cluster.random.draw();
        if let Some(receiver) = cluster.any_member(pick, &[]) {
            let reason = ChangeReason::Planned(RequestedChange::AddVoter);
            self.request_change(cluster, receiver, vec![Change::AddVoter(id)], reason, false);
        }
    }
}

/// Whether recovery from `id` alone loses nothing: it holds all committed entries, no
/// other member is in a later term, and no membership change is pending.
fn can_recover_from(cluster: &Cluster<'_>, id: NodeId, membership: &Membership) -> bool {
    let newest_term = |member: &SimMember| member.durable.requested_hard_state().current_term;
    let newest = cluster.members.values().map(newest_term).max();
    let member = &cluster.members[&id];
    let Some(running) = &member.running else { return false };
    cluster.lost_disk_count() == 0
        && membership.voters.len() > 1
        && !membership.is_joint()
        && !membership.is_witness(id)
        && running.node().raft().membership() == membership
        && cluster.invariants.memberships_possible(&cluster.initial).count() == 1
        && !member.disk_is_full
        && Some(member.durable.hard_state().current_term) == newest
        && cluster.invariants.holds_all_committed(member.durable.log_terms())
}

/// Recovers the data directory of `id`, as `driftless recover` does.
fn recover_from(cluster: &mut Cluster<'_>, id: NodeId) -> Result<(), Breach> {
    let cannot = |why: &dyn std::fmt::Display| {
        Breach::new(Property::Starts, format!("member {id} cannot be recovered: {why}"))
    };
    let member = cluster.members.get_mut(&id).expect("a member of this world");
    // The operator uses a working disk.
    let disk = &member.disk.memory;
    disk.fail_syncs(0);
    disk.power_cut_after(u64::MAX);
    let opened = cluster.open_log(id, cluster.members[&id].disk.clone());
    let member = cluster.member(id);
    let Opened { mut log, identity, mut groups } = opened.map_err(|why| cannot(&why))?;
    member.boots = identity.boots;
    let found = groups.pop().expect("every world has one group");
    let checked = member.durable.recover(id, &found);
    cluster.enforce(checked, (0, 0))?;
    let (record, recovered) = recovery(&identity, &found).map_err(|why| cannot(&why))?;
    log.write_cluster(cluster_after_recovery(&identity)).map_err(|why| cannot(&why))?;
    log.append(std::slice::from_ref(&record)).map_err(|why| cannot(&why))?;
    let member = cluster.members.get_mut(&id).expect("a member of this world");
    member.durable.written(&record);
    cluster.announce(EventKind::Repair, || format!("member {id} is recovered: {recovered:?}"));
    Ok(())
}
