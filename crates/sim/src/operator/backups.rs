//! While faults occur, the operator of hosts makes backups, and recovers copies of some hosts' disks. Each resulting
//! file is restored and checked at once. The cluster itself goes on.
//!
//! Faults may let them fail. So the operator does both once more when all members agree, and then they must succeed.

use crate::cluster::Cluster;
use crate::cluster::member::SimMember;
use crate::engine::event::{HostWork, Phase, SimEvent};
use crate::engine::network::Process;
use crate::erased::Workloads;
use crate::operator::rehearsals::{rehearse_recovery, rehearse_restore};
use crate::operator::restores::{Promised, check_restore};
use crate::property::{Breach, Check, Property, ensure};
use crate::situation::Situation;
use crate::stall::Stall;
use driftless_host::{Backup, BackupRequest, Files, GroupDisk, HostEvent, HostResponse, Salvage};
use driftless_node::StartMode;
use driftless_node::log::{Log, Opened, Options};
use driftless_node::raft::{GroupId, NodeId, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

#[derive(Default)]
pub(crate) struct Backups {
    current: Option<Current>,
    last_request: u64,
    last_round: LastRound,
}

/// The backup and the recovery that must succeed.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum LastRound {
    #[default]
    NotDue,
    Due,
    /// With the backup on this process.
    Running(Process),
    Done,
}

/// A backup in progress.
struct Current {
    host: Process,
    backup: Backup,
    file: Vec<u8>,
    /// The group and the host of each open request.
    requests: BTreeMap<u64, (GroupId, NodeId)>,
    promised: Promised,
}

impl Backups {
    /// Begins the last round, again if its host has restarted. All members must agree. Returns whether it has ended.
    pub(crate) fn finish(&mut self, cluster: &mut Cluster<'_>) -> bool {
        match self.last_round {
            LastRound::Done => return true,
            LastRound::Running(host) if cluster.is_running(host) => {}
            _ => {
                self.last_round = LastRound::Due;
                self.current = None;
                cluster.after(0, SimEvent::BackUp);
            }
        }
        false
    }

    pub(crate) fn on_timer(
        &mut self,
        cluster: &mut Cluster<'_>,
        workloads: &mut Workloads<'_>,
    ) -> Check {
        let is_last = self.last_round == LastRound::Due;
        if is_last {
            self.last_round = LastRound::Done;
            recover_all_disks(cluster, workloads)?;
        } else if cluster.phase == Phase::Faults {
            let pause_us = 100_000 + cluster.random.below(cluster.scenario.active_us / 2);
            cluster.after(pause_us, SimEvent::BackUp);
            recover_some_disks(cluster, workloads)?;
            if cluster.random.chance(1, 4) {
                rehearse_recovery(cluster)?;
            }
        } else {
            return Ok(());
        }

        if let Some(current) =
            self.current.take().filter(|current| cluster.is_running(current.host))
        {
            // It may have to pass over a silent host.
            return self.advance(cluster, workloads, current);
        }
        // A backup wakes all groups and gives them snapshots, so half of the seeds have none.
        let serving: Vec<Process> = cluster
            .hosts()
            .filter(|(_, host)| host.is_serving)
            .map(|(process, _)| process)
            .collect();
        let Some(&host) = cluster.random.pick(&serving).filter(|_| cluster.scenario.seed % 4 < 2)
        else {
            return Ok(());
        };
        if is_last {
            self.last_round = LastRound::Running(host);
        }
        let metadata = cluster.host(host).core.metadata().read(Clone::clone);
        let promised = metadata
            .groups()
            .map(|(group, _)| (group, cluster.checker(group).applied_commands().len()))
            .collect();
        let backup = Backup::new(&metadata, host.member, cluster.random.draw(), &BTreeSet::new());
        cluster.log(|| format!("host {} begins a backup", host.member));
        self.advance(
            cluster,
            workloads,
            Current { host, backup, file: Vec::new(), requests: BTreeMap::new(), promised },
        )
    }

    pub(crate) fn on_response(
        &mut self,
        cluster: &mut Cluster<'_>,
        workloads: &mut Workloads<'_>,
        number: u64,
        response: HostResponse,
    ) -> Check {
        let Some((group, from)) =
            self.current.as_mut().and_then(|current| current.requests.remove(&number))
        else {
            return Ok(());
        };
        let goes_on = cluster.phase < Phase::Outage || self.must_succeed();
        let Some(mut current) = self.current.take().filter(|_| goes_on) else {
            return Ok(());
        };
        if matches!(response, HostResponse::Failed(_)) {
            cluster.count(Situation::BackupFailedOver);
        }
        current.backup.on_response(group, from, response);
        self.advance(cluster, workloads, current)
    }

    fn must_succeed(&self) -> bool {
        matches!(self.last_round, LastRound::Running(_))
    }

