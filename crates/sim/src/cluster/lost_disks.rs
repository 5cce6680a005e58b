//! Wipes and replaces the disks of members, and tracks which members have lost data.

use crate::cluster::Cluster;
use crate::cluster::disk::SimDisk;
use crate::cluster::member::{DiskCopy, DiskDamage, Lost, SimMember};
use crate::engine::event::OperatorEvent;
use crate::erased::Workloads;
use crate::observer::EventKind;
use crate::scenario::Sabotage;
use crate::situation::Situation;
use driftless_node::StartMode;
use driftless_node::raft::{Membership, NodeId};

impl Cluster<'_> {
    /// Number of members whose disk was lost or damaged and that have not recovered their role
    /// yet.
    pub(crate) fn lost_disk_count(&self) -> usize {
        let membership = self.invariants.membership(&self.initial);
        let is_whole = |member: &SimMember, lost: Lost| {
            let is_back = is_readmitted(member, lost, &membership);
            let (id, voters) = (&member.id, &membership.voters);
            // The member votes only after this membership is on its disk.
            let knows =
                member.durable.log_terms().last().index >= self.invariants.membership_index();
            let votes = voters.contains(id) && knows;
            // An uncommitted change already needs the members that it adds.
            let mut possible = self.invariants.memberships_possible(&self.initial);
            !possible.any(|it| it.contains(*id)) || is_back && (votes || !lost.was_voter)
        };
        let is_lost = |member: &&SimMember| {
            let is_unrecovered = member.lost.is_some_and(|lost| !is_whole(member, lost));
            !member.is_removed && (is_unrecovered || member.damage != DiskDamage::None)
        };
        self.members.values().filter(is_lost).count()
    }

    /// Whether `id` has lost a disk, and was not re-admitted with another one since then.
    pub(crate) fn awaits_readmission(&self, id: NodeId) -> bool {
        let (member, membership) = (&self.members[&id], self.invariants.membership(&self.initial));
        member.lost.is_some_and(|lost| !is_readmitted(member, lost, &membership))
    }

    /// Marks `id` as a member that lost durable state.
    pub(crate) fn mark_lost(&mut self, id: NodeId) {
        let membership = self.newest_membership();
        let was_voter = membership.is_voter(id);
        let member = self.members.get_mut(&id).expect("a member of this world");
        member.lost = Some(Lost { was_voter, incarnation: member.incarnation });
    }

    /// A disk is unusable: its member soon gets an empty disk. The process has ended.
    pub(crate) fn replace_damaged_disk(
        &mut self,
        workloads: &mut Workloads<'_>,
        id: NodeId,
        why: &str,
    ) {
        self.announce(EventKind::Fault, || format!("member {id} needs another disk: {why}"));
        self.count(Situation::DamageDetected);
        self.replace_disk(workloads, id);
    }

    /// Replaces the disk with an empty disk; the process has ended.
    pub(crate) fn replace_disk(&mut self, workloads: &mut Workloads<'_>, id: NodeId) {
        self.mark_lost(id);
        self.wipe(workloads, id, StartMode::ReplaceDisk);
        let addresses = self.addresses();
        let member = self.members.get_mut(&id).expect("a member of this world");
        member.known_addresses = addresses;
        self.count(Situation::Replaced);
        let after_us = self.random.between(10_000, 1_000_000);
        self.schedule_start(id, after_us);
        self.after(after_us, OperatorEvent::Readmit(id));
    }

    /// Wipes the disk; the process has ended.
    pub(crate) fn wipe(
        &mut self,
        workloads: &mut Workloads<'_>,
        id: NodeId,
        start_mode: StartMode,
    ) {
        let hide = self.scenario.sabotage == Some(Sabotage::HideWipe);
        let member = self.members.get_mut(&id).expect("a member of this world");
        assert!(member.running.is_none(), "the disk of a running process must not be wiped");
        member.disk = SimDisk::new(false);
        let durable = std::mem::take(&mut member.durable);
        member.wiped.push((member.incarnation, durable.log_terms().clone()));
        (member.copy, member.join, member.has_old_log) = (None, None, false);
        member.damage = DiskDamage::None;
        member.rotten_file = None;
        member.unrepaired.clear();
        if !hide {
            member.start_mode = start_mode;
            member.incarnation = member.random.draw();
            member.boots = 0;
        }
        self.forget_peers(id);
        self.hosted.disk_wiped(id);
        workloads.disk_lost(id);
    }

    /// Copies the disk.
    pub(crate) fn copy_disk(&mut self, id: NodeId) {
        let member = self.members.get_mut(&id).expect("a member of this world");
        let (durable, disk) = (member.durable.clone(), member.disk.fork());
        let (incarnation, boots, damage) = (member.incarnation, member.boots, member.damage);
        member.copy = Some(DiskCopy { disk, durable, incarnation, boots, damage });
    }

    /// Replaces the disk with the copy; the process has ended.
    pub(crate) fn restore_copy(&mut self, workloads: &mut Workloads<'_>, id: NodeId) {
        let member = self.members.get_mut(&id).expect("a member of this world");
        assert!(member.running.is_none(), "the disk of a running process must not be replaced");
        let Some(copy) = member.copy.take() else { return };
        (member.disk, member.damage, member.has_old_log) = (copy.disk, copy.damage, true);
        let durable = std::mem::replace(&mut member.durable, copy.durable);
        member.wiped.push((member.incarnation, durable.log_terms().clone()));
        self.forget_peers(id);
        self.hosted.old_copy_restored(id);
        workloads.disk_lost(id);
    }

    /// Removes the stored identities of all peers of `id`.
    fn forget_peers(&mut self, id: NodeId) {
        for member in self.members.values_mut() {
            member.known_by.remove(&id);
        }
    }
}

fn is_readmitted(member: &SimMember, lost: Lost, membership: &Membership) -> bool {
    // An old copy of a re-admitted disk has the same incarnation.
    member.incarnation != lost.incarnation
        && membership.readmitted.get(&member.id) == Some(&member.incarnation)
}
