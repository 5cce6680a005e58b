//! The stages after the faults. Each of them waits for a condition, which must hold in time.

use super::machine::KEYS;
use super::process::Running;
use super::{Event, World};
use crate::linearizable::{Verdict, check};
use crate::property::{Check, ensure};
use crate::register::Registers;
use driftless_host::internal::{DIRECTORY, GroupRecord, host_of};
use driftless_node::raft::{GroupId, NodeId, Role};
use driftless_node::{Node, internal::Memory};
use std::collections::{BTreeMap, BTreeSet};

/// No member may work for this many election timeouts, which is longer than any pause before a retry.
const QUIET_TIMEOUTS: u64 = 20;
/// The host that is cut off at the end.
const ISOLATED: NodeId = NodeId(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Faults,
    /// All hosts serve, all moves end, and the members of each group have the same state.
    Converging,
    /// Each member serves reads of all keys. The number of failed requests before them.
    Reading(u64),
    /// Groups were created at this time. All of their members must know a leader soon.
    Creating(u64),
    /// No member works, the log is small, and no memory is used for entries.
    Resting,
    /// One host has been cut off at this time. The groups that can must elect leaders.
    FailingOver(u64),
    /// No member works, although a host is cut off.
    RestingWithoutHost,
    /// The host has returned, and leads groups again.
    Returning,
    Ended,
}

