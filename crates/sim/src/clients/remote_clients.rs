//! The clients of a typed state machine in other processes, with the code that `driftless` runs.
//!
//! They send bursts and single calls with all kinds of timeouts, repeat request IDs, subscribe to events,
//! and are replaced by new clients. The application judges each result.

use crate::clients::emitted::EventLog;
use crate::clients::ports::{Pipe, PortEvent, SimPort};
use crate::engine::network::Process;
use crate::property::{Breach, Property, ensure};
use crate::random::Random;
use crate::workload::Workload;
use crate::world::{Phase, SimEvent, ToNode, World};
use bytes::Bytes;
use driftless_node::codec::Versions;
use driftless_node::machine::StateMachine;
use driftless_node::raft::{NodeId, Time};
use driftless_typed::internal::{Admitted, ClientAddress, Origin, reply_in, unavailable};
use driftless_typed::internal::{Caller, Cursor, Delivery, Done, Limits, Wish};
use driftless_typed::{CallError, RequestId};
use std::collections::BTreeMap;
use std::time::Duration;

const CLUSTER: u64 = 1;
const CLIENTS: usize = 3;
/// About so many times, a client begins calls in a run.
const TURNS: u64 = 30;
const TIMEOUTS_US: [u64; 5] = [3_000, 100_000, 1_000_000, 5_000_000, 10_000_000];
/// The timeout of the last call of each client, which must succeed.
const LAST_TIMEOUT_US: u64 = 120_000_000;
const SUBSCRIPTIONS_MAX: usize = 3;
/// How late an event may be after all faults. It is less than the time after which a port ends a waiter.
const EVENT_LATE_US: u64 = 20_000_000;

/// What the clients and the ports need of a typed state machine.
pub(crate) trait RemoteApp<M: StateMachine> {
    /// The next encoded command.
    fn command(&self, random: &mut Random) -> Bytes;
    fn admit(&self, command: &[u8], origin: Origin) -> Result<Admitted, CallError>;
    fn announced(&self, reader: &M::Reader, member: NodeId) -> Option<ClientAddress>;
    /// The result of every query: the number of commands and timers that the member has applied.
    fn count_steps(&self, reader: &M::Reader) -> Result<Bytes, CallError>;
    fn cursor(&self, reader: &M::Reader, topic: &[u8], after: Option<u64>) -> Cursor;
    fn with_events(&self, read: &mut dyn FnMut(&EventLog));
    /// A member has applied an agreement on these versions.
    fn observe_agreement(&self, agreed: Versions);
    /// Checks the result of a command. Returns the number of the step that has given its reply.
    fn judge(&self, done: &Done) -> Result<Option<u64>, String>;
}

/// The clients, and the ports of the running processes.
pub(crate) struct Remote<'a, M: StateMachine> {
    pub(crate) app: Box<dyn RemoteApp<M> + 'a>,
    pub(crate) random: Random,
    pub(crate) limits: Limits,
    pub(crate) ports: BTreeMap<Process, SimPort>,
    clients: Vec<RemoteClient>,
    /// The IDs that any client may use.
    ids: Vec<RequestId>,
    /// The last step whose reply a client has got.
    acknowledged: u64,
    connections: u64,
}

struct RemoteClient {
    caller: Caller,
    /// The calls that have not ended, each with what was acknowledged before it.
    calls: BTreeMap<u64, (Wish, u64)>,
    submitted: u64,
    /// The caller's number for its connection, and the process that has accepted it.
    connection: Option<(u64, Option<Process>, Pipe)>,
    wake_at: Option<Time>,
    /// The key of the call after all faults.
    last_call: Option<u64>,
    /// The topic and the last step of each subscription, by the key of its wait.
    waits: BTreeMap<u64, (Bytes, u64)>,
    /// After the last call: the first step whose events have not arrived, and since when.
    missing: Option<(u64, Time)>,
}

