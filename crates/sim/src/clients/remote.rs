//! The clients of a typed state machine in other processes, with the code that `driftless` runs.
//!
//! They send bursts and single calls with all kinds of timeouts, repeat request IDs, subscribe to events,
//! and are replaced by new clients. The application judges each result.

use crate::allowance::Allowance;
use crate::clients::pipes::{CLIENTS, CLUSTER, carry, listener_at};
use crate::clients::ports::{GREEDY, Ports};
use crate::clients::streams::Streams;
use crate::cluster::Cluster;
use crate::describe::{describe_call, describe_delivery};
use crate::engine::clock::WorldTime;
use crate::engine::event::{Phase, Pipe, PortEvent, RemoteEvent, SimEvent};
use crate::engine::network::{End, Process};
use crate::erased::RemoteApp;
use crate::progress::deadline;
use crate::property::{Breach, Property, ensure};
use crate::random::Random;
use crate::stall::Stall;
use bytes::Bytes;
use driftless_node::raft::{GroupId, NodeId, Time};
use driftless_typed::{
    CallError, Caller, Delivery, Done, Limits, RequestId, Wish, reply_in, unavailable,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// About so many times, a client begins calls in a run.
const TURNS: u64 = 30;
const TIMEOUTS_US: [u64; 5] = [3_000, 100_000, 1_000_000, 5_000_000, 10_000_000];
const PROBE_TIMEOUT_US: u64 = 10_000_000;
const SUBSCRIPTIONS_MAX: usize = 3;

/// The clients of one group, and its ports.
pub(super) struct RemoteClients<'a> {
    pub(super) ports: Ports<'a>,
    clients: Vec<RemoteClient>,
    /// The IDs that any client may use.
    ids: Vec<RequestId>,
    /// The last step whose reply a client has got.
    acknowledged: u64,
    connections: u64,
    /// When a client last got new addresses, because it knew no healthy voter.
    pub(super) readdressed_at: WorldTime,
    /// Whether a commit can take longer than a session lasts. Each session may then end before its first call.
    are_sessions_too_short: bool,
    /// Whether the clients need more sessions than the cluster keeps. A session may then end while its call waits.
    are_sessions_too_few: bool,
}

struct RemoteClient {
    caller: Caller,
    /// The members at its start.
    given: Vec<NodeId>,
    /// The calls that have not ended, each with what was acknowledged before it.
    calls: BTreeMap<u64, (Wish, u64)>,
    submitted: u64,
    /// The caller's number for its connection, and the process that has accepted it.
    connection: Option<(u64, Option<Process>, Pipe)>,
    wake_at: Option<Time>,
    /// The key of the first call after all faults.
    last_call: Option<u64>,
    /// The topic, the last step and its mark of each subscription, by the key of its wait.
    waits: BTreeMap<u64, (Bytes, u64, u64)>,
    /// After the last call: the first step whose events have not arrived, and since when.
    missing: Option<(u64, Time)>,
    probe: Option<Probe>,
}

/// A command and a query that a healthy majority must serve.
struct Probe {
    since: WorldTime,
    /// The key of the first call that counts.
    first_call: u64,
    has_written: bool,
    has_read: bool,
    /// Whether the client has no way to a healthy member.
    is_excused: bool,
}

impl Probe {
    fn is_served(&self) -> bool {
        self.has_written && self.has_read || self.is_excused
    }
}

impl RemoteClient {
    fn new(cluster: &Cluster<'_>, streams: &Streams, group: GroupId, index: usize) -> Self {
        let caller = if cluster.has_hosts() {
            streams.caller(index, group)
        } else if cluster.phase >= Phase::Converging {
            // The last calls have a deadline. A caller doubles its wait at each process that was never added.
            Caller::new(CLUSTER, cluster.committed.iter().map(|id| id.0.to_string()).collect())
        } else {
            Caller::new(CLUSTER, cluster.members.keys().map(|id| id.0.to_string()).collect())
        };
        let (calls, submitted, connection, wake_at, last_call) = Default::default();
        let (waits, missing) = Default::default();
        let given = cluster.committed.iter().collect();
        Self {
            caller,
            given,
            calls,
            submitted,
            connection,
            wake_at,
            last_call,
            waits,
            missing,
            probe: None,
        }
    }

