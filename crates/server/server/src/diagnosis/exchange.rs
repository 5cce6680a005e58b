//! Each member sends its facts to the leader, which replies with those of the others.
//!
//! The time of the exchange is the member's round trip to the leader, on the connections that
//! replication uses.

use super::{Diagnosis, SECOND, millis};
use crate::backend::Backend;
use bytes::Bytes;
use driftless::{MemberKind, NodeId};
use driftless_diagnosis::{Facts, MEMORY_S, WINDOW_S};
use prost::Message;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// A reply may wait behind entries on a narrow link. The next facts must be sent before these are old.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// A lost packet delays an exchange by TCP's retransmission timeout, which is 200 ms at least.
const RETRANSMISSION: Duration = Duration::from_millis(190);

/// A request or a reply. Field 1 belongs to `service/lease/leader_requests.rs`.
#[derive(Clone, PartialEq, Message)]
struct Exchange {
    /// The JSON of facts by the IDs of members.
    #[prost(bytes = "bytes", optional, tag = "2")]
    facts: Option<Bytes>,
}

fn encode(facts: &BTreeMap<u64, Facts>) -> Bytes {
    Exchange { facts: serde_json::to_vec(facts).ok().map(Bytes::from) }.encode_to_vec().into()
}

fn decode(message: &Bytes) -> Option<BTreeMap<u64, Facts>> {
    serde_json::from_slice(&Exchange::decode(message.clone()).ok()?.facts?).ok()
}

/// The last facts of the other members, and the round trips to the leader.
#[derive(Default)]
pub(super) struct Others {
    /// With the time of their arrival.
    facts: BTreeMap<u64, (Instant, Facts)>,
    round_trips: VecDeque<(NodeId, Duration)>,
    /// The leader that has not answered the last reports, and their number.
    unanswered: Option<(NodeId, u32)>,
    /// When other members were found to have started again.
    restarts: VecDeque<(Instant, u64)>,
}

impl Others {
    pub(super) fn facts(&self) -> BTreeMap<u64, Facts> {
        let aged = |(id, known): (&u64, &(Instant, Facts))| {
            (*id, Facts { age_ms: age_ms(known), ..known.1.clone() })
        };
        self.facts.iter().map(aged).collect()
    }

    /// The recent round trips to the leader.
    pub(super) fn round_trips(&self, leader: Option<NodeId>) -> RoundTrips {
        let times = self.round_trips.iter().filter(|(to, _)| Some(*to) == leader).map(|it| it.1);
        let shortest = times.clone().min();
        let is_slow = |time: &Duration| shortest.is_some_and(|it| *time >= it + RETRANSMISSION);
        let unanswered = self.unanswered.filter(|(to, _)| Some(*to) == leader).map_or(0, |it| it.1);
        let (slow, count) = (times.clone().filter(is_slow).count() as u32, times.count() as u32);
        RoundTrips { shortest, count, slow, unanswered }
    }

    pub(super) fn restarts(&self, id: u64) -> u32 {
        self.restarts.iter().filter(|(at, of)| *of == id && is_remembered(*at)).count() as u32
    }
}

pub(super) struct RoundTrips {
    /// Only the shortest one shows the distance, because a busy member answers late now and then.
    pub(super) shortest: Option<Duration>,
    pub(super) count: u32,
    pub(super) slow: u32,
    pub(super) unanswered: u32,
}

fn is_remembered(at: Instant) -> bool {
    at.elapsed().as_secs() < MEMORY_S
}

fn age_ms((arrived, facts): &(Instant, Facts)) -> u64 {
    facts.age_ms.saturating_add(millis(arrived.elapsed()))
}

impl<B: Backend> Diagnosis<B> {
    /// Exchanges facts with the leader each second, and at once with a new one.
    pub(super) async fn exchange(&self) {
        let mut status = self.member.backend().watch_status();
        loop {
            let next = Instant::now() + SECOND;
            let (own, leader) = {
                let status = status.borrow_and_update();
                (status.node_id, status.leader)
            };
            let asked = async {
                if self.is_idle() {
                    let mut others = self.others.lock();
                    others.round_trips.clear();
                    others.unanswered = None;
                } else if let Some(leader) = leader.filter(|leader| *leader != own) {
                    self.ask(own, leader).await;
                }
                sleep_until(next).await;
            };
            tokio::select! {
                () = asked => {}
                changed = status.changed() => if changed.is_err() { return },
            }
        }
    }

    async fn ask(&self, own: NodeId, leader: NodeId) {
        let request = encode(&[(own.0, self.own_facts())].into());
        let began = Instant::now();
        let reply = self.member.backend().ask_leader(request, began + REPLY_TIMEOUT).await;
        let Ok(reply) = reply else {
            let mut others = self.others.lock();
            // A request that is refused at once says nothing about the network.
            let count = others.round_trips(Some(leader)).unanswered + 1;
            others.unanswered = (began.elapsed() >= SECOND).then_some((leader, count));
            return;
        };
        let took = began.elapsed();
        self.keep(decode(&reply).unwrap_or_default());
        let mut others = self.others.lock();
        others.unanswered = None;
        others.round_trips.push_front((leader, took));
        others.round_trips.truncate(WINDOW_S);
    }

    /// The leader's reply. `None` if the request is of another kind.
    pub(crate) fn answer_member(&self, request: &Bytes) -> Option<Bytes> {
        let received = decode(request)?;
        let mut all = self.all_facts();
        all.retain(|id, _| !received.contains_key(id));
        // A witness gets no keys.
        let members = self.member.backend().members().members;
        let has_store =
            |id| members.get(&NodeId(id)).is_some_and(|it| it.kind != MemberKind::Witness);
        if !received.keys().copied().all(has_store) {
            for facts in all.values_mut() {
                facts.requests.clients.clear();
                facts.requests.prefixes.clear();
            }
        }
        self.keep(received);
        Some(encode(&all))
    }

    /// Keeps the newest facts of each current member.
    fn keep(&self, received: BTreeMap<u64, Facts>) {
        let members = self.member.backend().members().members;
        let Others { facts: known, restarts, .. } = &mut *self.others.lock();
        restarts.retain(|(at, _)| is_remembered(*at));
        for (id, facts) in received {
            let before = known.get(&id);
            if before.is_none_or(|before| facts.age_ms < age_ms(before)) {
                if before.is_some_and(|(_, before)| before.started_ms < facts.started_ms) {
                    restarts.push_back((Instant::now(), id));
                }
                known.insert(id, (Instant::now(), facts));
            }
        }
        known.retain(|id, _| members.contains_key(&NodeId(*id)));
    }
}
