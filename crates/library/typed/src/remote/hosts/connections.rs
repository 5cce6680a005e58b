//! The connections of a `HostClient`, and the choice of one for a new stream.
//!
//! A host says its ID on each connection, so the client keeps one connection to each host, whichever address has led
//! there. If it cannot reach a host directly, it connects to the load balancer again and again, until that host answers.
//!
//! A host answers each new stream at once. If it does not, it is *silent*, and no further group waits for it. The client
//! then connects in the background, until the host answers again.

use crate::remote::route::without_scheme;
use driftless_node::raft::Time;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

#[cfg(test)]
mod tests;

/// A connection is silent if no bytes have arrived this long after a new stream.
const SILENCE_US: u64 = 1_500_000;
/// A connection is closed if no host has greeted the client on it after this time.
const GREETING_US: u64 = 10_000_000;
/// The pause between two connections in the background, unless a search is still promising.
const REDIAL_US: u64 = 1_000_000;
/// The connections that a search opens at once, to one load balancer.
const SEARCHES_MAX: usize = 3;
/// A search slows down after this many useless connections for each host of the cluster.
const MISSES_PER_HOST: usize = 3;

/// The number of a connection. It is never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u64);

/// An order for the driver of the sockets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SocketOrder {
    /// Connect to this address. Open and close a stream to the metadata group, which makes the host greet the client.
    Dial(ConnectionId, String),
    /// End this connection.
    Close(ConnectionId),
}

/// The addresses that may lead to any host, and the number of hosts.
pub(super) struct Balancers<'a> {
    pub(super) addresses: Vec<&'a str>,
    pub(super) hosts: usize,
}

#[derive(Default)]
pub(super) struct Connections {
    open: BTreeMap<ConnectionId, Connection>,
    /// By the address without its scheme.
    endpoints: BTreeMap<String, Endpoint>,
    orders: VecDeque<SocketOrder>,
    last_id: u64,
}

struct Connection {
    /// The address that was dialled, without its scheme.
    address: String,
    dialled_at: Time,
    /// The ID of the host. `None` until its greeting.
    host: Option<u64>,
    /// The time of the oldest stream since the last bytes have arrived.
    awaited_since: Option<Time>,
    is_silent: bool,
    /// Whether a group has had a stream on it.
    is_used: bool,
}

/// The outcome of the connections to one address.
#[derive(Default)]
struct Endpoint {
    condition: Condition,
    dialled_at: Option<Time>,
    /// The host that has answered last.
    host: Option<u64>,
    /// The connections in a row that have led to no further host, and the hosts that have answered on them.
    misses: usize,
    missed_hosts: BTreeSet<u64>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Condition {
    #[default]
    Works,
    /// The last connection has ended at once, so a further one delays no call.
    Fails,
    Silent,
}

// The choice of a connection.
impl Connections {
    /// The connection for a stream to whichever host is at `address`.
    pub(super) fn choose_by_address(
        &mut self,
        now: Time,
        address: &str,
    ) -> Result<ConnectionId, String> {
        self.review(now);
        let host = self.endpoint(address).host;
        match host.and_then(|host| self.find_host(host)) {
            Some((id, false)) => Ok(self.use_for_stream(now, id)),
            Some((_, true)) => Err(self.avoid(now, address)),
            None => self.through(now, address),
        }
    }

    /// The connection for a stream to `host`, which has advertised `address`.
    pub(super) fn choose_by_host(
        &mut self,
        now: Time,
        host: u64,
        address: &str,
        balancers: &Balancers<'_>,
    ) -> Result<ConnectionId, String> {
        self.review(now);
        let existing = self.find_host(host);
        if let Some((id, false)) = existing {
            return Ok(self.use_for_stream(now, id));
        }
        let Endpoint { condition, host: last_host, .. } = *self.endpoint(address);
        let leads_elsewhere =
            last_host.is_some_and(|last| last != host && self.find_host(last).is_some());
        let is_avoided = existing.is_some() || last_host.is_none() && self.is_outside(balancers);
        if condition == Condition::Works && !leads_elsewhere && !is_avoided {
            return self.through(now, address);
        }

        let findings: Vec<String> = (balancers.addresses.iter())
            .filter_map(|balancer| self.search(now, balancer, balancers.hosts))
            .collect();
        // If the address has worked before, its own error is the cause.
        if !findings.is_empty() && (last_host.is_none() || leads_elsewhere) {
            self.dial_if_due(now, address);
            Err(format!("it cannot be reached directly, and {}", findings.join(", and ")))
        } else if leads_elsewhere {
            self.dial_if_due(now, address);
            Err("its address has led to another host".into())
        } else if is_avoided {
            Err(self.avoid(now, address))
        } else {
            self.through(now, address)
        }
    }

