//! The machines of one run, and the steps that an operator or a client takes with them.

use super::network::{Address, KEEPALIVE_US, Network};
use crate::cluster::single::GROUP;
use crate::cluster::start::CLUSTER_ID;
use crate::progress::deadline::MAJORITY_TIMEOUTS;
use crate::property::{Breach, Check, Failure, ensure};
use crate::random::Random;
use crate::stall::Stall;
use crate::standalone::{Launch, StandaloneHost, StandaloneMember, copy_of, failed};
use driftless_host::{Command, HostEvent, METADATA_GROUP, MemberEvent};
use driftless_node::log::memory::MemoryDisk;
use driftless_node::log::{Identity, Log, Opened, Options};
use driftless_node::raft::{GroupId, Membership, Moment, NodeId, Time};
use driftless_node::{
    ClientRequest, NodeOptions, RequestToken, StartMode, StopReason, cluster_after_recovery,
    recovery,
};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const SECOND: u64 = 1_000_000;
const POLL_US: u64 = 100_000;
/// The deadline of a healthy majority, whose election timeout is one second.
const WAIT_US: u64 = MAJORITY_TIMEOUTS * SECOND;

/// The addresses of members, as the options of a process list them.
pub(super) type List = BTreeMap<NodeId, Address>;

pub(super) struct Site {
    pub(super) random: Random,
    pub(super) has_hosts: bool,
    /// The cluster ID that a disk gets when it is formatted.
    pub(super) cluster_id: u64,
    pub(super) machines: BTreeMap<Address, Machine>,
    /// The processes that must never stop by themselves.
    pub(super) originals: BTreeSet<Address>,
    /// The hosts of the only hosted group.
    pub(super) hosts_of_group: BTreeSet<NodeId>,
    network: Network,
    /// When the links of the last machine that has lost power are closed at the latest.
    links_end_at: Time,
}

pub(super) struct Machine {
    pub(super) id: NodeId,
    pub(super) list: List,
    /// Whether only members can add members, as in the server.
    pub(super) is_closed: bool,
    /// Whether the operator has run `driftless data keep-cluster`.
    pub(super) is_kept: bool,
    disk: MemoryDisk,
    adds_itself: bool,
}

impl Site {
    pub(super) fn new(mut random: Random, has_hosts: bool) -> Self {
        let network = Network::new(random.split());
        Self {
            random,
            has_hosts,
            cluster_id: CLUSTER_ID,
            machines: BTreeMap::new(),
            originals: BTreeSet::new(),
            hosts_of_group: BTreeSet::new(),
            network,
            links_end_at: Time(0),
        }
    }

    /// Starts a member with an empty disk, at the address that `list` has for it.
    pub(super) fn start_empty(&mut self, id: NodeId, list: &List, mode: StartMode) -> Check {
        self.format(id, list, mode)?;
        self.start(list[&id])
    }

    pub(super) fn format(&mut self, id: NodeId, list: &List, mode: StartMode) -> Check {
        // The start opens the log again, and counts the first boot.
        let identity = Identity {
            boots: 0,
            replacement: mode == StartMode::ReplaceDisk,
            ..Identity::new(self.cluster_id, id, self.random.draw())
        };
        let initial = list.keys().copied().filter(|_| mode == StartMode::Bootstrap);
        let groups = [(self.main_group(), Membership::of(initial))];
        let disk = MemoryDisk::new();
        Log::create(disk.clone(), &identity, &groups, self.log_options()).map_err(failed)?;

        let adds_itself = mode == StartMode::Join;
        self.machines.insert(
            list[&id],
            Machine { id, list: list.clone(), is_closed: false, is_kept: false, disk, adds_itself },
        );
        Ok(())
    }

    /// Copies a machine with its options, as a snapshot of its volume does.
    pub(super) fn copy(&mut self, from: Address, to: Address) {
        let original = &self.machines[&from];
        let disk = copy_of(&original.disk, self.random.draw());
        self.machines.insert(to, Machine { list: original.list.clone(), disk, ..*original });
    }

    pub(super) fn machine(&mut self, at: Address) -> &mut Machine {
        self.machines.get_mut(&at).expect("the machine exists")
    }

    /// Does what `driftless recover` does.
    pub(super) fn recover(&mut self, at: Address) -> Check {
        let disk = self.machines[&at].disk.clone();
        let Opened { mut log, identity, groups } =
            Log::open(disk, None, self.log_options()).map_err(failed)?;
        let (record, _) = recovery(&identity, &groups[0]).map_err(failed)?;
        log.write_cluster(cluster_after_recovery(&identity)).map_err(failed)?;
        log.append(&[record]).map(drop).map_err(failed)
    }

    /// Starts the process of a machine, unless it runs.
    pub(super) fn start(&mut self, at: Address) -> Check {
        if self.network.processes.contains_key(&at) {
            return Ok(());
        }
        let log_options = self.log_options();
        let machine = &self.machines[&at];
        let mut options = NodeOptions::new(machine.id);
        options.addresses =
            machine.list.iter().map(|(id, address)| (*id, address.to_string())).collect();
        options.readmit_lost_disks = true;
        options.allows_joins = true;
        options.is_cluster_closed = machine.is_closed;
        options.replaces_earlier_cluster = machine.is_kept;
        let launch = Launch {
            disk: machine.disk.clone(),
            log_options,
            options,
            adds_itself: machine.adds_itself,
            sync_us: 100 << self.random.below(11),
            moment: Moment { now: self.network.now, random: self.random.draw() },
        };

        if self.has_hosts {
            self.network.add(at, Box::new(StandaloneHost::start(launch)?));
        } else {
            self.network.add(at, Box::new(StandaloneMember::start(launch)?));
        }
        Ok(())
    }

