//! `--strict-reconfig-check`: refuses membership changes after which the cluster could lose
//! its majority, like etcd (`mayAddMember` and others in its `server.go`).
//!
//! The check uses what this member knows by itself: which members have ever started (they have
//! published their names), and how long it has been connected to them.

use crate::status::Status;
use driftless_etcd_api as pb;
use std::time::Duration;

/// etcd's `HealthInterval`: a shorter connection does not count as healthy.
const HEALTHY_AFTER: Duration = Duration::from_secs(5);

/// The voters from the clients' point of view, and their health.
pub(super) struct ReconfigCheck {
    voters: Vec<Voter>,
    learners: Vec<u64>,
}

#[derive(Clone, Copy)]
struct Voter {
    id: u64,
    is_started: bool,
    is_reached: bool,
    is_healthy: bool,
}

impl ReconfigCheck {
    /// From `members`, as seen by the member `own`.
    pub(super) fn of(
        members: &[pb::Member],
        own: u64,
        reached_for: impl Fn(u64) -> Option<Duration>,
    ) -> Self {
        let voter = |member: &pb::Member| {
            let reached_for = reached_for(member.id);
            let is_itself = member.id == own;
            // A member can get its name when it is added, and a witness never publishes it itself.
            let has_published = match member.role() {
                pb::MemberRole::Witness => false,
                pb::MemberRole::Learner => !member.client_urls.is_empty(),
                _ => true,
            };
            let is_heard = has_published || is_itself || reached_for.is_some();
            Voter {
                id: member.id,
                is_started: !member.name.is_empty() && is_heard,
                is_reached: is_itself || reached_for.is_some(),
                is_healthy: is_itself || reached_for.is_some_and(|time| time > HEALTHY_AFTER),
            }
        };
        let (learners, voters): (Vec<_>, Vec<_>) =
            members.iter().partition(|member| member.is_learner);
        Self {
            voters: voters.into_iter().map(voter).collect(),
            learners: learners.iter().map(|member| member.id).collect(),
        }
    }

    /// Whether `id` is a learner; `None` if it is not a member.
    pub(super) fn is_learner(&self, id: u64) -> Option<bool> {
        let votes = self.voters.iter().any(|voter| voter.id == id);
        let learns = self.learners.contains(&id);
        (votes || learns).then_some(learns)
    }

    /// The started voters must be a majority after adding one that has not started, except
    /// that a single member can always get a second one. The healthy ones must be too, and etcd
    /// requires that also for adding a learner.
    pub(super) fn may_add(&self, is_learner: bool) -> Result<(), Status> {
        let (count, started) = (self.voters.len(), self.started());
        if !is_learner && (count, started) != (1, 1) && started <= count.div_ceil(2) {
            return Err(Status::NOT_ENOUGH_STARTED);
        }
        if count > 1 && self.healthy() <= count.div_ceil(2) {
            return Err(Status::UNHEALTHY);
        }
        Ok(())
    }

    /// The started voters must be a majority without `id`. If `id` is up, the healthy ones
    /// must be too.
    pub(super) fn may_remove(&self, id: u64) -> Result<(), Status> {
        if self.is_learner(id) == Some(true) {
            return Ok(());
        }
        let rest = self.voters.iter().filter(|voter| voter.id != id);
        let started = rest.clone().filter(|voter| voter.is_started).count();
        if started <= rest.count() / 2 {
            return Err(Status::NOT_ENOUGH_STARTED);
        }
        let is_up = self.voters.iter().any(|voter| voter.id == id && voter.is_reached);
        // Like etcd, count `id` as healthy even if it is not.
        let left = self.healthy().saturating_sub(1);
        let needed = 1 + (self.voters.len().saturating_sub(1)) / 2;
        if is_up && left < needed {
            return Err(Status::UNHEALTHY);
        }
        Ok(())
    }

    /// The started voters must be a majority after adding one that has started.
    pub(super) fn may_promote(&self) -> Result<(), Status> {
        let is_ready = self.started() + 1 > self.voters.len().div_ceil(2);
        is_ready.then_some(()).ok_or(Status::NOT_ENOUGH_STARTED)
    }

    fn started(&self) -> usize {
        self.voters.iter().filter(|voter| voter.is_started).count()
    }