    /// Whether only load balancers have answered so far, and another address is silent. The remaining ones are then
    /// probably silent too.
    fn is_outside(&self, balancers: &Balancers<'_>) -> bool {
        let is_balancer =
            |address: &str| balancers.addresses.iter().any(|it| without_scheme(it) == address);
        let direct = || self.endpoints.iter().filter(|(address, _)| !is_balancer(address));
        !balancers.addresses.is_empty()
            && direct().all(|(_, it)| it.host.is_none())
            && direct().any(|(_, it)| it.condition == Condition::Silent)
    }

    /// The connection for a stream to any host that answers. `random` is any random number.
    pub(super) fn choose_any(&mut self, now: Time, random: u64) -> Option<ConnectionId> {
        let working = || self.open.iter().filter(|(_, it)| it.host.is_some() && !it.is_silent);
        let index = random.checked_rem(working().count() as u64)?;
        let (&id, _) = working().nth(index as usize)?;
        Some(self.use_for_stream(now, id))
    }

    /// Whether a connection is open or opening, and not silent.
    pub(super) fn is_connected(&mut self, now: Time) -> bool {
        self.review(now);
        self.open.values().any(|connection| !connection.is_silent)
    }

    pub(super) fn next_order(&mut self) -> Option<SocketOrder> {
        self.orders.pop_front()
    }

    /// Shares or opens a connection to `address` on which no host has named itself.
    fn through(&mut self, now: Time, address: &str) -> Result<ConnectionId, String> {
        if self.endpoint(address).condition == Condition::Silent {
            return Err(self.avoid(now, address));
        }
        let shared = self.open.iter().find(|(_, it)| {
            it.address == without_scheme(address) && !it.is_silent && it.host.is_none()
        });
        let id = match shared {
            Some((id, _)) => *id,
            None => self.dial(now, address),
        };
        Ok(self.use_for_stream(now, id))
    }

    /// Leaves a silent address to a connection in the background. Returns the reason for the caller.
    fn avoid(&mut self, now: Time, address: &str) -> String {
        self.dial_if_due(now, address);
        "it is silent".into()
    }

    /// Looks for further hosts behind `balancer`. Returns the result, once the search is no longer promising.
    fn search(&mut self, now: Time, balancer: &str, hosts: usize) -> Option<String> {
        let endpoint = self.endpoint(balancer);
        let is_exhausted = endpoint.misses >= MISSES_PER_HOST * hosts;
        if !is_exhausted && endpoint.condition == Condition::Works {
            let is_opening = |it: &&Connection| {
                it.address == without_scheme(balancer) && it.host.is_none() && !it.is_silent
            };
            for _ in self.open.values().filter(is_opening).count()..SEARCHES_MAX {
                self.dial(now, balancer);
            }
            return None;
        }

        self.dial_if_due(now, balancer);
        let found = &self.endpoint(balancer).missed_hosts;
        let found: Vec<String> =
            found.iter().filter(|_| is_exhausted).map(u64::to_string).collect();
        match &found[..] {
            [] => None,
            [host] => Some(format!(
                "{balancer} always leads to host {host}: a load balancer must spread the connections \
                 of one client over all hosts"
            )),
            _ => Some(format!("{balancer} leads only to the hosts {}", found.join(", "))),
        }
    }

    fn dial_if_due(&mut self, now: Time, address: &str) {
        if self.endpoint(address).dialled_at.is_none_or(|at| now.since(at) >= REDIAL_US) {
            self.dial(now, address);
        }
    }

    fn dial(&mut self, now: Time, address: &str) -> ConnectionId {
        self.last_id += 1;
        let id = ConnectionId(self.last_id);
        self.endpoint(address).dialled_at = Some(now);
        let connection = Connection {
            address: without_scheme(address).to_owned(),
            dialled_at: now,
            host: None,
            awaited_since: Some(now),
            is_silent: false,
            is_used: false,
        };
        self.open.insert(id, connection);
        self.orders.push_back(SocketOrder::Dial(id, address.to_owned()));
        id
    }