    /// Kills a process, or cuts the power of its machine.
    pub(super) fn end(&mut self, at: Address) {
        let loses_power = self.random.chance(1, 2);
        self.network.remove(at, loses_power);
        if loses_power {
            self.links_end_at = self.network.now.after(KEEPALIVE_US);
            self.copy(at, at);
        }
    }

    /// Waits until no member has a link that only looks alive, because the other machine has lost power.
    pub(super) fn outlast_power_cuts(&mut self) -> Check {
        self.run_for(self.links_end_at.0.saturating_sub(self.network.now.0))
    }

    /// Lets a time between a millisecond and two seconds pass.
    pub(super) fn pause(&mut self) -> Check {
        let longest_us = 1_000 << self.random.below(12);
        let pause_us = self.random.between(1_000, longest_us);
        self.run_for(pause_us)
    }

    pub(super) fn run_for(&mut self, duration_us: u64) -> Check {
        self.network.run_for(duration_us);
        for (at, reason) in &self.network.stopped {
            ensure!(!self.originals.contains(at), Starts, "the original at {at} stops: {reason}");
        }
        Ok(())
    }

    /// Sends a command to the main group, and returns its token. On hosts, it creates the hosted group.
    pub(super) fn write(&mut self, at: Address) -> u64 {
        self.write_to(at, self.main_group())
    }

    pub(super) fn is_acknowledged(&self, token: u64) -> bool {
        self.network.acknowledged.contains(&token)
    }

    /// Waits until these members are connected voters, and each has acknowledged a command of each of its groups.
    pub(super) fn expect_service(&mut self, members: &[Address]) -> Check {
        let ids: Vec<NodeId> = members.iter().map(|at| self.machines[at].id).collect();
        for (&at, &id) in members.iter().zip(&ids) {
            self.wait_until(&format!("the member at {at} is a connected voter"), |site| {
                site.network.processes.get(&at).map(|process| process.node()).is_some_and(|node| {
                    let reaches_all =
                        ids.iter().all(|peer| *peer == id || node.reached().contains_key(peer));
                    reaches_all && node.raft().membership().is_voter(id)
                })
            })?;
        }
        for &at in members {
            self.expect_write(at, self.main_group())?;
            if self.has_hosts && self.hosts_of_group.contains(&self.machines[&at].id) {
                self.expect_write(at, GROUP)?;
            }
        }
        Ok(())
    }

    /// Waits until a process has stopped by itself, for a reason that `is_right` accepts.
    pub(super) fn expect_stop(&mut self, at: Address, is_right: fn(&StopReason) -> bool) -> Check {
        self.wait_until(&format!("the process at {at} stops"), |site| {
            site.network.stopped.contains_key(&at)
        })?;
        let reason = &self.network.stopped[&at];
        ensure!(is_right(reason), Starts, "the process at {at} stops for a wrong reason: {reason}");
        Ok(())
    }

    fn expect_write(&mut self, at: Address, group: GroupId) -> Check {
        let mut tokens = Vec::new();
        self.wait_until(&format!("the member of group {} at {at} serves", group.0), |site| {
            let has_served = tokens.iter().any(|token| site.is_acknowledged(*token));
            if !has_served {
                tokens.push(site.write_to(at, group));
            }
            has_served
        })
    }

    fn wait_until(&mut self, what: &str, mut holds: impl FnMut(&mut Self) -> bool) -> Check {
        let deadline = self.network.now.after(WAIT_US);
        while !holds(self) {
            Stall::Procedure.unless(self.network.now < deadline, || {
                format!("it waits in vain until {what}; stopped: {:?}", self.network.stopped)
            })?;
            self.run_for(POLL_US)?;
        }
        Ok(())
    }

    fn write_to(&mut self, at: Address, group: GroupId) -> u64 {
        let token = self.network.next_number();
        let request = ClientRequest::Propose {
            token: RequestToken(token),
            command: Command::Create(GROUP, self.hosts_of_group.clone()).encode(),
            deadline: self.network.now.after(WAIT_US),
        };
        if let Some(process) = self.network.processes.get_mut(&at) {
            process.receive(HostEvent::Member(group, MemberEvent::Request(request)));
        }
        token
    }

    fn main_group(&self) -> GroupId {
        if self.has_hosts { METADATA_GROUP } else { GROUP }
    }

    fn log_options(&mut self) -> Options {
        Options { drawn: self.random.draw(), ..Options::small(256 << 10) }
    }

    pub(super) fn explain(&self, Breach { property, stall, detail: why }: Breach) -> Failure {
        Failure {
            property,
            stall,
            at_us: self.network.now.0,
            detail: format!("{why}\n{}", self.network.last_events()),
        }
    }
}