    fn wait(&mut self, now: Time, (topic, after, mark): (Bytes, u64, u64)) {
        let wish = Wish::Wait(after, mark, topic.clone());
        self.caller.submit(now, self.submitted, wish, Time(u64::MAX));
        self.waits.insert(self.submitted, (topic, after, mark));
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

impl<'a> RemoteClients<'a> {
    /// Creates the clients, and schedules their first calls.
    pub(super) fn new(
        cluster: &mut Cluster<'_>,
        streams: &Streams,
        group: GroupId,
        seed: u64,
        app: Box<dyn RemoteApp + 'a>,
    ) -> Self {
        let mut random = Random::new(seed ^ 0x7265_6d6f_7465);
        let mut tight_or = |tight, usual| {
            if random.chance(1, 4) && !cluster.scenario.has_default_options { tight } else { usual }
        };
        let limits = Limits {
            cluster: CLUSTER,
            command_bytes_max: 2 << 20,
            session_timeout: Duration::from_secs(tight_or(1, 3_600)),
            sessions_max: tight_or(4, 100_000),
            pending_max: tight_or(2, 16_384) as u32,
            connections_max: 10_000,
        };
        let clients =
            (0..CLIENTS).map(|index| RemoteClient::new(cluster, streams, group, index)).collect();
        for client in 0..CLIENTS {
            cluster.after(0, SimEvent::remote(group, RemoteEvent::Turn(client)));
        }
        // The replies of a few commands then end a batch early. If each batch took seconds, a member would catch up
        // for hours.
        let needs_large_batches = cluster.has_slow_outage || cluster.scenario.has_default_options;
        cluster.apply_bytes_max = (random.chance(1, 2) && !needs_large_batches).then_some(500);
        let are_sessions_too_short =
            limits.session_timeout.as_secs() == 1 && cluster.scenario.latency_spread_us > 0;
        let are_sessions_too_few = limits.sessions_max == 4;
        let ports = Ports::new(group, app, random, limits, cluster.scenario.has_default_options);
        Self {
            ports,
            clients,
            ids: Vec::new(),
            acknowledged: 0,
            connections: 0,
            readdressed_at: 0,
            are_sessions_too_short,
            are_sessions_too_few,
        }
    }
}

impl RemoteClients<'_> {
    /// Whether each client has ended its last call, and has all events.
    pub(super) fn are_done(&self, cluster: &Cluster<'_>) -> bool {
        if cluster.doomed_groups.contains(&self.ports.group) {
            return self.clients.iter().all(|client| client.calls.is_empty());
        }
        self.clients.iter().all(|it| it.is_done() && self.first_missing(it).is_none())
    }

    /// See [`Clients::probe_remotely`](super::Clients::probe_remotely).
    pub(super) fn probe(&mut self, since: WorldTime) -> bool {
        let mut are_served = true;
        for client in &mut self.clients {
            client.probe.take_if(|probe| probe.since != since);
            let new = Probe {
                since,
                first_call: client.submitted,
                has_written: false,
                has_read: false,
                is_excused: false,
            };
            are_served &= client.probe.get_or_insert(new).is_served();
        }
        are_served
    }

    /// Sends the calls of a probe, unless they are open or served.
    fn send_probe(&mut self, cluster: &mut Cluster<'_>, streams: &mut Streams, index: usize) {
        let client = &mut self.clients[index];
        let Some(probe) = client.probe.as_mut().filter(|probe| !probe.is_served()) else { return };
        if streams.is_stranded(cluster, index) {
            cluster.allow(Allowance::NoAddress);
            probe.is_excused = true;
            return;
        }
        if client.calls.range(probe.first_call..).next().is_some() {
            return;
        }
        let knows_healthy_voter = client
            .given
            .iter()
            .any(|id| cluster.committed.may_lead(*id) && !cluster.lasting.failed.contains_key(id));
        if knows_healthy_voter {
            let command = self.ports.app.command(&mut self.ports.random);
            for wish in [Wish::Call(command), Wish::Query(Bytes::new())] {
                client.submit(Time(cluster.now), wish, PROBE_TIMEOUT_US, self.acknowledged);
            }
        } else if client.calls.is_empty() {
            cluster.allow(Allowance::NoAddress);
            self.readdressed_at = cluster.now;
            self.restart(cluster, streams, index);
        }
    }

    pub(super) fn on_remote_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        streams: &mut Streams,
        event: RemoteEvent,
    ) -> Result<(), Breach> {
        let now = Time(cluster.now);
        let index = match event {
            RemoteEvent::Turn(index) => {
                self.begin_calls(cluster, streams, index);
                index
            }
            RemoteEvent::Wake(index) => {
                self.clients[index].wake_at.take_if(|at| *at <= now);
                index
            }
            RemoteEvent::Arrives(pipe, bytes) => {
                let client = &mut self.clients[pipe.client];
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
        let group = self.ports.group;
        if cluster.doomed_groups.contains(&group) || cluster.phase >= Phase::IdleGroups {
            self.unsubscribe(cluster, streams, index);
        }
        // If a change has replaced all data members, no member is left that could name the new addresses.
        let has_data =
            |id: &NodeId| cluster.committed.contains(*id) && !cluster.witnesses.contains(id);
        let client = &self.clients[index];
        if client.last_call.is_some() && !client.given.iter().any(has_data) {
            self.give_new_addresses(cluster, streams, index)?;
        }
        for done in self.clients[index].caller.advance(now) {
            cluster.log(|| format!("remote client {index} of group {}: {done:?}", group.0));
            self.check(cluster, index, &done)?;
        }
        self.check_wake_ups(now, index)?;
        self.carry_output(cluster, streams, index);
        let client = &mut self.clients[index];
        if let Some(at) =
            client.caller.deadline().filter(|at| client.wake_at.is_none_or(|it| *at < it))
        {
            client.wake_at = Some(at);
            cluster.at(
                at.0.max(cluster.now),
                SimEvent::remote(self.ports.group, RemoteEvent::Wake(index)),
            );
        }
        Ok(())
    }

    /// Restarts a client after the faults. If its last calls are open, they time out, and the new client repeats them.
    fn give_new_addresses(
        &mut self,
        cluster: &mut Cluster<'_>,
        streams: &mut Streams,
        index: usize,
    ) -> Result<(), Breach> {
        let (now, client) = (Time(cluster.now), &mut self.clients[index]);
        if client.is_done() {
            self.restart(cluster, streams, index);
            return Ok(());
        }
        client.last_call = None;
        for done in client.caller.advance(now.after(deadline::recovery_us(&cluster.scenario))) {
            self.check(cluster, index, &done)?;
        }
        assert!(self.clients[index].calls.is_empty(), "a call has outlasted its deadline");
        self.begin_calls(cluster, streams, index);
        Ok(())
    }

    /// Replaces a client that has no calls. The new client gets the current addresses, and resumes the subscriptions.
    fn restart(&mut self, cluster: &mut Cluster<'_>, streams: &mut Streams, index: usize) {
        self.hang_up(cluster, streams, index);
        let new = RemoteClient::new(cluster, streams, self.ports.group, index);
        let client = &mut self.clients[index];
        let old = std::mem::replace(client, new);
        client.last_call = old.last_call;
        old.waits.into_values().for_each(|position| client.wait(Time(cluster.now), position));
    }

    /// Ends the subscriptions of a client, because its group is deleted or must become idle.
    fn unsubscribe(&mut self, cluster: &mut Cluster<'_>, streams: &mut Streams, index: usize) {
        let client = &mut self.clients[index];
        if client.waits.is_empty() {
            return;
        }
        for key in std::mem::take(&mut client.waits).into_keys() {
            client.caller.cancel(key);
        }
        // The port would keep the waits until they expire.
        if client.connection.is_some() {
            client.caller.disconnected(Time(cluster.now), unavailable("it is closed", false));
            self.hang_up(cluster, streams, index);
        }
    }

    fn begin_calls(&mut self, cluster: &mut Cluster<'_>, streams: &mut Streams, index: usize) {
        if cluster.doomed_groups.contains(&self.ports.group) {
            return;
        }
        let (now, is_last) = (Time(cluster.now), cluster.phase >= Phase::Converging);
        let think_us = 2 * cluster.scenario.active_us / TURNS;
        if cluster.phase == Phase::Outage {
            self.send_probe(cluster, streams, index);
            return cluster
                .after(think_us, SimEvent::remote(self.ports.group, RemoteEvent::Turn(index)));
        }
        let is_idle = self.clients[index].calls.is_empty();
        // The members that the client knows may all have been replaced.
        if is_idle && (is_last || self.ports.random.chance(1, 6)) {
            self.restart(cluster, streams, index);
        }
        let Self {
            ports: Ports { app, random, has_greedy_clients, .. },
            clients,
            ids,
            acknowledged,
            ..
        } = self;
        let client = &mut clients[index];
        if is_last && is_idle {
            // These calls must succeed. They wait behind the backlog of the faults, so they get the time of a recovery.
            let timeout_us = deadline::recovery_us(&cluster.scenario);
            client.last_call = Some(client.submitted);
            client.submit(now, Wish::Query(Bytes::new()), timeout_us, *acknowledged);
            // A call that opens one session after another must end early enough for the logs to come to rest.
            let timeout_us = if self.are_sessions_too_short { timeout_us / 3 } else { timeout_us };
            return client.submit(now, Wish::Call(app.command(random)), timeout_us, *acknowledged);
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
        if *has_greedy_clients && index < GREEDY && cluster.phase == Phase::Faults {
            for _ in 0..random.below(6) {
                client.submit(now, Wish::Query("1".into()), TIMEOUTS_US[3], *acknowledged);
            }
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
        cluster.after(think_us, SimEvent::remote(self.ports.group, RemoteEvent::Turn(index)));
    }

    /// Opens and closes connections as the caller wants, and sends its bytes.
    fn carry_output(&mut self, cluster: &mut Cluster<'_>, streams: &mut Streams, index: usize) {
        let client = &self.clients[index];
        let wanted = client.caller.connection().map(|(number, to)| (number, to.to_owned()));
        if wanted.as_ref().map(|it| it.0) != client.connection.map(|it| it.0) {
            self.hang_up(cluster, streams, index);
            let Some((number, address)) = wanted else { return };
            let group = self.ports.group;
            cluster.log(|| {
                format!("remote client {index} of group {} connects to {address}", group.0)
            });
            self.connections += 1;
            let pipe = Pipe { client: index, number: self.connections, busy_until: Some(0) };
            let process = if cluster.has_hosts() {
                streams.open(cluster, self.ports.group, pipe, &address)
            } else {
                listener_at(cluster, &address)
            };
            self.clients[index].connection = Some((number, process, pipe));
            if process.is_none() {
                cluster.after(
                    300,
                    SimEvent::remote(self.ports.group, RemoteEvent::Arrives(pipe, Bytes::new())),
                );
            }
        }
        let output = self.clients[index].caller.take_output();
        if !output.is_empty() {
            self.send_to_port(cluster, streams, index, output.into());
        }
    }

    fn hang_up(&mut self, cluster: &mut Cluster<'_>, streams: &mut Streams, index: usize) {
        self.send_to_port(cluster, streams, index, Bytes::new());
        self.clients[index].connection = None;
    }

    fn send_to_port(
        &mut self,
        cluster: &mut Cluster<'_>,
        streams: &mut Streams,
        index: usize,
        bytes: Bytes,
    ) {
        if let Some((number, Some(process), mut pipe)) = self.clients[index].connection {
            if cluster.has_hosts() {
                return streams.write(cluster, self.ports.group, pipe, End::Dialer, &bytes);
            }
            for (at, piece) in carry(cluster, &mut self.ports.random, &mut pipe, bytes) {
                cluster.at(at, self.ports.event(process, PortEvent::Arrives(pipe, piece)));
            }
            self.clients[index].connection = Some((number, Some(process), pipe));
        }
    }
}

impl RemoteClients<'_> {
    /// The first step with an event that has not reached a subscription of a client.
    fn first_missing(&self, client: &RemoteClient) -> Option<u64> {
        let mut first = None;
        self.ports.app.with_events(&mut |events| {
            let missing =
                |(topic, after, _): &(Bytes, u64, u64)| events.after(topic, *after).next();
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
            Stall::Client.unless(now.since(since) < deadline::EVENT_US, || {
                format!("the events of step {step} do not reach a subscriber")
            })?;
        }
        Ok(())
    }

    fn check(&mut self, cluster: &Cluster<'_>, index: usize, done: &Done) -> Result<(), Breach> {
        let now = Time(cluster.now);
        let client = &mut self.clients[index];
        let delivery = || done.result.clone().and_then(|value| reply_in::<Delivery>(&value));
        if let Some((topic, after, _)) = client.waits.remove(&done.key) {
            let (delivery, mut is_right) = (delivery(), false);
            self.ports.app.with_events(&mut |events| {
                is_right = delivery.as_ref().is_ok_and(|it| events.is_right(&topic, after, it));
            });
            ensure!(
                is_right,
                Linearizable,
                "a subscriber of the topic \"{}\" has got {}, which does not match the events after step {after}",
                topic.escape_ascii(),
                describe_delivery(&delivery)
            );
            let Delivery { through, mark, .. } = delivery.unwrap_or_default();
            client.wait(now, (topic, through, mark));
            return Ok(());
        }
        let Some((wish, acknowledged)) = client.calls.remove(&done.key) else {
            return Err(Breach::new(
                Property::AnsweredOnce,
                format!("a call ends again: {}", describe_call(done)),
            ));
        };
        // The application may refuse a command, but no query.
        let is_served = match (&wish, &done.result) {
            (Wish::Call(_), Err(CallError::Unavailable { why, .. })) => {
                let has_expired = *why == CallError::Expired.to_string();
                let is_allowed =
                    self.are_sessions_too_short || self.are_sessions_too_few && has_expired;
                if is_allowed && client.last_call.is_some_and(|first| done.key >= first) {
                    cluster.allow(Allowance::ShortSessions);
                }
                is_allowed
            }
            (_, Err(CallError::Unavailable { .. } | CallError::Busy))
            | (Wish::Query(_), Err(_)) => false,
            (_, Ok(_) | Err(_)) => true,
        };
        Stall::Client
            .unless(is_served || client.last_call.is_none_or(|first| done.key < first), || {
                describe_call(done)
            })?;
        if let Some(probe) = &mut client.probe
            && is_served
            && done.key >= probe.first_call
        {
            probe.has_written |= matches!(wish, Wish::Call(_));
            probe.has_read |= matches!(wish, Wish::Query(_));
        }
        match (wish, &done.result) {
            (Wish::Call(_) | Wish::CallOnce(..), _) => {
                let step = self
                    .ports
                    .app
                    .judge(done)
                    .map_err(|why| Breach::new(Property::Linearizable, why))?;
                self.acknowledged = self.acknowledged.max(step.unwrap_or(0));
            }
            (Wish::RequestId, Ok(value)) => self.ids.extend(reply_in::<RequestId>(value)),
            (Wish::Position, Ok(_)) => {
                let Delivery { through: after, mark, .. } = delivery().unwrap_or_default();
                let mut topic = None;
                ensure!(
                    after >= acknowledged,
                    ReadIsFresh,
                    "a subscription begins before step {acknowledged}, which was acknowledged before it"
                );
                self.ports
                    .app
                    .with_events(&mut |it| topic = self.ports.random.pick(&it.topics).cloned());
                client.wait(now, (topic.unwrap_or_default(), after, mark));
            }
            (Wish::Query(_), Ok(value)) => ensure!(
                reply_in(value).is_ok_and(|steps: u64| steps >= acknowledged),
                ReadIsFresh,
                "a query has missed step {acknowledged}, which was acknowledged before it"
            ),
            (_, result) => ensure!(
                !result.as_ref().is_err_and(CallError::may_be_done),
                Linearizable,
                "a request without a command claims an effect: {}",
                describe_call(done)
            ),
        }
        Ok(())
    }
}
