//! The quota of the store, full disks, and etcd's alarms.
//!
//! In etcd an alarm is replicated and lasts until an operator disarms it. Here that holds for the alarms
//! of clients. Members raise NOSPACE while the store has reached its quota or a disk is nearly full, and
//! CORRUPT while they differ. Disarming these is accepted but not needed.

use super::LocalMember;
use crate::backend::Backend;
use crate::metrics::{MemberCondition, OutOfSpace};
use crate::status::Status;
use driftless_etcd_api as pb;
use driftless_kv::{AlarmKind, release_ranges};
use std::collections::BTreeSet;

/// The name of an active alarm in etcd's messages and metrics.
fn alarm_name(alarm: &pb::AlarmMember) -> &'static str {
    if alarm.alarm == pb::AlarmType::Corrupt as i32 { "CORRUPT" } else { "NOSPACE" }
}

impl<B: Backend> LocalMember<B> {
    /// The quota in bytes; -1 means none, as in etcd.
    pub(crate) fn quota(&self) -> i64 {
        match self.limits().quota_bytes {
            0 => -1,
            bytes => i64::try_from(bytes).unwrap_or(i64::MAX),
        }
    }

    /// Returns an error if the store has reached its quota. Compacted revisions are removed first, also if a slow
    /// range still reads them.
    pub(crate) async fn check_quota(&self) -> Result<(), Status> {
        let reader = self.backend().reader();
        while self.is_at_quota() {
            release_ranges(reader, 0);
            if reader.try_sweep() == Some(false) && self.is_at_quota() {
                return Err(Status::NO_SPACE);
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn is_at_quota(&self) -> bool {
        let quota = self.limits().quota_bytes;
        // Not the total size: an operator cannot release the gaps that a compaction leaves.
        quota != 0 && self.backend().reader().size().in_use_bytes >= quota
    }

    /// Whether the store has nine tenths of its quota, or the disk is nearly full.
    pub(crate) fn is_short_of_space(&self) -> bool {
        let quota = self.limits().quota_bytes;
        quota != 0 && self.backend().reader().size().in_use_bytes >= quota / 10 * 9
            || self.backend().status().low_space
    }

    /// The reason if writes are refused because space is missing.
    pub(crate) fn refuses_writes(&self) -> Option<OutOfSpace> {
        if self.is_at_quota() {
            return Some(OutOfSpace::Quota);
        }
        self.backend().full_disks().refuses_writes.then_some(OutOfSpace::Disk)
    }

    /// Whether a client has raised an alarm of this kind.
    pub(crate) fn has_alarm_of_client(&self, kind: AlarmKind) -> bool {
        self.backend().reader().alarms().iter().any(|alarm| alarm.kind == kind)
    }

    /// The active alarms, of members and of clients.
    pub(crate) fn alarms(&self) -> Vec<pb::AlarmMember> {
        let mut alarms = self.alarms_of_members();
        alarms.extend(self.backend().reader().alarms().into_iter().map(|it| {
            let alarm = match it.kind {
                AlarmKind::NoSpace => pb::AlarmType::Nospace,
                AlarmKind::Corrupt => pb::AlarmType::Corrupt,
            };
            pb::AlarmMember { member_id: it.member, alarm: alarm as i32 }
        }));
        alarms.sort_by_key(|it| (it.alarm, it.member_id));
        alarms.dedup();
        alarms
    }

    /// NOSPACE for each member that is known to be out of space, and CORRUPT for
    /// each that differs. As in etcd, the member is 0 if no majority shows which one is wrong.
    pub(crate) fn alarms_of_members(&self) -> Vec<pb::AlarmMember> {
        let full = self.backend().full_disks().members;
        let mut members: BTreeSet<u64> = full.into_iter().map(|member| member.0).collect();
        if self.is_at_quota() {
            members.insert(self.identity().member_id);
        }
        let comparison = self.backend().watch_comparison().borrow().clone();
        let differing = comparison.differing.iter().map(|member| member.0);
        // A witness misses the verdicts that snapshots cover.
        let corrupt = differing.chain(comparison.is_undecided.then_some(0));
        let corrupt = corrupt.filter(|_| !self.is_witness());
        let of = |alarm| move |member_id| pb::AlarmMember { member_id, alarm: alarm as i32 };
        let full = members.into_iter().map(of(pb::AlarmType::Nospace));
        full.chain(corrupt.map(of(pb::AlarmType::Corrupt))).collect()
    }

    /// The state of this member for `/metrics`.
    pub(crate) fn condition(&self) -> MemberCondition {
        MemberCondition {
            member_id: self.identity().member_id,
            is_learner: self.learns(),
            is_witness: self.is_witness(),
            quota: self.quota(),
            alarms: self.alarms().iter().map(|it| (it.member_id, alarm_name(it))).collect(),
            refuses_writes: self.refuses_writes(),
        }
    }

    /// The errors in `endpoint status`: the alarms in etcd's format, and what to do.
    pub(crate) fn alarm_errors(&self) -> Vec<String> {
        let alarms = self.alarms();
        let mut errors: Vec<String> = alarms
            .iter()
            .map(|alarm| format!("memberID:{} alarm:{}", alarm.member_id, alarm_name(alarm)))
            .collect();
        if self.is_at_quota() {
            errors.push(
                "driftless: the store has reached its quota (--quota-backend-bytes): delete keys \
                 and compact, or raise it"
                    .to_owned(),
            );
        }
        if self.backend().status().low_space {
            errors.push("driftless: the disk is nearly full".to_owned());
        }
        errors
    }
}