    fn healthy(&self) -> usize {
        self.voters.iter().filter(|voter| voter.is_healthy).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Option<Duration> = Some(Duration::from_secs(3_600));
    const SHORT: Option<Duration> = Some(Duration::from_secs(5));

    /// Voters with IDs from 0, the first of which have started. Member 0 has been connected to
    /// each for the given time.
    fn reconfig_check(started: u64, reached: &[Option<Duration>]) -> ReconfigCheck {
        let name = |id| if id < started { "started".to_owned() } else { String::new() };
        let member = |id| pb::Member { id, name: name(id), ..pb::Member::default() };
        let members: Vec<_> = (0..reached.len() as u64).map(member).collect();
        ReconfigCheck::of(&members, 0, |id| reached.get(id as usize).copied().flatten())
    }

    #[test]
    fn a_majority_of_started_members_must_remain() {
        let no = Err(Status::NOT_ENOUGH_STARTED);
        // (started, not started) voters before the change.
        for (case, add, remove_started) in [
            ((1, 0), Ok(()), no.clone()),
            ((1, 1), no.clone(), no.clone()),
            ((2, 1), no.clone(), no.clone()),
            ((3, 0), Ok(()), Ok(())),
            ((3, 1), Ok(()), Ok(())),
            ((3, 2), no.clone(), no.clone()),
            ((4, 1), Ok(()), Ok(())),
        ] {
            let voters = reconfig_check(case.0, &vec![LONG; (case.0 + case.1) as usize]);
            assert_eq!(voters.may_add(false), add, "one more than {case:?}");
            assert_eq!(voters.may_remove(0), remove_started, "one less than {case:?}");
        }
        let with_unstarted = reconfig_check(2, &[LONG, LONG, None]);
        assert_eq!(with_unstarted.may_remove(2), Ok(()), "one that never started may go");
        assert_eq!(reconfig_check(1, &[LONG]).may_promote(), Ok(()));
        assert_eq!(reconfig_check(1, &[LONG, None, None]).may_promote(), no);
    }

    #[test]
    fn a_majority_of_reachable_members_must_remain() {
        let no = Err(Status::UNHEALTHY);
        let three = |third| reconfig_check(3, &[None, LONG, third]);
        assert_eq!(three(LONG).may_add(false), Ok(()));
        for third in [None, SHORT] {
            assert_eq!(three(third).may_add(false), no, "{third:?}");
            assert_eq!(three(third).may_add(true), no, "{third:?}, a learner");
            assert_eq!(three(third).may_remove(0), no, "{third:?}, itself");
            assert_eq!(three(third).may_remove(1), no, "{third:?}, one that is up");
        }
        assert_eq!(three(None).may_remove(2), Ok(()), "a member that is down");
        assert_eq!(three(SHORT).may_remove(2), no, "a recent connection");
        let five = reconfig_check(5, &[None, LONG, LONG, LONG, None]);
        assert_eq!((five.may_remove(1), five.may_add(false)), (Ok(()), Ok(())));
        assert_eq!(reconfig_check(4, &[None, LONG, LONG, None]).may_add(false), Ok(()));
        assert_eq!(reconfig_check(4, &[None, LONG, SHORT, None]).may_add(true), no);
        let five = reconfig_check(5, &[None, LONG, LONG, None, None]);
        assert_eq!(five.may_remove(1), no);
        assert_eq!(five.may_add(true), no);
        assert_eq!(reconfig_check(2, &[None, LONG]).may_remove(1), Ok(()));
        assert_eq!(
            reconfig_check(3, &[None, None, None]).may_remove(9),
            Ok(()),
            "an unknown member"
        );
    }

    /// Its name is published when it is added, so it counts as started once it is connected.
    #[test]
    fn a_witness_counts_as_started_once_it_was_connected() {
        let role = pb::MemberRole::Witness as i32;
        let voter = |id| pb::Member { id, name: "said".to_owned(), ..pb::Member::default() };
        let members = [voter(0), voter(1), pb::Member { role, ..voter(2) }];
        let reached = |id: u64| [None, LONG, None][id as usize];
        let away = ReconfigCheck::of(&members, 0, reached);
        assert_eq!(away.may_remove(1), Err(Status::NOT_ENOUGH_STARTED));
        assert_eq!(away.may_remove(2), Ok(()));
        let met = ReconfigCheck::of(&members, 0, |_| LONG);
        assert_eq!(met.may_remove(1), Ok(()));
    }

    #[test]
    fn learners_do_not_count() {
        let named = |id, is_learner| pb::Member {
            id,
            is_learner,
            name: "started".to_owned(),
            ..pb::Member::default()
        };
        let members = [named(0, false), named(1, true)];
        let voters = ReconfigCheck::of(&members, 0, |_| None);
        assert_eq!((voters.may_add(false), voters.may_remove(1)), (Ok(()), Ok(())));
        assert_eq!([0, 1, 2].map(|id| voters.is_learner(id)), [Some(false), Some(true), None]);
    }
}
