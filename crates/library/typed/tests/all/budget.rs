//! A port whose clients read at different speeds, in virtual time.

use crate::support::{apply, entry};
use bytes::Bytes;
use driftless_machine::StateMachine;
use driftless_node::codec::Versions;
use driftless_node::raft::{NodeId, Time};
use driftless_node::{Lineage, Members};
use driftless_typed::wire::{self, Request};
use driftless_typed::{
    Admitted, App, Budget, CallError, ClientAddress, Context, Cursor, Events, Limits, Origin, Port,
    PortMember, Ticket, Typed, cursor_of,
};
use serde::{Deserialize, Serialize};
use std::task::Waker;
use std::time::Duration;

const BUDGET_BYTES: usize = 1 << 20;

#[derive(Default, Serialize, Deserialize)]
struct News;

impl App for News {
    type Command = (String, usize);
    type Reply = ();

    fn apply(&mut self, (topic, bytes): (String, usize), context: &mut Context<Self>) {
        context.emit(topic, &vec![0; bytes].into());
    }
}

impl Events for News {
    type Event = Bytes;
}

/// A member whose read barriers pass at once, and which must close no connection.
#[derive(Default)]
struct Member {
    machine: Typed<News>,
    barriers: Vec<Ticket>,
}

impl PortMember for Member {
    fn ids(&self) -> (NodeId, Option<NodeId>) {
        (NodeId(1), None)
    }
    fn members(&self) -> Members {
        Members::default()
    }
    fn lineage(&self) -> Option<Lineage> {
        None
    }

    fn agreed(&self) -> Versions {
        Versions::default()
    }
    fn announced(&self, _: NodeId) -> Option<ClientAddress> {
        None
    }
    fn client_address(&self, _: &str) -> String {
        String::new()
    }
    fn admit(&self, _: Bytes, _: Origin) -> Result<Admitted, CallError> {
        Err(CallError::Busy)
    }
    fn cursor(&self, topic: &[u8], after: Option<u64>) -> Cursor {
        cursor_of(&self.machine.reader(), topic, after)
    }
    fn request(&mut self, ticket: Ticket, _: Option<Bytes>, _: Time) {
        self.barriers.push(ticket);
    }
    fn wake(&mut self, _: u64) {}
    fn wake_queries(&mut self) {}
    fn is_answering(&self) -> bool {
        true
    }
    fn hang_up(&mut self, connection: u64) {
        panic!("connection {connection} is closed");
    }
}

fn send(port: &mut Port, now: Time, id: u64, request: Option<Request<'_>>, member: &mut Member) {
    let mut body = if request.is_some() { Vec::new() } else { wire::hello(1) };
    request.inspect(|request| request.put(Duration::from_secs(1), &mut body));
    let number = if request.is_some() { 0 } else { u32::MAX };
    let frame = [&(body.len() as u32).to_le_bytes(), &number.to_le_bytes(), &body[..]].concat();
    port.received(now, id, &frame, member);
    while let Some(ticket) = member.barriers.pop() {
        port.answered(now, ticket, Ok(Bytes::new()), member);
    }
}

fn read_all(port: &mut Port, now: Time, id: u64, member: &mut Member) -> usize {
    std::iter::repeat_with(|| port.take_output(now, id, member).len())
        .take_while(|it| *it > 0)
        .sum()
}

/// The subscribers read in bursts with pauses of seconds, as slow links appear behind a socket's buffer.
#[test]
fn a_large_event_reaches_a_crowd_of_slow_subscribers_and_delays_no_small_result() {
    for seed in 0..20 {
        let mut random = fastrand::Rng::with_seed(seed);
        let (crowd, event_bytes) = (random.usize(4..20), random.usize(60_000..BUDGET_BYTES / 5));
        let limits = Limits {
            cluster: 1,
            command_bytes_max: 1_000,
            session_timeout: Duration::from_secs(1),
            sessions_max: 1,
            pending_max: 100,
            connections_max: 100,
        };
        let (budget, member) = (Budget::new(BUDGET_BYTES), &mut Member::default());
        let port = &mut Port::new(limits, budget.clone(), Waker::noop().clone());
        let (light, mut slow) = (port.open(), Vec::new());
        send(port, Time(0), light, None, member);
        apply(&mut member.machine, &[entry::<News>(&("large".into(), event_bytes))]);
        for _ in 0..crowd {
            let id = port.open();
            send(port, Time(0), id, None, member);
            send(port, Time(0), id, Some(Request::Wait(0, 0, b"large")), member);
            slow.push((id, random.u64(1..50), 0));
        }
        for tick in 1..20_000 {
            let now = Time(tick * 100_000);
            port.tick(now, member);
            for (id, _, bytes) in slow.iter_mut().filter(|(_, pause, _)| tick % pause == 0) {
                *bytes += (0..10).map(|_| port.take_output(now, *id, member).len()).sum::<usize>();
            }
            read_all(port, now, light, member);
            apply(&mut member.machine, &[entry::<News>(&("small".into(), 100))]);
            send(port, now, light, Some(Request::Wait(tick, 0, b"small")), member);
            assert!(read_all(port, now, light, member) > 100, "seed {seed}");
            send(port, now, light, Some(Request::Query(&[])), member);
            let query = port.next_query(now, member).unwrap_or_else(|| panic!("seed {seed}"));
            port.query_done(now, query.ticket, Ok(Bytes::from("answer")).into(), member);
            assert!(!budget.is_full(), "seed {seed}");
            if slow.iter().all(|(_, _, bytes)| *bytes > event_bytes) {
                break;
            }
        }
        assert!(slow.iter().all(|(_, _, bytes)| *bytes > event_bytes), "seed {seed}");
    }
}
