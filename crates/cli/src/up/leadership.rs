//! Determines the leader from the members' answers.

use super::event::{KnownLeader, MemberEvent};
use driftless_etcd_api as pb;
use driftless_etcd_api::client::MaintenanceClient;
use driftless_torture::process::{LocalMember, ParentLogin};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tonic::transport::Endpoint;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const POLL_TIMEOUT: Duration = Duration::from_millis(500);

/// Asks a member for its state repeatedly.
pub(crate) async fn poll(
    member: LocalMember,
    at: usize,
    login: ParentLogin,
    events: mpsc::Sender<MemberEvent>,
) {
    let Ok(endpoint) = Endpoint::from_shared(format!("http://{}", member.endpoint())) else {
        return;
    };
    let channel = endpoint.connect_timeout(POLL_TIMEOUT).connect_lazy();
    let mut client = MaintenanceClient::new(login.on(channel));
    let mut ticks = interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let answer = match timeout(POLL_TIMEOUT, client.status(pb::StatusRequest {})).await {
            Ok(Ok(answer)) => Some(KnownLeader::from(answer.get_ref())),
            Ok(Err(_)) | Err(_) => None,
        };
        if events.send(MemberEvent::Answered { at, answer }).await.is_err() {
            return;
        }
    }
}

impl From<&pb::StatusResponse> for KnownLeader {
    fn from(status: &pb::StatusResponse) -> Self {
        Self {
            member_id: status.header.map_or(0, |header| header.member_id),
            term: status.raft_term,
            leader_id: status.leader,
        }
    }
}

/// A change of leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaderChange {
    /// This member is the leader in this term.
    Leader { at: usize, term: u64 },
    /// Only this many members answer, and there has been no leader for a while.
    NoLeader { answering: usize },
}

/// Combines the members' answers.
pub(crate) struct Leadership {
    answers: Vec<Option<KnownLeader>>,
    places: BTreeMap<u64, usize>,
    reported: Option<LeaderChange>,
    leaderless_since: Option<Instant>,
}

/// A shorter time without a leader is not reported.
const DELAY: Duration = Duration::from_secs(5);

impl Leadership {
    pub(crate) fn new(members: usize) -> Self {
        Self {
            answers: vec![None; members],
            places: BTreeMap::new(),
            reported: None,
            leaderless_since: None,
        }
    }

    /// Updates the answer of a member. `None`: it did not answer.
    pub(crate) fn update(&mut self, at: usize, answer: Option<KnownLeader>, now: Instant) {
        self.answers[at] = answer;
        if let Some(answer) = answer {
            self.places.insert(answer.member_id, at);
        }
        if self.has_leader() {
            self.leaderless_since = None;
        } else {
            self.leaderless_since.get_or_insert(now);
        }
    }

    /// Removes the answer of a member that has stopped.
    pub(crate) fn forget(&mut self, at: usize) {
        self.answers[at] = None;
    }

    /// The number of members that answer.
    pub(crate) fn answering(&self) -> usize {
        self.answers.iter().flatten().count()
    }

    /// The leader and its term: the latest that any member knows, as long as the leader itself
    /// answers.
    pub(crate) fn leader(&self) -> Option<(usize, u64)> {
        let latest = self.answers.iter().flatten().filter(|answer| answer.leader_id != 0);
        let latest = latest.max_by_key(|answer| answer.term)?;
        let at = *self.places.get(&latest.leader_id)?;
        self.answers[at].is_some().then_some((at, latest.term))
    }

    /// Whether there is a leader, which may have been started elsewhere.
    pub(crate) fn has_leader(&self) -> bool {
        self.leader().is_some() || self.has_remote_leader()
    }

    /// Whether the leader is a member that was started elsewhere and added to the cluster.
    fn has_remote_leader(&self) -> bool {
        let latest = self.answers.iter().flatten().max_by_key(|answer| answer.term);
        latest.is_some_and(|latest| {
            latest.leader_id != 0 && !self.places.contains_key(&latest.leader_id)
        })
    }

    /// The change since the last call.
    pub(crate) fn change(&mut self, now: Instant) -> Option<LeaderChange> {
        let change = match (self.leader(), self.leaderless_since) {
            (Some((at, term)), _) => LeaderChange::Leader { at, term },
            (None, Some(since)) if now - since >= DELAY => {
                LeaderChange::NoLeader { answering: self.answering() }
            }
            (None, _) => return None,
        };
        if self.reported == Some(change) {
            return None;
        }
        // An old answer may arrive after a newer one.
        if let Some(LeaderChange::Leader { term: reported, .. }) = self.reported
            && let LeaderChange::Leader { term, .. } = change
            && term < reported
        {
            return None;
        }
        self.reported = Some(change);
        Some(change)
    }
}

#[cfg(test)]
mod tests {
    use super::super::event::KnownLeader;
    use super::{DELAY, LeaderChange, Leadership};
    use tokio::time::Instant;

    fn answer(member_id: u64, term: u64, leader_id: u64) -> KnownLeader {
        KnownLeader { member_id, term, leader_id }
    }

    #[test]
    fn a_leader_change_is_reported_once() {
        let now = Instant::now();
        let mut leadership = Leadership::new(3);
        leadership.update(0, Some(answer(10, 1, 0)), now);
        assert_eq!(leadership.change(now), None, "there has been no leader for a short time only");
        leadership.update(1, Some(answer(11, 2, 11)), now);
        assert_eq!(leadership.change(now), Some(LeaderChange::Leader { at: 1, term: 2 }));
        leadership.update(0, Some(answer(10, 2, 11)), now);
        assert_eq!(leadership.change(now), None);
        // When the leader dies, the other members still report it for a while.
        leadership.forget(1);
        leadership.update(0, Some(answer(10, 2, 11)), now);
        assert_eq!(leadership.leader(), None);
        assert_eq!(leadership.change(now), None);
        leadership.update(0, Some(answer(10, 3, 10)), now);
        assert_eq!(leadership.change(now), Some(LeaderChange::Leader { at: 0, term: 3 }));
        leadership.update(1, Some(answer(11, 2, 11)), now);
        assert_eq!(leadership.change(now), None, "leadership does not go back");
    }

    #[test]
    fn the_leader_may_be_a_member_that_up_does_not_run() {
        let now = Instant::now();
        let mut leadership = Leadership::new(2);
        leadership.update(0, Some(answer(10, 1, 0)), now);
        assert!(!leadership.has_leader());
        leadership.update(1, Some(answer(11, 2, 99)), now);
        assert!(leadership.has_leader());
        assert_eq!((leadership.leader(), leadership.change(now + DELAY)), (None, None));
    }

    #[test]
    fn a_missing_leader_is_reported_after_a_delay() {
        let now = Instant::now();
        let mut leadership = Leadership::new(3);
        leadership.update(0, Some(answer(10, 4, 0)), now);
        leadership.update(1, None, now + DELAY);
        assert_eq!(leadership.change(now + DELAY), Some(LeaderChange::NoLeader { answering: 1 }));
        assert_eq!(leadership.change(now + DELAY), None);
        leadership.update(0, Some(answer(10, 5, 10)), now + DELAY);
        assert_eq!(leadership.change(now + DELAY), Some(LeaderChange::Leader { at: 0, term: 5 }));
    }
}