/// An event for a client.
#[derive(Debug)]
pub(crate) enum RemoteEvent {
    Turn(usize),
    Wake(usize),
    /// Bytes of a member; none if it has closed the connection.
    Arrives(Pipe, Bytes),
}

impl RemoteClient {
    fn new(members: u64) -> Self {
        let caller = Caller::new(CLUSTER, (1..=members).map(|id| id.to_string()).collect());
        let (calls, submitted, connection, wake_at, last_call) = Default::default();
        let (waits, missing) = Default::default();
        Self { caller, calls, submitted, connection, wake_at, last_call, waits, missing }
    }

    fn wait(&mut self, now: Time, topic: Bytes, after: u64) {
        self.caller.submit(now, self.submitted, Wish::Wait(after, topic.clone()), Time(u64::MAX));
        self.waits.insert(self.submitted, (topic, after));
        self.submitted += 1;
    }

    fn is_done(&self) -> bool {
        self.last_call.is_some() && self.calls.is_empty()
    }

    fn submit(&mut self, now: Time, wish: Wish, timeout_us: u64, acknowledged: u64) {
        self.caller.submit(now, self.submitted, wish.clone(), now.after(timeout_us));
        self.calls.insert(self.submitted, (wish, acknowledged));
        self.submitted += 1;
    }
}

impl<'a, M: StateMachine, W: Workload<M>> World<'a, M, W> {
    /// Gives each member a port, and adds clients for them.
    pub(crate) fn with_remote_clients(mut self, app: impl RemoteApp<M> + 'a) -> Self {
        let mut random = Random::new(self.plan.seed ^ 0x7265_6d6f_7465);
        let mut tight_or = |tight, usual| if random.chance(1, 4) { tight } else { usual };
        let limits = Limits {
            cluster: CLUSTER,
            command_bytes_max: 2 << 20,
            session_timeout: Duration::from_secs(tight_or(1, 3_600)),
            sessions_max: tight_or(4, 100_000),
            pending_max: tight_or(2, 16_384) as u32,
            connections_max: 10_000,
        };
        let clients = (0..CLIENTS).map(|_| RemoteClient::new(self.plan.members)).collect();
        let (app, (ports, ids, acknowledged, connections)) = (Box::new(app), Default::default());
        self.remote =
            Some(Remote { app, random, limits, ports, clients, ids, acknowledged, connections });
        (0..CLIENTS).for_each(|client| self.after(0, SimEvent::Remote(RemoteEvent::Turn(client))));
        self
    }