    fn advance(
        &mut self,
        cluster: &mut Cluster<'_>,
        workloads: &mut Workloads<'_>,
        mut current: Current,
    ) -> Check {
        let now = Time(cluster.now);
        let requests = cluster
            .host(current.host)
            .core
            .metadata()
            .read(|metadata| current.backup.advance(metadata, now));
        let requests = match requests {
            Ok(requests) => requests,
            Err(why) => {
                // During faults, a group may have no majority for a long time.
                Stall::Backup.unless(!self.must_succeed(), || {
                    format!("it fails although all hosts work: {why}")
                })?;
                cluster.log(|| format!("the backup fails: {why}"));
                return Ok(());
            }
        };
        current.file.extend(current.backup.take_output());
        if current.backup.is_complete() {
            if self.must_succeed() {
                self.last_round = LastRound::Done;
                rehearse_restore(cluster, current.file.clone())?;
            }
            cluster.count(Situation::BackupRestored);
            return check_restore(cluster, workloads, current.file, &current.promised);
        }
        for BackupRequest { group, to, request, after_us } in requests {
            self.last_request += 1;
            current.requests.insert(self.last_request, (group, to));
            let event = Box::new(HostEvent::Request(self.last_request, to, request));
            cluster.after(after_us, SimEvent::host(current.host, HostWork::Operator(event)));
        }
        Stall::Backup.unless(!current.requests.is_empty(), || {
            "it is not complete, but waits for no answer".into()
        })?;
        self.current = Some(current);
        Ok(())
    }
}

/// Recovers the cluster as if all hosts lost power now, and only some of their disks survived.
fn recover_some_disks(cluster: &mut Cluster<'_>, workloads: &mut Workloads<'_>) -> Check {
    let mut logs = Vec::new();
    let mut has_metadata = false;
    for member in cluster.members.values() {
        // No recovery can know that a disk is an old copy, or that it has dropped a write.
        let is_honest = !member.is_damaged()
            && (member.lost.is_none() || member.start_mode == StartMode::ReplaceDisk);
        if is_honest && cluster.random.chance(3, 5) {
            // The copy keeps the faults of its disk, such as a lack of space.
            if let Ok(log) =
                open_copy(member, cluster.random.draw(), cluster.scenario.segment_bytes)
            {
                logs.push(log);
                has_metadata |= cluster.committed.is_voter(member.id)
                    && cluster
                        .hosts()
                        .any(|(process, host)| process.member == member.id && host.is_serving);
            }
        }
    }
    match Salvage::plan(logs) {
        Ok(salvage) => check_salvage(cluster, workloads, &salvage),
        Err(error) if has_metadata => Err(recovery_failed(error)),
        // A host that does not serve may not have received the metadata group yet.
        Err(_) => Ok(()),
    }
}

/// With the disks of all hosts, whose members agree, a recovery must promise all commands of all groups.
fn recover_all_disks(cluster: &mut Cluster<'_>, workloads: &mut Workloads<'_>) -> Check {
    let mut logs = Vec::new();
    for member in cluster.members.values().filter(|member| member.running.is_some()) {
        logs.push(open_copy(member, cluster.random.draw(), cluster.scenario.segment_bytes)?);
    }
    let salvage = Salvage::plan(logs).map_err(recovery_failed)?;
    let survivors: BTreeMap<_, _> = salvage.groups().collect();
    for group in cluster.group_records().into_keys() {
        let survivor = survivors.get(&group).copied().flatten();
        ensure!(
            cluster.doomed_groups.contains(&group)
                || survivor.is_some_and(|survivor| !survivor.may_lose_commands()),
            DurableSurvives,
            "in a recovery from the disks of all hosts, group {} {}",
            group.0,
            survivor.map_or_else(|| "is lost".to_owned(), ToString::to_string)
        );
    }
    if cluster.scenario.seed % 4 == 2 {
        let mut file = Vec::new();
        salvage.write(cluster.random.draw(), &mut file).map_err(recovery_failed)?;
        rehearse_restore(cluster, file)?;
    }
    check_salvage(cluster, workloads, &salvage)
}

/// Opens a copy of a host's disk, as it would be after a power failure.
fn open_copy(
    host: &SimMember,
    seed: u64,
    segment_bytes: u64,
) -> Result<(Files, Opened<GroupDisk>), Breach> {
    let copy = host.disk.fork();
    copy.power_cut(seed);
    let files = Files::open(copy).map_err(recovery_failed)?;
    let opened =
        Log::open(files.for_log(), None, Options::small(segment_bytes)).map_err(recovery_failed)?;
    Ok((files, opened))
}

/// Restores the file of a recovery, which must have all commands that the recovery promises.
fn check_salvage(
    cluster: &mut Cluster<'_>,
    workloads: &mut Workloads<'_>,
    salvage: &Salvage,
) -> Check {
    let mut file = Vec::new();
    salvage.write(cluster.random.draw(), &mut file).map_err(recovery_failed)?;
    let mut promised = Promised::new();
    for (group, survivor) in salvage.groups() {
        if let Some(survivor) = survivor {
            cluster.count(Situation::HostsRecovered);
            cluster.log(|| format!("in a recovery of copies, group {} {survivor}", group.0));
            promised.insert(
                group,
                if survivor.may_lose_commands() {
                    0
                } else {
                    cluster.checker(group).applied_commands().len()
                },
            );
        }
    }
    check_restore(cluster, workloads, file, &promised)
}

fn recovery_failed(error: impl Display) -> Breach {
    Breach::new(Property::Starts, format!("a recovery fails: {error}"))
}
