//! The hosts that a `HostClient` knows, and the order in which the caller of a group tries them.

use super::multiplexer::{ControlFrame, InvalidFrame, Multiplexer};
use crate::entry::failed;
use crate::remote::caller::Caller;
use crate::remote::home::Home;
use driftless_node::raft::{GroupId, Time};

/// In the addresses of a group's caller, this stands for a random host. Error messages show it.
const ANOTHER_HOST: &str = "another host";

/// The state that the callers of all groups of a `HostClient` share.
///
/// When a caller wants a [connection](Caller::connection), the driver [resolves](Self::resolve) its
/// address, and [opens](Multiplexer::open) a stream on the connection to that host. The driver connects
/// first if it has no such connection, or if that connection is shut down.
pub struct KnownHosts {
    cluster: u64,
    home: Home,
    /// The addresses from the application. They never change.
    given: Vec<String>,
    /// The addresses that a host has named last.
    learnt: Vec<String>,
}

impl KnownHosts {
    /// The state of a client of the cluster with this ID, which has hosts at some of these addresses.
    pub fn new(cluster: u64, given: Vec<String>) -> Self {
        Self { cluster, home: Home::default(), given, learnt: Vec::new() }
    }

    /// The addresses from the application.
    pub fn given(&self) -> &[String] {
        &self.given
    }

    /// The caller with which a new client checks that a host answers. Its stream names the directory.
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

    /// The address to connect to, when a caller asks for `address`. `random` is any random number.
    pub fn resolve(&mut self, now: Time, address: &str, random: u64) -> String {
        let resolved = if address != ANOTHER_HOST {
            address
        } else if let Some(untried) = self.learnt.iter().find(|it| self.home.must_try(it)) {
            untried
        } else if self.learnt.is_empty() {
            &self.given[0]
        } else {
            &self.learnt[(random % self.learnt.len() as u64) as usize]
        };
        self.home.note_attempt(now, resolved);
        resolved.to_owned()
    }

    /// The address of some host. `random` is any random number.
    pub fn any(&mut self, now: Time, random: u64) -> String {
        self.resolve(now, ANOTHER_HOST, random)
    }

    /// Processes all frames that a connection to a host has [received](Multiplexer::receive).
    pub fn handle_frames(
        &mut self,
        now: Time,
        connection: &mut Multiplexer,
    ) -> Result<(), InvalidFrame> {
        // After a refusal, the remaining frames are those of another cluster.
        while !connection.is_shut_down()
            && let Some(frame) = connection.next_control_frame()?
        {
            match frame {
                ControlFrame::Identity(identity) => {
                    let known = self.given.iter().chain(&self.learnt);
                    if let Err(error) = self.home.admit(now, identity, known) {
                        connection.refuse_streams(&failed(&error));
                    }
                }
                // A host that is starting knows no addresses yet.
                ControlFrame::Hosts { addresses } if addresses.is_empty() => {}
                ControlFrame::Hosts { addresses } => self.learnt = split_addresses(&addresses),
                // The address belongs to a member of a single group. Each caller reports its refusal.
                ControlFrame::SingleGroup { body } => connection.refuse_streams(&body),
                // Only clients open streams.
                ControlFrame::Open { stream, .. } => connection.close(stream),
            }
        }
        Ok(())
    }
}

fn split_addresses(list: &str) -> Vec<String> {
    let addresses = list.split(',').map(str::trim);
    addresses.filter(|address| !address.is_empty()).map(str::to_owned).collect()
}