    pub(crate) fn remote(&mut self) -> &mut Remote<'a, M> {
        self.remote.as_mut().expect("only typed simulations have these events")
    }

    /// Whether each client has ended its last call, and has all events.
    pub(crate) fn are_remote_clients_done(&self) -> bool {
        self.remote.iter().all(|remote| {
            remote.clients.iter().all(|it| it.is_done() && remote.first_missing(it).is_none())
        })
    }

    pub(crate) fn on_remote_event(&mut self, event: RemoteEvent) -> Result<(), Breach> {
        let now = Time(self.now);
        let index = match event {
            RemoteEvent::Turn(index) => {
                self.begin_calls(index);
                index
            }
            RemoteEvent::Wake(index) => {
                self.remote().clients[index].wake_at.take_if(|at| *at <= now);
                index
            }
            RemoteEvent::Arrives(pipe, bytes) => {
                let client = &mut self.remote().clients[pipe.client];
                match client.connection {
                    Some((_, _, own)) if own.number != pipe.number => {}
                    Some(_) if bytes.is_empty() => {
                        client.caller.disconnected(now, unavailable("it is closed", false));
                    }
                    Some(_) => client.caller.received(now, &bytes),
                    None => {}
                }
                pipe.client
            }
        };
        for done in self.remote().clients[index].caller.advance(now) {
            self.log(|| format!("remote client {index}: {done:?}"));
            self.remote().check(now, index, &done)?;
        }
        self.remote().check_wake_ups(now, index)?;
        self.carry_output(index);
        let client = &mut self.remote().clients[index];
        if let Some(at) =
            client.caller.deadline().filter(|at| client.wake_at.is_none_or(|it| *at < it))
        {
            client.wake_at = Some(at);
            self.at(at.0.max(self.now), SimEvent::Remote(RemoteEvent::Wake(index)));
        }
        Ok(())
    }

    fn begin_calls(&mut self, index: usize) {
        let (now, is_last) = (Time(self.now), self.phase >= Phase::Converging);
        let think_us = 2 * self.plan.active_us / TURNS;
        let is_idle = self.remote().clients[index].calls.is_empty();
        // The members that the client knows may all have been replaced.
        if is_idle && (is_last || self.remote().random.chance(1, 6)) {
            self.hang_up(index);
            let members = self.members.keys().last().map_or(0, |id| id.0);
            let client = &mut self.remote().clients[index];
            let old = std::mem::replace(client, RemoteClient::new(members));
            old.waits.into_values().for_each(|(topic, after)| client.wait(now, topic, after));
        }
        let Remote { app, random, clients, ids, acknowledged, .. } = self.remote();
        let client = &mut clients[index];
        if is_last && is_idle {
            client.last_call = Some(client.submitted);
            return client.submit(
                now,
                Wish::Call(app.command(random)),
                LAST_TIMEOUT_US,
                *acknowledged,
            );
        }
        let calls = if random.chance(1, 150) { 80 } else { random.between(1, 3) };
        for _ in (0..calls).filter(|_| !is_last) {
            let wish = match (random.below(8), random.pick(ids)) {
                (0, _) => Wish::RequestId,
                (1, _) => Wish::Query(Bytes::new()),
                (2 | 3, Some(id)) => Wish::CallOnce(*id, app.command(random)),
                _ => Wish::Call(app.command(random)),
            };
            let timeout_us = *random.pick(&TIMEOUTS_US).expect("there are several");
            client.submit(now, wish, timeout_us, *acknowledged);
        }
        if client.waits.len() > SUBSCRIPTIONS_MAX {
            client.waits.pop_first().inspect(|(key, _)| client.caller.cancel(*key));
        }
        let mut emits = false;
        app.with_events(&mut |events| emits = !events.topics.is_empty());
        if emits && !is_last && random.chance(1, 2) {
            client.submit(now, Wish::Position, TIMEOUTS_US[3], *acknowledged);
        }
        let think_us = random.below(think_us);
        self.after(think_us, SimEvent::Remote(RemoteEvent::Turn(index)));
    }

    /// Opens and closes connections as the caller wants, and sends its bytes.
    fn carry_output(&mut self, index: usize) {
        let client = &self.remote().clients[index];
        let wanted =
            client.caller.connection().map(|(number, to)| (number, to.parse().map(NodeId)));
        if wanted.as_ref().map(|it| it.0) != client.connection.map(|it| it.0) {
            self.hang_up(index);
            let Some((number, member)) = wanted else { return };
            let process = member.ok().and_then(|id| self.members.get(&id)?.process());
            let remote = self.remote();
            remote.connections += 1;
            let pipe = Pipe { client: index, number: remote.connections, busy_until: Some(0) };
            remote.clients[index].connection = Some((number, process, pipe));
            if process.is_none() {
                self.after(300, SimEvent::Remote(RemoteEvent::Arrives(pipe, Bytes::new())));
            }
        }
        let output = self.remote().clients[index].caller.take_output();
        if !output.is_empty() {
            self.send_to_port(index, output.into());
        }
    }

    fn hang_up(&mut self, index: usize) {
        self.send_to_port(index, Bytes::new());
        self.remote().clients[index].connection = None;
    }

    fn send_to_port(&mut self, index: usize, bytes: Bytes) {
        if let Some((number, Some(process), mut pipe)) = self.remote().clients[index].connection {
            for (at, piece) in self.carry(&mut pipe, bytes) {
                self.at(at, SimEvent::Node(process, ToNode::Port(PortEvent::Arrives(pipe, piece))));
            }
            self.remote().clients[index].connection = Some((number, Some(process), pipe));
        }
    }
}