impl World<'_> {
    pub(super) fn check(&mut self) -> Check {
        self.after(self.plan.election_timeout_us / 2, Event::Check);
        let (timeout_us, now) = (self.plan.election_timeout_us, self.now);
        let next = match self.stage {
            Stage::Faults => {
                self.oracle.journal.lock().expect("no panic").failing = None;
                self.network.set_bandwidth(0);
                for host in self.hosts.values_mut().filter(|_| self.plan.lease_drift_ppm.is_none())
                {
                    host.clock.set_rate(now, 1_000_000);
                }
                Ok(Stage::Converging)
            }
            Stage::Converging => self.converged().map(|()| self.read_all()),
            Stage::Reading(_) if !self.clients.pending.is_empty() => Err("reads wait".into()),
            // A fault that ends late may still have hit them.
            Stage::Reading(failed) if failed < self.clients.failed => Ok(Stage::Converging),
            Stage::Reading(_) => {
                (0..2).for_each(|_| self.create_group());
                Ok(Stage::Creating(now))
            }
            Stage::Creating(since) => {
                let started = self.have_started();
                // With a low limit, a new group can wait behind others.
                let is_late = now - since > 7 * timeout_us && self.waking_max() > 8;
                ensure!(started.is_ok() || !is_late, Liveness, "after a creation: {started:?}");
                started.map(|()| Stage::Resting)
            }
            Stage::Resting => {
                self.rests().and_then(|()| self.converged()).and_then(|()| self.is_lean()).map(
                    |()| {
                        if self.hosts.len() < 3 {
                            return Stage::Ended;
                        }
                        self.cut(u64::MAX / 4, |from, to| from == ISOLATED || to == ISOLATED);
                        Stage::FailingOver(now)
                    },
                )
            }
            Stage::FailingOver(since) => {
                let elected = self.has_failed_over();
                let waves = self.groups().len() as u64 / self.waking_max() as u64;
                let is_late = now - since > (8 + waves) * timeout_us;
                ensure!(
                    elected.is_ok() || !is_late,
                    Liveness,
                    "after a host was cut off: {elected:?}"
                );
                elected.map(|()| Stage::RestingWithoutHost)
            }
            Stage::RestingWithoutHost => self.rests().map(|()| {
                self.network.reconnect_all();
                self.after(0, Event::Repair(super::Repair::Reconnect(Vec::new())));
                self.clients.last_work.0 = now;
                Stage::Returning
            }),
            Stage::Returning => self
                .rests()
                .and_then(|()| self.converged())
                .and_then(|()| self.has_spread())
                .map(|()| Stage::Ended),
            Stage::Ended => Ok(Stage::Ended),
        };
        let (stage, is_late) = (self.stage, now > self.plan.active_us + self.plan.settle_us);
        ensure!(!is_late, Liveness, "{stage:?} does not end: {next:?}");
        if let Ok(next) = next {
            self.log(|| format!("STAGE {next:?}"));
            self.stage = next;
        }
        if self.stage == Stage::Ended {
            let verdict = check(&Registers::new(0), &self.clients.history);
            matches!(verdict, Verdict::Linearizable)
                .then(|| self.count("a history was linearizable"));
            if let Verdict::Violation(violation) = verdict {
                ensure!(false, Linearizable, "{violation}");
            }
        }
        Ok(())
    }

    fn processes(&self) -> impl Iterator<Item = &Running> {
        self.hosts.values().filter_map(|host| host.running.as_ref())
    }

    fn groups(&self) -> BTreeMap<GroupId, GroupRecord> {
        let directory = self.processes().next().map(|it| it.core.directory());
        let groups = directory
            .map(|it| it.read(|state| state.groups().map(|(id, it)| (id, it.clone())).collect()));
        groups.unwrap_or_default()
    }

    fn nodes(&self, group: GroupId) -> impl Iterator<Item = &Node> {
        self.processes().filter_map(move |it| it.core.node(group))
    }

    fn leader(&self, group: GroupId) -> Option<&Node> {
        self.nodes(group)
            .filter(|it| it.raft().role() == Role::Leader)
            .max_by_key(|it| it.raft().term())
    }

    fn converged(&self) -> Result<(), String> {
        let serving = self.processes().filter(|it| it.is_serving && it.paused.is_none()).count();
        let directory = self.leader(DIRECTORY).filter(|_| serving == self.hosts.len());
        let voters = directory.map_or(0, |it| it.raft().membership().voters.len());
        require(voters == self.hosts.len(), || {
            format!("{serving} hosts serve, and {voters} vote")
        })?;
        require(self.clients.pending.is_empty(), || "requests wait".into())?;
        let groups = self.groups();
        let lost = self.clients.live.iter().find(|group| !groups.contains_key(group));
        require(lost.is_none(), || format!("{lost:?} is not in the directory"))?;
        for running in self.processes() {
            let host = running.process.member;
            let placed = groups.iter().filter(|(_, it)| it.on(host).is_some()).map(|(id, _)| id);
            require(placed.clone().eq(running.states.keys()), || {
                format!(
                    "host {host} runs {:?} instead of {:?}",
                    running.states.keys(),
                    placed.collect::<Vec<_>>()
                )
            })?;
        }
        groups.iter().try_for_each(|(group, record)| {
            self.group_converged(*group, record).map_err(|why| {
                let members: Vec<_> =
                    self.nodes(*group).map(|it| (it.status(), it.raft().membership())).collect();
                format!("group {group}: {why}; {record:?}; {members:?}")
            })
        })
    }

    fn group_converged(&self, group: GroupId, record: &GroupRecord) -> Result<(), String> {
        require(record.moving.is_none(), || "it still moves".into())?;
        let leader = self.leader(group).ok_or("it has no leader")?.raft();
        let membership = leader.membership();
        require(membership.returning.is_empty(), || "a member is not promoted again".into())?;
        let mut states = BTreeSet::new();
        for id in membership.iter() {
            // An application has added a second member on one host, which never starts.
            if record
                .on(host_of(id))
                .is_some_and(|it| it.member != id && membership.contains(it.member))
            {
                continue;
            }
            let running = self.hosts[&host_of(id)].running.as_ref().ok_or("a host is down")?;
            let node = running
                .core
                .node(group)
                .filter(|it| it.raft().id() == id)
                .ok_or("a member does not run")?;
            require(node.applied_position() == leader.last(), || format!("member {id} is behind"))?;
            states.insert(*running.states[&group].lock().expect("no panic"));
        }
        require(states.len() == 1, || "the states differ".into())?;
        let hosts: BTreeSet<NodeId> = membership.voters.iter().copied().map(host_of).collect();
        let moved_to = self.clients.expected_hosts.get(&group).cloned().flatten();
        let is_unmoved = record.initial_members.iter().eq(&hosts);
        require(is_unmoved || moved_to.as_ref().is_none_or(|it| *it == hosts), || {
            format!("it is not on {moved_to:?}")
        })
    }

    fn read_all(&mut self) -> Stage {
        for group in self.groups().into_keys() {
            let membership =
                self.leader(group).map(|it| it.raft().membership().clone()).unwrap_or_default();
            let ids: Vec<NodeId> = self.nodes(group).map(|it| it.raft().id()).collect();
            for id in ids.into_iter().filter(|id| membership.contains(*id)) {
                (0..KEYS).for_each(|key| self.read(host_of(id), group, key));
            }
        }
        Stage::Reading(self.clients.failed)
    }

    fn have_started(&self) -> Result<(), String> {
        require(self.clients.pending.is_empty(), || "the creations wait".into())?;
        self.groups().into_iter().rev().take(2).try_for_each(|(group, record)| {
            let connected = |it: &&Node| it.reached().len() + 1 >= record.placed.len();
            let ready =
                self.nodes(group).filter(connected).filter(|it| it.raft().leader().is_some());
            require(ready.count() == record.placed.len(), || {
                format!("group {group} has not started")
            })
        })
    }

    fn rests(&self) -> Result<(), String> {
        let (at, host, group) = self.clients.last_work;
        let is_quiet = self.now - at > QUIET_TIMEOUTS * self.plan.election_timeout_us;
        require(is_quiet, || {
            let members: Vec<_> =
                self.nodes(group).map(|it| (it.status(), it.raft().membership())).collect();
            format!("group {group} still works on host {host}: {members:?}")
        })
    }

    fn is_lean(&self) -> Result<(), String> {
        self.processes().try_for_each(|Running { process, core, log, states, .. }| {
            let (host, members) = (process.member, states.len() as u64 + 1);
            require(core.memory() == Memory::default(), || {
                format!("host {host} uses {:?}", core.memory())
            })?;
            let bytes_max = 5 * self.plan.segment_bytes + (32 << 10) + members * (12 << 10);
            require(log.used_bytes() <= bytes_max, || {
                format!("the log of host {host} has {} bytes", log.used_bytes())
            })?;
            let names = self.hosts[&host].disk.memory.names();
            let slots =
                names.iter().filter_map(|name| Some(&name.strip_prefix("snapshots/")?[..16]));
            let slots = slots.filter_map(|digits| u64::from_str_radix(digits, 16).ok());
            let mut orphans =
                slots.filter(|slot| core.group_in(driftless_host::internal::Slot(*slot)).is_none());
            require(orphans.next().is_none(), || {
                format!("host {host} keeps snapshots of an erased member")
            })
        })
    }

    fn has_failed_over(&self) -> Result<(), String> {
        self.groups().into_keys().try_for_each(|group| {
            let mut others =
                self.nodes(group).map(Node::raft).filter(|it| host_of(it.id()) != ISOLATED);
            let runs =
                |id| host_of(id) != ISOLATED && self.nodes(group).any(|it| it.raft().id() == id);
            let has_quorum = self.nodes(group).any(|it| it.raft().membership().is_quorum(runs));
            require(!has_quorum || others.any(|it| it.role() == Role::Leader), || {
                format!("group {group} has no leader")
            })
        })
    }

    /// The host that has returned leads a third of its share at least, if there are enough groups to tell.
    fn has_spread(&mut self) -> Result<(), String> {
        let leaders: Vec<_> = self
            .groups()
            .into_keys()
            .filter_map(|group| self.leader(group))
            .map(Node::raft)
            .collect();
        let votes = |it: &&&driftless_node::raft::Raft| {
            it.membership().voters.iter().any(|id| host_of(*id) == ISOLATED)
        };
        let shared = || leaders.iter().filter(votes).filter(|it| it.membership().voters.len() == 3);
        let (groups, led) =
            (shared().count(), shared().filter(|it| host_of(it.id()) == ISOLATED).count());
        (groups >= 40).then(|| self.count("the leaders spread again"));
        require(groups < 40 || 9 * led >= groups, || {
            format!("host {ISOLATED} leads {led} of {groups} groups")
        })
    }

    pub(super) fn waking_max(&self) -> usize {
        [2, 8, 1024][self.plan.seed as usize / 3 % 3]
    }
}

fn require(condition: bool, why: impl FnOnce() -> String) -> Result<(), String> {
    if condition { Ok(()) } else { Err(why()) }
}
