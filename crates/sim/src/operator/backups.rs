//! While faults occur, the operator of hosts makes backups, and recovers copies of some hosts' disks. Each resulting
//! file is restored and checked at once. The cluster itself goes on.

use crate::cluster::Cluster;
use crate::engine::event::{HostWork, Phase, SimEvent};
use crate::engine::network::Process;
use crate::operator::restores::{Promised, check_restore};
use crate::property::{Breach, Check, Property, ensure};
use crate::report::HostSituation;
use crate::workload::Workload;
use crate::workloads::Workloads;
use driftless_host::internal::{Backup, BackupRequest, Files, HostEvent, HostResponse, Salvage};
use driftless_node::StartMode;
use driftless_node::log::{Log, Options};
use driftless_node::machine::StateMachine;
use driftless_node::raft::{GroupId, Time};
use std::collections::BTreeMap;

#[derive(Default)]
pub(crate) struct Backups {
    current: Option<Current>,
    last_request: u64,
}

/// A backup in progress.
struct Current {
    host: Process,
    backup: Backup,
    file: Vec<u8>,
    /// The group of each open request.
    requests: BTreeMap<u64, GroupId>,
    promised: Promised,
}

impl Backups {
    pub(crate) fn on_timer<M: StateMachine>(
        &mut self,
        cluster: &mut Cluster<'_, M>,
        workloads: &mut Workloads<'_, impl Workload<M>>,
    ) -> Check {
        if cluster.phase != Phase::Faults {
            return Ok(());
        }
        let pause_us = 100_000 + cluster.random.below(cluster.plan.active_us / 2);
        cluster.after(pause_us, SimEvent::BackUp);
        recover_copies(cluster, workloads)?;

        // A backup wakes all groups and gives them snapshots, so half of the seeds have none.
        let is_busy = self.current.as_ref().is_some_and(|current| cluster.is_running(current.host));
        let serving: Vec<Process> = cluster
            .hosts()
            .filter(|(_, host)| host.is_serving)
            .map(|(process, _)| process)
            .collect();
        let Some(&host) =
            cluster.random.pick(&serving).filter(|_| !is_busy && cluster.plan.seed % 4 < 2)
        else {
            return Ok(());
        };
        let directory = cluster.host(host).core.directory().read(Clone::clone);
        let promised = directory
            .groups()
            .map(|(group, _)| (group, cluster.checker(group).applied_commands().len()))
            .collect();
        let backup = Backup::new(&directory, host.member, cluster.random.draw());
        cluster.log(|| format!("host {} begins a backup", host.member));
        self.advance(
            cluster,
            workloads,
            Current { host, backup, file: Vec::new(), requests: BTreeMap::new(), promised },
        )
    }

    pub(crate) fn on_response<M: StateMachine>(
        &mut self,
        cluster: &mut Cluster<'_, M>,
        workloads: &mut Workloads<'_, impl Workload<M>>,
        number: u64,
        response: HostResponse,
    ) -> Check {
        let Some(group) =
            self.current.as_mut().and_then(|current| current.requests.remove(&number))
        else {
            return Ok(());
        };
        let Some(mut current) = self.current.take().filter(|_| cluster.phase < Phase::Outage)
        else {
            return Ok(());
        };
        if matches!(response, HostResponse::Failed(_)) {
            cluster.count_on_hosts(HostSituation::BackupFailedOver);
        }
        current.backup.on_response(group, response);
        self.advance(cluster, workloads, current)
    }

    fn advance<M: StateMachine>(
        &mut self,
        cluster: &mut Cluster<'_, M>,
        workloads: &mut Workloads<'_, impl Workload<M>>,
        mut current: Current,
    ) -> Check {
        let now = Time(cluster.now);
        let requests = cluster
            .host(current.host)
            .core
            .directory()
            .read(|directory| current.backup.advance(directory, now));
        // A group may have no majority for a long time.
        let Ok(requests) = requests else { return Ok(()) };
        current.file.extend(current.backup.take_output());
        if current.backup.is_complete() {
            cluster.count_on_hosts(HostSituation::BackupRestored);
            return check_restore(cluster, workloads, current.file, &current.promised);
        }
        for BackupRequest { group, to, request, after_us } in requests {
            self.last_request += 1;
            current.requests.insert(self.last_request, group);
            let event = Box::new(HostEvent::Request(self.last_request, to, request));
            cluster.after(after_us, SimEvent::host(current.host, HostWork::Operator(event)));
        }
        ensure!(
            !current.requests.is_empty(),
            Liveness,
            "a backup waits for nothing: {:?}",
            current.backup
        );
        self.current = Some(current);
        Ok(())
    }
}

/// Recovers the cluster as if all hosts lost power now, and only some of their disks survived.
fn recover_copies<M: StateMachine>(
    cluster: &mut Cluster<'_, M>,
    workloads: &mut Workloads<'_, impl Workload<M>>,
) -> Check {
    let mut logs = Vec::new();
    for member in cluster.members.values() {
        // No recovery can know that a disk is an old copy, or that it has dropped a write.
        let is_honest = !member.is_damaged()
            && (member.lost.is_none() || member.start_mode == StartMode::ReplaceDisk);
        if is_honest && cluster.random.chance(3, 5) {
            let copy = member.disk.fork();
            copy.power_cut(cluster.random.draw());
            // The copy keeps the faults of its disk, such as a lack of space.
            if let Ok(files) = Files::open(copy)
                && let Ok(opened) =
                    Log::open(files.for_log(), None, Options::small(cluster.plan.segment_bytes))
            {
                logs.push((files, opened));
            }
        }
    }
    let Ok(salvage) = Salvage::plan(logs) else { return Ok(()) };
    let mut file = Vec::new();
    salvage
        .write(cluster.random.draw(), &mut file)
        .map_err(|error| Breach(Property::Starts, format!("a recovery fails: {error}")))?;
    let mut promised = Promised::new();
    for (group, survivor) in salvage.groups() {
        if let Some(survivor) = survivor {
            cluster.count_on_hosts(HostSituation::HostsRecovered);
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
