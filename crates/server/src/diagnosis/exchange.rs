//! Each member sends its facts to the leader, which replies with those of the others.
//!
//! The leader of an earlier release replies with nothing. The time of the exchange is the member's round
//! trip to the leader, on the connections that replication uses.

use super::{Diagnosis, SECOND, millis};
use crate::backend::Backend;
use bytes::Bytes;
use driftless::{MemberKind, NodeId};
use driftless_diagnosis::{Facts, WINDOW_S};
use prost::Message;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// A reply may wait behind entries on a narrow link. The next facts must be sent before these are old.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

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
}

impl Others {
    pub(super) fn facts(&self) -> BTreeMap<u64, Facts> {
        let aged = |(id, known): (&u64, &(Instant, Facts))| {
            (*id, Facts { age_ms: age_ms(known), ..known.1.clone() })
        };
        self.facts.iter().map(aged).collect()
    }

    /// The shortest recent round trip, because a busy member answers late now and then; and their number.
    pub(super) fn round_trip(&self, leader: Option<NodeId>) -> (Option<Duration>, u32) {
        let to_leader = self.round_trips.iter().filter(|(to, _)| Some(*to) == leader);
        (to_leader.clone().map(|(_, time)| *time).min(), to_leader.count() as u32)
    }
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
                    self.others.lock().round_trips.clear();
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
        let Ok(reply) = reply else { return };
        let took = began.elapsed();
        self.keep(decode(&reply).unwrap_or_default());
        let round_trips = &mut self.others.lock().round_trips;
        round_trips.push_front((leader, took));
        round_trips.truncate(WINDOW_S);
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
        let known = &mut self.others.lock().facts;
        for (id, facts) in received {
            if known.get(&id).is_none_or(|known| facts.age_ms < age_ms(known)) {
                known.insert(id, (Instant::now(), facts));
            }
        }
        known.retain(|id, _| members.contains_key(&NodeId(*id)));
    }
}