    fn use_for_stream(&mut self, now: Time, id: ConnectionId) -> ConnectionId {
        let connection = self.open.get_mut(&id).expect("the connection is open");
        connection.is_used = true;
        connection.awaited_since.get_or_insert(now);
        id
    }

    /// The best connection to `host`, and whether it is silent.
    fn find_host(&self, host: u64) -> Option<(ConnectionId, bool)> {
        let to_host = self.open.iter().filter(|(_, it)| it.host == Some(host));
        to_host.map(|(id, it)| (*id, it.is_silent)).min_by_key(|(_, is_silent)| *is_silent)
    }

    fn endpoint(&mut self, address: &str) -> &mut Endpoint {
        self.endpoints.entry(without_scheme(address).to_owned()).or_default()
    }
}

// The events of the connections.
impl Connections {
    /// Notices silence. A silent host may only be slow, so its connection stays until a new one works.
    fn review(&mut self, now: Time) {
        let mut expired = Vec::new();
        for (&id, connection) in &mut self.open {
            let is_late = connection.awaited_since.is_some_and(|at| now.since(at) >= SILENCE_US);
            if is_late && !std::mem::replace(&mut connection.is_silent, true) {
                let endpoint = self.endpoints.get_mut(&connection.address);
                endpoint.expect("it was dialled").condition = Condition::Silent;
            }
            if connection.host.is_none() && now.since(connection.dialled_at) >= GREETING_US {
                expired.push(id);
            }
        }
        for id in expired {
            self.close(id);
        }
    }

    /// Bytes have arrived.
    pub(super) fn heard(&mut self, id: ConnectionId) {
        let Some(connection) = self.open.get_mut(&id) else { return };
        connection.awaited_since = None;
        connection.is_silent = false;
        let endpoint = self.endpoints.get_mut(&connection.address);
        endpoint.expect("it was dialled").condition = Condition::Works;
    }

    /// A host of the client's cluster has greeted it with its ID.
    pub(super) fn greeted(&mut self, id: ConnectionId, host: u64) {
        let Some(connection) = self.open.get_mut(&id).filter(|it| it.host.is_none()) else {
            return;
        };
        connection.host = Some(host);
        let is_used = connection.is_used;
        let address = connection.address.clone();

        let twins = self.open.iter().filter(|(other, it)| **other != id && it.host == Some(host));
        let twins: Vec<_> = twins.map(|(other, it)| (*other, it.is_silent)).collect();
        let is_spare = twins.iter().any(|(_, is_silent)| !is_silent);
        for (twin, _) in twins.into_iter().filter(|(_, is_silent)| *is_silent) {
            self.close(twin);
        }

        let endpoint = self.endpoint(&address);
        endpoint.host = Some(host);
        if is_spare {
            endpoint.misses += 1;
            endpoint.missed_hosts.insert(host);
        } else {
            endpoint.restart_search();
        }
        if is_spare && !is_used {
            self.close(id);
        }
    }

    /// The connection could not be opened, or has ended.
    pub(super) fn ended(&mut self, now: Time, id: ConnectionId) {
        self.review(now);
        let Some(connection) = self.open.remove(&id) else { return };
        let endpoint = self.endpoint(&connection.address);
        if connection.host.is_some() {
            self.restart_searches();
        } else if endpoint.condition == Condition::Works {
            endpoint.condition = Condition::Fails;
        }
    }

    /// A host may have appeared behind a load balancer.
    pub(super) fn restart_searches(&mut self) {
        self.endpoints.values_mut().for_each(Endpoint::restart_search);
    }

    /// Forgets the addresses that are neither `known` nor in use.
    pub(super) fn retain_endpoints(&mut self, known: &BTreeSet<&str>) {
        let is_in_use = |address: &str| self.open.values().any(|it| it.address == address);
        self.endpoints.retain(|address, _| known.contains(address.as_str()) || is_in_use(address));
    }

    fn close(&mut self, id: ConnectionId) {
        self.open.remove(&id);
        self.orders.push_back(SocketOrder::Close(id));
    }
}

impl Endpoint {
    fn restart_search(&mut self) {
        self.misses = 0;
        self.missed_hosts.clear();
    }
}
