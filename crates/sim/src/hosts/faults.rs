//! The faults of a plan, with hosts in the place of members.

use super::process::SimHost;
use super::{Event, Stage, Step, World};
use crate::cluster::disk::SimDisk;
use crate::engine::network::{End, Process};
use crate::plan::{Fault, RequestedChange, Target};
use crate::property::Check;
use driftless_host::internal::DIRECTORY;
use driftless_node::StartMode;
use driftless_node::raft::{Change, NodeId, Role};

const HOSTS_MAX: usize = 6;

/// The end of a fault, or the next step of one.
pub(super) enum Repair {
    Start(NodeId),
    Restart(Process),
    Resume(Process),
    Reconnect(Vec<(NodeId, NodeId)>),
    FastNetwork,
    HealDisk(NodeId),
    ReplaceDisk(Process),
    /// Restores this copy, once all hosts know the later start.
    RestoreDisk(NodeId, SimDisk),
}

impl World<'_> {
    fn resolve(&self, target: Target) -> NodeId {
        let leads = |host: &SimHost| {
            let node =
                host.running.as_ref().and_then(|it| it.core.node(*self.clients.live.first()?));
            node.is_some_and(|node| node.raft().role() == Role::Leader)
        };
        let (Target::Leader(number) | Target::Member(number)) = target;
        let leader =
            self.hosts.iter().find(|(_, it)| matches!(target, Target::Leader(_)) && leads(it));
        leader.map_or(NodeId(number.clamp(1, self.hosts.len() as u64)), |(id, _)| *id)
    }

    pub(super) fn inject(&mut self, mut fault: Fault) {
        let id = fault.target_mut().map_or(NodeId(1), |target| self.resolve(*target));
        let (now, all) = (self.now, self.hosts.keys().copied().collect::<Vec<_>>());
        self.log(|| format!("FAULT on host {id}: {fault:?}"));
        match fault {
            Fault::Crash { for_us, .. } => self.restart(id, false, for_us),
            Fault::PowerCut { for_us, .. } | Fault::LoseOneBesideWitness { for_us, .. } => {
                self.restart(id, true, for_us);
            }
            Fault::PowerCutInWrite { operations, .. } => {
                self.host(id).disk.memory.power_cut_after(operations);
            }
            Fault::PowerCutOfAll { for_us } => {
                for id in all {
                    self.restart(id, true, for_us);
                }
            }
            Fault::Pause { for_us, .. } | Fault::Suspend { for_us, .. } => {
                if let Some(running) = &mut self.host(id).running {
                    running.paused.get_or_insert_default();
                    let process = running.process;
                    self.after(for_us, Event::Repair(Repair::Resume(process)));
                }
            }
            Fault::BreakLinks { one, other } => self.break_links(NodeId(one), NodeId(other)),
            Fault::Isolate { for_us, .. } => self.cut(for_us, |from, to| from == id || to == id),
            Fault::Partition { side, for_us } => {
                self.cut(for_us, |from, to| (side >> from.0 ^ side >> to.0) & 1 == 1);
            }
            Fault::OneWay { from, to, for_us } => {
                self.cut(for_us, |one, other| (one.0, other.0) == (from, to));
            }
            Fault::PairCut { one, other, for_us } => {
                self.cut(for_us, |from, to| [(one, other), (other, one)].contains(&(from.0, to.0)));
            }
            Fault::SlowNetwork { factor, for_us } => {
                self.network.slowness = factor;
                self.after(for_us, Event::Repair(Repair::FastNetwork));
            }
            Fault::Bandwidth { us_per_kib } => self.network.set_bandwidth(us_per_kib),
            Fault::ClockLeap { by_us, .. } => self.host(id).clock.leap(now, by_us),
            Fault::ClockRate { rate_ppm, .. } => self.host(id).clock.set_rate(now, rate_ppm),
            Fault::StallDisk { for_us, .. } => self.host(id).disk_stalled_until = now + for_us,
            Fault::SlowDisk { factor, for_us, .. } => {
                self.host(id).disk_slowness = factor;
                self.after(for_us, Event::Repair(Repair::HealDisk(id)));
            }
            Fault::FullDisk { for_us, spare_bytes, .. } => self.fill_disk(id, spare_bytes, for_us),
            Fault::FullDiskOfAll { for_us, spare_bytes } => {
                for id in all {
                    self.fill_disk(id, spare_bytes, for_us);
                }
            }
            Fault::FailSync { .. } => self.host(id).disk.memory.fail_syncs(1),
            Fault::Rot { .. }
            | Fault::RotEntries { .. }
            | Fault::LoseWrite { .. }
            | Fault::WipeDisk { .. }
            | Fault::OldDisk { .. } => {
                self.lose_data(id, fault);
            }
            // Hosts have no recovery from one survivor. A state machine fails instead.
            Fault::LoseQuorum { .. } | Fault::Transfer { cut: true, .. } => {
                self.oracle.journal.lock().expect("no panic").failing =
                    self.clients.live.first().copied();
            }
            Fault::Transfer { .. } => self.use_handle(None),
            Fault::Change { requested, .. } => match requested {
                RequestedChange::ReplaceVoters | RequestedChange::ChangeAddress(_)
                    if all.len() < HOSTS_MAX =>
                {
                    let id = NodeId(all.len() as u64 + 1);
                    self.hosts.insert(id, SimHost::new(id, &self.plan, &mut self.random));
                    self.count("a host was added");
                    self.after(0, Event::Repair(Repair::Start(id)));
                }
                RequestedChange::AddLearner => self.use_handle(Some(Change::AddLearner)),
                RequestedChange::AddVoter => self.use_handle(Some(Change::AddVoter)),
                RequestedChange::Promote => self.use_handle(Some(Change::Promote)),
                RequestedChange::Demote(_) if !self.plan.loses_disks => {
                    self.use_handle(Some(Change::Demote));
                }
                RequestedChange::Remove(_) if !self.plan.loses_disks => {
                    self.use_handle(Some(Change::Remove));
                }
                _ => self.move_group(),
            },
        }
    }

    /// Cuts all directions for which `is_cut` returns true, for a while.
    pub(super) fn cut(&mut self, for_us: u64, is_cut: impl Fn(NodeId, NodeId) -> bool) {
        let ids = || self.hosts.keys().copied();
        let mut ways: Vec<_> = ids().flat_map(|from| ids().map(move |to| (from, to))).collect();
        ways.retain(|&(from, to)| is_cut(from, to));
        for &(from, to) in &ways {
            self.network.cut(from, to);
        }
        self.after(for_us, Event::Repair(Repair::Reconnect(ways)));
    }

    fn fill_disk(&mut self, id: NodeId, spare_bytes: u64, for_us: u64) {
        let disk = &self.hosts[&id].disk.memory;
        disk.limit_bytes(Some(disk.used_bytes() + spare_bytes));
        self.after(for_us, Event::Repair(Repair::HealDisk(id)));
    }

    /// Whether each host serves, and knows the disks of all others.
    fn is_connected(&self) -> bool {
        self.hosts.values().all(|host| {
            let directory = host
                .running
                .as_ref()
                .filter(|it| it.is_serving)
                .and_then(|it| it.core.node(DIRECTORY));
            directory.is_some_and(|node| node.reached().len() + 1 == self.hosts.len())
        })
    }

    fn lose_data(&mut self, id: NodeId, fault: Fault) {
        if self.has_lost_disk
            || !self.plan.loses_disks
            || self.plan.members < 3
            || !self.is_connected()
        {
            return;
        }
        (self.has_lost_disk, self.host(id).is_damaged) = (true, true);
        let disk = self.hosts[&id].disk.clone();
        match fault {
            Fault::WipeDisk { is_replacement: true, .. } => self.replace_disk(id),
            Fault::WipeDisk { .. } => {
                self.restart(id, true, 100_000);
                self.oracle.wiped(id);
                self.host(id).disk = SimDisk::new(false);
            }
            Fault::OldDisk { .. } => {
                self.restart(id, false, 0);
                self.after(1_000, Event::Repair(Repair::RestoreDisk(id, disk.fork())));
            }
            Fault::LoseWrite { .. } => {
                disk.memory.lose_writes(1);
                let process = self.hosts[&id].running.as_ref().expect("all hosts run").process;
                self.after(500_000, Event::Repair(Repair::Restart(process)));
            }
            _ => {
                self.restart(id, false, 100_000);
                let mut names = disk.memory.names();
                names.retain(|name| {
                    name.starts_with("segment-") || matches!(fault, Fault::Rot { .. })
                });
                let name = self.random.pick(&names).expect("a log has a segment");
                let length = disk.memory.contents(name).map_or(0, |bytes| bytes.len() as u64);
                disk.memory.flip_byte(name, self.random.below(length), 0x40);
            }
        }
    }

    /// Gives a host an empty disk, as an operator does.
    pub(super) fn replace_disk(&mut self, id: NodeId) {
        self.restart(id, true, 200_000);
        self.log(|| format!("host {id} gets an empty disk"));
        self.count("a disk was replaced");
        self.oracle.wiped(id);
        let host = self.host(id);
        (host.disk, host.start_mode) = (SimDisk::new(false), StartMode::ReplaceDisk);
        (host.is_damaged, host.is_old_copy) = (false, false);
    }

    pub(super) fn repair(&mut self, repair: Repair) -> Check {
        match repair {
            Repair::Start(id) => return self.start(id),
            Repair::Restart(process) | Repair::ReplaceDisk(process)
                if self.running(process).is_none() => {}
            Repair::Restart(process) => self.restart(process.member, false, 0),
            Repair::ReplaceDisk(process) => self.replace_disk(process.member),
            Repair::Resume(process) => {
                let waiting: Option<Vec<Step>> =
                    self.running(process).and_then(|it| it.paused.take());
                return waiting.into_iter().flatten().try_for_each(|step| self.step(process, step));
            }
            Repair::Reconnect(ways) => {
                for (from, to) in ways {
                    self.network.reconnect(from, to);
                }
                for id in self.network.find(|_| true) {
                    for end in End::BOTH {
                        self.expect_frames(id, end);
                    }
                }
            }
            Repair::FastNetwork => self.network.slowness = 1,
            Repair::HealDisk(id) => {
                self.host(id).disk_slowness = 1;
                self.host(id).disk.memory.limit_bytes(None);
            }
            Repair::RestoreDisk(..) if self.stage != Stage::Faults => {}
            Repair::RestoreDisk(id, copy) if !self.is_connected() => {
                self.after(100_000, Event::Repair(Repair::RestoreDisk(id, copy)));
            }
            Repair::RestoreDisk(id, copy) => {
                self.restart(id, false, 100_000);
                copy.memory.limit_bytes(None);
                (self.host(id).disk, self.host(id).is_old_copy) = (copy, true);
            }
        }
        Ok(())
    }
}
