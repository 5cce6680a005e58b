//! The hosts that a `HostClient` knows, and the order in which the caller of a group tries them.

use super::connections::{Balancers, ConnectionId, Connections, SocketOrder};
use super::multiplexer::{ControlFrame, InvalidFrame, Multiplexer, Roster};
use crate::entry::failed;
use crate::remote::caller::Caller;
use crate::remote::home::Home;
use crate::remote::route::{split_host, without_scheme};
use driftless_node::raft::{GroupId, Time};
use std::collections::BTreeMap;

/// In the addresses of a group's caller, this stands for a random host. Error messages show it.
const ANOTHER_HOST: &str = "another host";

/// The state that the callers of all groups of a `HostClient` share.
///
/// When a caller wants a [connection](Caller::connection), the driver lets this type [choose](Self::choose) one,
/// executes the [orders](Self::next_order), and [opens](Multiplexer::open) a stream on that connection at once.
pub struct KnownHosts {
    cluster: u64,
    home: Home,
    /// The addresses from the application. They never change.
    given: Vec<String>,
    /// The IDs and addresses of the hosts that a host has named last.
    learnt: Vec<(u64, String)>,
    connections: Connections,
}

impl KnownHosts {
    /// The state of a client of the cluster with this ID, which has hosts at some of these addresses.
    pub fn new(cluster: u64, given: Vec<String>) -> Self {
        Self {
            cluster,
            home: Home::default(),
            given,
            learnt: Vec::new(),
            connections: Connections::default(),
        }
    }

    /// The addresses from the application.
    pub fn given(&self) -> &[String] {
        &self.given
    }

    /// The caller with which a new client checks that a host answers. Its stream names the metadata group.
    pub fn first_caller(&self) -> Caller {
        Caller::new(self.cluster, self.given.clone()).of_group()
    }

    /// A new caller for `group`. Any host either serves it, or redirects it to the hosts of the group.
    pub fn caller(&self, group: GroupId) -> Caller {
        assert!(!self.given.is_empty(), "a client without addresses cannot have connected");
        let mut addresses = self.given.clone();
        // The groups begin at different hosts, which spreads the work of redirecting them.
        addresses.rotate_left(group.0 as usize % self.given.len());
        // All of the given hosts may be replaced while the client runs.
        addresses.push(ANOTHER_HOST.to_owned());
        Caller::new(self.cluster, addresses).of_group()
    }

    /// The connection for the stream of a caller that asks for `address`, or else the reason why there is none now.
    /// `random` is any random number.
    pub fn choose(
        &mut self,
        now: Time,
        address: &str,
        random: u64,
    ) -> Result<ConnectionId, String> {
        if address != ANOTHER_HOST {
            let (address, host) = split_host(address);
            return self.reach(now, host, address);
        }
        if let Some((host, address)) =
            self.learnt.iter().find(|(_, it)| self.home.must_try(it)).cloned()
        {
            return self.reach(now, Some(host), &address);
        }

        let (host, address) = match random.checked_rem(self.learnt.len() as u64) {
            Some(index) => {
                let (host, address) = &self.learnt[index as usize];
                (Some(*host), address.clone())
            }
            None => (None, self.given[(random % self.given.len() as u64) as usize].clone()),
        };
        self.reach(now, host, &address)
            .or_else(|why| self.connections.choose_any(now, random).ok_or(why))
    }

    /// Connects to some host unless one answers, so that an idle client learns of new hosts before the old ones are gone.
    pub fn stay_connected(&mut self, now: Time, random: u64) {
        if self.connections.is_connected(now) {
            return;
        }
        // All learnt hosts may have been replaced behind a given address.
        let address = match (random >> 32) as usize % (self.given.len() + self.learnt.len()) {
            index if index < self.given.len() => self.given[index].clone(),
            _ => ANOTHER_HOST.to_owned(),
        };
        let _ = self.choose(now, &address, random);
    }

    /// The next order for the driver. Any other call may have added some.
    pub fn next_order(&mut self) -> Option<SocketOrder> {
        self.connections.next_order()
    }

    /// A connection could not be opened, or has ended.
    pub fn ended(&mut self, now: Time, id: ConnectionId) {
        self.connections.ended(now, id);
    }

    /// Processes all frames that a connection to a host has [received](Multiplexer::receive).
    pub fn handle_frames(
        &mut self,
        now: Time,
        id: ConnectionId,
        connection: &mut Multiplexer,
    ) -> Result<(), InvalidFrame> {
        self.connections.heard(id);
        // After a refusal, the remaining frames are those of another cluster.
        while !connection.is_shut_down()
            && let Some(frame) = connection.next_control_frame()?
        {
            match frame {
                ControlFrame::Identity(identity) => {
                    let learnt = self.learnt.iter().map(|(_, address)| address);
                    if let Err(error) =
                        self.home.admit(now, identity, self.given.iter().chain(learnt))
                    {
                        connection.refuse_streams(&failed(&error));
                    }
                }
                ControlFrame::Roster(Roster { host, hosts }) => {
                    self.connections.greeted(id, host);
                    self.learn(hosts);
                }
                // The address belongs to a member of a single group. Each caller reports its refusal.
                ControlFrame::SingleGroup { body } => connection.refuse_streams(&body),
                // Only clients open streams.
                ControlFrame::Open { stream, .. } => connection.close(stream),
            }
        }
        Ok(())
    }

    fn reach(
        &mut self,
        now: Time,
        host: Option<u64>,
        address: &str,
    ) -> Result<ConnectionId, String> {
        self.home.note_attempt(now, address);
        let Some(host) = host else { return self.connections.choose_by_address(now, address) };
        let balancers = balancers(&self.given, &self.learnt);
        self.connections.choose_by_host(now, host, address, &balancers)
    }

    fn learn(&mut self, hosts: Vec<(u64, String)>) {
        // A host that is starting knows no addresses yet.
        if hosts.is_empty() || hosts == self.learnt {
            return;
        }
        self.learnt = hosts;
        self.connections.restart_searches();
        let known = self.given.iter().chain(self.learnt.iter().map(|(_, address)| address));
        self.connections.retain_endpoints(&known.map(|it| without_scheme(it)).collect());
    }
}

/// The addresses that several hosts advertise, and the given ones that no host advertises.
fn balancers<'a>(given: &'a [String], learnt: &'a [(u64, String)]) -> Balancers<'a> {
    let mut advertisers: BTreeMap<&str, (&str, usize)> = BTreeMap::new();
    advertisers.extend(given.iter().map(|address| (without_scheme(address), (&**address, 0))));
    for (_, address) in learnt {
        advertisers.entry(without_scheme(address)).or_insert((address, 0)).1 += 1;
    }
    let addresses = advertisers.into_values().filter(|(_, hosts)| *hosts != 1);
    Balancers {
        addresses: addresses.map(|(address, _)| address).collect(),
        hosts: learnt.len().max(1),
    }
}