impl<M: StateMachine> Remote<'_, M> {
    /// The first step with an event that has not reached a subscription of a client.
    fn first_missing(&self, client: &RemoteClient) -> Option<u64> {
        let mut first = None;
        self.app.with_events(&mut |events| {
            let missing = |(topic, after): &(Bytes, u64)| events.after(topic, *after).next();
            first = client.waits.values().filter_map(missing).map(|(step, _)| step).min();
        });
        first
    }

    fn check_wake_ups(&mut self, now: Time, index: usize) -> Result<(), Breach> {
        let client = &self.clients[index];
        let step = client.is_done().then(|| self.first_missing(client)).flatten();
        let known = client.missing.filter(|(known, _)| Some(*known) == step);
        self.clients[index].missing = known.or(step.map(|step| (step, now)));
        if let Some((step, since)) = known {
            ensure!(
                now.since(since) < EVENT_LATE_US,
                Liveness,
                "all faults are over, and the events of step {step} do not reach a subscriber"
            );
        }
        Ok(())
    }

    fn check(&mut self, now: Time, index: usize, done: &Done) -> Result<(), Breach> {
        let client = &mut self.clients[index];
        let delivery = || done.result.clone().and_then(|value| reply_in::<Delivery>(&value));
        if let Some((topic, after)) = client.waits.remove(&done.key) {
            let (delivery, mut is_right) = (delivery(), false);
            self.app.with_events(&mut |events| {
                is_right = delivery.as_ref().is_ok_and(|it| events.is_right(&topic, after, it));
            });
            ensure!(
                is_right,
                Linearizable,
                "a subscriber of {topic:?} has got other events than those after step {after}: {delivery:?}"
            );
            client.wait(now, topic, delivery.map_or(after, |it| it.through));
            return Ok(());
        }
        let Some((wish, acknowledged)) = client.calls.remove(&done.key) else {
            return Err(Breach(Property::AnsweredOnce, format!("a call ends again: {done:?}")));
        };
        ensure!(
            client.last_call != Some(done.key)
                || !matches!(done.result, Err(CallError::Unavailable { .. } | CallError::Busy)),
            Liveness,
            "all faults are over, and a client is not served: {done:?}"
        );
        match (wish, &done.result) {
            (Wish::Call(_) | Wish::CallOnce(..), _) => {
                let step =
                    self.app.judge(done).map_err(|why| Breach(Property::Linearizable, why))?;
                self.acknowledged = self.acknowledged.max(step.unwrap_or(0));
            }
            (Wish::RequestId, Ok(value)) => self.ids.extend(reply_in::<RequestId>(value)),
            (Wish::Position, Ok(_)) => {
                let (after, mut topic) = (delivery().map_or(0, |it| it.through), None);
                ensure!(
                    after >= acknowledged,
                    ReadIsFresh,
                    "a subscription begins before step {acknowledged}, which was acknowledged before it"
                );
                self.app.with_events(&mut |it| topic = self.random.pick(&it.topics).cloned());
                client.wait(now, topic.unwrap_or_default(), after);
            }
            (Wish::Query(_), Ok(value)) => ensure!(
                reply_in(value).is_ok_and(|steps: u64| steps >= acknowledged),
                ReadIsFresh,
                "a query has missed step {acknowledged}, which was acknowledged before it"
            ),
            (_, result) => ensure!(
                !result.as_ref().is_err_and(CallError::may_be_done),
                Linearizable,
                "a request without a command claims an effect: {done:?}"
            ),
        }
        Ok(())
    }
}
