//! Upgrading a cluster of a typed application from an earlier release of the library.
//!
//! `crates/driftless/examples/typed_tickets.rs` is built with both libraries. Its members are killed
//! and replaced one at a time, while clients of both builds take tickets. Each member returns so late
//! that it needs a snapshot. Every ticket must be issued and must expire exactly once. A member exits
//! if it reports diverged members, and that fails the upgrade.

use crate::Failure;
use driftless_harness::{Cluster, Process, eventually};
use std::path::Path;
use std::process::Command;

const MEMBERS: [usize; 3] = [1, 2, 3];
/// The number of tickets that each client takes in each stage. A stage has several snapshots then.
const TICKETS: usize = 25;

/// Upgrades from the program `old` to `new`.
pub(crate) fn run(old: &Path, new: &Path) -> Result<(), Failure> {
    let mut cluster = Upgrade { members: Cluster::of(3), clients: vec![] };
    for member in MEMBERS {
        cluster.start(member, old);
    }
    let last = cluster.wait_for(1, "leader")? as usize;
    let [first, second] = [0, 1].map(|step| (last + step) % MEMBERS.len() + 1);
    // Each member has a client of each build, because a client begins with its first address.
    for member in MEMBERS {
        cluster.start_client(member, old);
        cluster.start_client(member, new);
    }
    cluster.work();

    // A new member gets its snapshot from an old one.
    cluster.replace(first, new)?;
    // The release opens a directory that the new version has written.
    cluster.replace(first, old)?;
    cluster.replace(first, new)?;
    cluster.replace(second, new)?;
    // A new member leads, and an old one gets its snapshot from a new one.
    cluster.replace(last, old)?;
    cluster.replace(last, new)?;
    for member in MEMBERS {
        cluster.wait_for(member, "is_agreed")?;
    }
    // Digests of different versions are not compared, so only now every member can be confirmed. A
    // restart clears an earlier confirmation.
    for member in MEMBERS {
        cluster.kill(member)?;
        cluster.start(member, new);
        cluster.wait_for(member, "is_confirmed")?;
    }
    cluster.work();
    let tickets = cluster.end_clients()?;
    cluster.check_tickets(tickets)
}

struct Upgrade {
    members: Cluster,
    /// Each client prints its tickets.
    clients: Vec<Process>,
}

impl Upgrade {
    fn start(&mut self, member: usize, program: &Path) {
        let mut command = Command::new(program);
        let address = &self.members.member(member).client_address;
        command.args(["member", &member.to_string(), &self.members.peers(), address]);
        command.arg(self.members.data_dir(member));
        self.members.start_interactive(member, command);
    }

    fn start_client(&mut self, member: usize, program: &Path) {
        let mut addresses = MEMBERS.map(|id| &*self.members.member(id).client_address);
        addresses.rotate_left(member - 1);
        let arguments = ["client", &self.clients.len().to_string(), &addresses.join(",")];
        self.clients.push(Process::spawn_interactive(Command::new(program).args(arguments)));
    }

    /// Fails if the member has ended by itself.
    fn kill(&mut self, member: usize) -> Result<(), Failure> {
        self.status(member, "issued")?;
        self.members.kill(member);
        Ok(())
    }

    /// Restarts a member with `program`. It receives a snapshot, and later saves its own.
    fn replace(&mut self, member: usize, program: &Path) -> Result<(), Failure> {
        self.kill(member)?;
        self.work();
        self.start(member, program);
        self.wait_for(member, "snapshots_received")?;
        self.wait_for(member, "snapshots_saved")?;
        self.work();
        Ok(())
    }

    /// Waits until every client has taken more tickets.
    fn work(&mut self) {
        self.clients.iter_mut().for_each(Process::read_available);
        for client in &mut self.clients {
            for _ in 0..TICKETS {
                client.expect("");
            }
        }
    }

    /// Ends the clients, and returns their tickets.
    fn end_clients(&mut self) -> Result<Vec<u64>, Failure> {
        let mut tickets = vec![];
        for (number, mut client) in (1..).zip(self.clients.drain(..)) {
            if !client.ended().success() {
                return Err(format!("client {number} has failed").into());
            }
            for line in &client.output {
                tickets.push(line.parse()?);
            }
        }
        Ok(tickets)
    }

    /// The tickets must be 1, 2, 3 and so on, and every member must count as many.
    fn check_tickets(&mut self, mut tickets: Vec<u64>) -> Result<(), Failure> {
        tickets.sort_unstable();
        if let Some((due, got)) = (1..).zip(&tickets).find(|(due, got)| due != *got) {
            return Err(format!("ticket {due} was lost or repeated: a client has {got}").into());
        }
        let tickets = tickets.len() as u64;
        for member in MEMBERS {
            self.wait_until(member, "valid", |valid| valid == 0)?;
            for name in ["issued", "held", "expired"] {
                let count = self.status(member, name)?;
                if count != tickets {
                    return Err(
                        format!("member {member} has {name} {count} of {tickets} tickets").into()
                    );
                }
            }
        }
        println!(
            "{tickets} tickets were issued and expired once, and the members' states are equal"
        );
        Ok(())
    }

    /// Waits until a value in the status of a member is not 0.
    fn wait_for(&mut self, member: usize, name: &str) -> Result<u64, Failure> {
        self.wait_until(member, name, |value| value > 0)
    }

    fn wait_until(
        &mut self,
        member: usize,
        name: &str,
        is_met: fn(u64) -> bool,
    ) -> Result<u64, Failure> {
        eventually(&format!("member {member} has the expected `{name}`"), || {
            self.status(member, name).map(|value| is_met(value).then_some(value)).transpose()
        })
    }

    fn status(&mut self, member: usize, name: &str) -> Result<u64, Failure> {
        let line = self.members.process(member).ask("");
        let mut pairs = line.split_whitespace().filter_map(|pair| pair.split_once('='));
        let (_, value) = pairs.find(|pair| pair.0 == name).ok_or("the status is incomplete")?;
        Ok(value.parse()?)
    }
}
