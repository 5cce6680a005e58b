//! Disks that are lost or restored from an old copy, and how their members rejoin.

use crate::cluster::disk::SimDisk;
use crate::cluster::member::{DiskCopy, Lost, SimMember};
use crate::faults::rot::DiskDamage;
use crate::observer::EventKind;
use crate::operator::ChangeReason;
use crate::plan::Sabotage;
use crate::report::Situation;
use crate::workload::Workload;
use crate::world::{FaultEnd, Phase, SimEvent, World};
use driftless_node::StartMode;
use driftless_node::machine::StateMachine;
use driftless_node::raft::{Change, Membership, NodeId, NodeSet};

/// How often the operator checks a member that lost its disk.
const READMISSION_CHECK_US: u64 = 400_000;

impl<M: StateMachine, W: Workload<M>> World<'_, M, W> {
    /// Number of members whose disk was lost or damaged and that have not recovered their role
    /// yet.
    pub(crate) fn lost_disk_count(&self) -> usize {
        let membership = self.invariants.membership(&self.cluster.initial);
        let is_whole = |member: &SimMember<M>, lost: Lost| {
            let is_back = membership.readmitted.get(&member.id) == Some(&member.incarnation);
            let (id, voters) = (&member.id, &membership.voters);
            // The member votes only after this membership is on its disk.
            let knows =
                member.durable.log_terms().last().index >= self.invariants.membership_index();
            let votes = voters.contains(id) && knows;
            !membership.contains(*id) || is_back && (votes || !lost.was_voter)
        };
        let is_lost = |member: &&SimMember<M>| {
            let is_unrecovered = member.lost.is_some_and(|lost| !is_whole(member, lost));
            !member.is_removed && (is_unrecovered || member.damage != DiskDamage::None)
        };
        self.members.values().filter(is_lost).count()
    }

    /// Whether `id` may lose its disk: in every membership that counts, a quorum keeps its
    /// disks, and another member holds all committed entries.
    pub(crate) fn may_lose_disk(&self, id: NodeId) -> bool {
        self.phase == Phase::Faults
            && !self.members[&id].is_removed
            && self.lost_disk_count() == 0
            && self.tolerates_one_loss()
    }

    /// Whether every membership that is or may become committed tolerates the loss of one
    /// member.
    pub(crate) fn tolerates_one_loss(&self) -> bool {
        let survives = |membership: Membership| {
            let Membership { voters, outgoing, witnesses, .. } = &membership;
            let survives =
                |set: &NodeSet| tolerates_loss(set.len(), set.intersection(witnesses).count());
            survives(voters) && (outgoing.is_empty() || survives(outgoing))
        };
        // Recovery from one survivor creates another membership, which is not visible yet.
        !self.quorum_loss.is_recovering
            && self.invariants.memberships_possible(&self.cluster.initial).all(survives)
    }

    /// Marks `id` as a member that lost durable state.
    pub(crate) fn mark_lost(&mut self, id: NodeId) {
        let membership = self.newest_membership();
        let was_voter = membership.is_voter(id);
        let member = self.members.get_mut(&id).expect("a member of this world");
        member.lost = Some(Lost { was_voter });
    }

    /// A disk is unusable: its member soon gets an empty one.
    pub(crate) fn replace_damaged_disk(&mut self, id: NodeId, why: &str) {
        self.announce(EventKind::Fault, || format!("member {id} needs another disk: {why}"));
        self.count(Situation::DamageDetected);
        self.end_process(id, false);
        self.replace_disk(id);
    }

    /// Replaces the disk with an empty one; the process has ended.
    pub(crate) fn replace_disk(&mut self, id: NodeId) {
        self.mark_lost(id);
        self.wipe(id, StartMode::ReplaceDisk);
        let addresses = self.addresses();
        let member = self.members.get_mut(&id).expect("a member of this world");
        member.known_addresses = addresses;
        self.count(Situation::Replaced);
        let after_us = self.random.between(10_000, 1_000_000);
        self.schedule_start(id, after_us);
        self.after(after_us, SimEvent::Readmit(id));
    }

    /// Re-admits a member that lost its disk, step by step, if leaders are configured not to
    /// do so themselves.
    pub(crate) fn readmit(&mut self, id: NodeId) {
        let Some(member) = self.members.get(&id) else { return };
        let Some(lost) = member.lost.filter(|_| !self.plan.readmits && !member.is_removed) else {
            return;
        };
        let membership = self.invariants.membership(&self.cluster.initial);
        let incarnation = member.incarnation;
        let is_back = membership.readmitted.get(&id) == Some(&incarnation);
        let change = if !membership.contains(id) {
            return;
        } else if !is_back {
            Change::Readmit { id, incarnation }
        } else if lost.was_voter && !membership.voters.contains(&id) {
            Change::Promote(id)
        } else {
            return;
        };
        let pick = self.random.draw();
        if let Some(receiver) = self.any_member(pick, &[id]) {
            self.request_change(receiver, vec![change], ChangeReason::LostDisk, false);
        }
        self.after(READMISSION_CHECK_US, SimEvent::Readmit(id));
    }

    /// Wipes a disk. If the member is not started as a replacement, its peers must know it: a
    /// member that no peer knows is a new one and is accepted.
    pub(crate) fn lose_disk(&mut self, id: NodeId, is_replacement: bool) {
        let member = &self.members[&id];
        let start_mode = member.start_mode;
        let knows =
            |peer: &crate::cluster::member::SimMember<M>| member.known_by.contains_key(&peer.id);
        let mut others = self.members.values().filter(|peer| peer.id != id && !peer.is_removed);
        if !self.may_lose_disk(id) || !is_replacement && !others.all(knows) {
            self.log(|| {
                format!("member {id} keeps its disk: the cluster cannot tolerate its loss")
            });
            return;
        }
        self.count(Situation::WipedDisk);
        self.end_process(id, true);
        if is_replacement || start_mode == StartMode::ReplaceDisk {
            self.replace_disk(id);
        } else {
            self.mark_lost(id);
            self.wipe(id, start_mode);
            self.schedule_start(id, 10_000);
        }
    }

    /// Copies a disk, to restore the copy when its state is out of date.
    pub(crate) fn schedule_old_disk(&mut self, id: NodeId) {
        // A copy of a single-voter cluster would continue by itself. An empty disk is not
        // copied: a new disk gets its own incarnation.
        let member = &self.members[&id];
        let is_empty = member.boots == 0;
        if is_empty || member.is_damaged() || member.is_removed || !self.tolerates_one_loss() {
            return;
        }
        self.copy_disk(id);
        self.crash(id, false, 10_000);
        self.after(100_000, SimEvent::FaultEnd(FaultEnd::RestoreOldDisk(id)));
    }

    /// Restores the copy as soon as the peers can detect that it is old.
    pub(crate) fn restore_old_disk(&mut self, id: NodeId) {
        if self.members[&id].copy.is_none() || self.phase != Phase::Faults {
            return;
        }
        if !self.may_lose_disk(id) || !self.copy_is_known_to_be_old(id) {
            self.after(100_000, SimEvent::FaultEnd(FaultEnd::RestoreOldDisk(id)));
            return;
        }
        self.count(Situation::OldDisk);
        self.announce(EventKind::Fault, || format!("member {id} gets an older copy of its disk"));
        self.end_process(id, true);
        self.mark_lost(id);
        self.restore_copy(id);
        self.schedule_start(id, 10_000);
    }

    /// Wipes the disk; the process has ended.
    pub(crate) fn wipe(&mut self, id: NodeId, start_mode: StartMode) {
        let hide = self.plan.sabotage == Some(Sabotage::HideWipe);
        let member = self.members.get_mut(&id).expect("a member of this world");
        assert!(member.running.is_none(), "the disk of a running process must not be wiped");
        member.disk = SimDisk::new(false);
        let durable = std::mem::take(&mut member.durable);
        member.wiped.push((member.incarnation, durable.log_terms().clone()));
        (member.copy, member.join) = (None, None);
        member.damage = DiskDamage::None;
        if !hide {
            member.start_mode = start_mode;
            member.incarnation = member.random.draw();
            member.boots = 0;
        }
        self.forget_peers(id);
        self.workload.disk_lost(id);
    }

    /// Copies the disk.
    pub(crate) fn copy_disk(&mut self, id: NodeId) {
        let member = self.members.get_mut(&id).expect("a member of this world");
        let (durable, disk) = (member.durable.clone(), member.disk.fork());
        let (incarnation, boots, damage) = (member.incarnation, member.boots, member.damage);
        member.copy = Some(DiskCopy { disk, durable, incarnation, boots, damage });
    }

    /// Whether every other member would detect the old copy, because it has recorded a later start
    /// of the disk.
    pub(crate) fn copy_is_known_to_be_old(&self, id: NodeId) -> bool {
        let member = &self.members[&id];
        let Some(copy) = &member.copy else { return false };
        let knows = |peer: &NodeId| {
            let known = member.known_by.get(peer);
            known.is_some_and(|known| {
                known.incarnation == copy.incarnation && known.boots > copy.boots
            })
        };
        member.incarnation == copy.incarnation
            && self.members.values().all(|peer| peer.id == id || peer.is_removed || knows(&peer.id))
    }

    /// Replaces the disk with the copy; the process has ended.
    pub(crate) fn restore_copy(&mut self, id: NodeId) {
        let member = self.members.get_mut(&id).expect("a member of this world");
        assert!(member.running.is_none(), "the disk of a running process must not be replaced");
        let Some(copy) = member.copy.take() else { return };
        (member.disk, member.damage) = (copy.disk, copy.damage);
        let durable = std::mem::replace(&mut member.durable, copy.durable);
        member.wiped.push((member.incarnation, durable.log_terms().clone()));
        self.forget_peers(id);
        self.workload.disk_lost(id);
    }

    /// Removes the stored identities of all peers of `id`.
    fn forget_peers(&mut self, id: NodeId) {
        for member in self.members.values_mut() {
            member.known_by.remove(&id);
        }
    }
}

/// Whether a cluster of this size tolerates the loss of one voter: a quorum must remain without
/// counting the witnesses. A witness may hold the end of a log that no other member holds;
/// then it neither leads nor votes for another member.
pub(crate) fn tolerates_loss(voters: usize, witnesses: usize) -> bool {
    let quorum = voters / 2 + 1;
    voters > quorum + witnesses
}
