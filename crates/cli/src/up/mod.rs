//! `driftless up`: a cluster on this machine.

mod arguments;
mod cluster_dir;
mod console;
mod event;
mod leadership;
mod placeholder_dir;
mod recovery;
mod supervise;

use crate::failure::{Context, Failure};
pub(crate) use arguments::{DIRECTORY, UpArguments};
pub(crate) use cluster_dir::{client_ports, default_client_ports};
use driftless_torture::process::{Launcher, ParentLogin, STOP_TIMEOUT};

use cluster_dir::ClusterDir;
use console::{Console, print_event};
use event::MemberEvent;
use leadership::Leadership;
use recovery::{RecoverySlot, has_data};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use supervise::{SupervisedMember, supervise};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Runs the cluster until a signal stops it.
pub(crate) fn run(arguments: &UpArguments) -> Result<(), Failure> {
    let cluster_dir = ClusterDir::open(arguments)?;
    let launcher = Launcher {
        program: std::env::current_exe().context("cannot find this program's own file")?,
        directory: cluster_dir.directory.clone(),
        members: cluster_dir.members.clone(),
        login: ParentLogin::new()?,
        token: cluster_dir.token.clone(),
        heartbeat: Duration::from_millis(arguments.heartbeat_interval),
        election_timeout: Duration::from_millis(arguments.election_timeout),
        more: more_flags(arguments),
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start")?;
    // `cluster_dir` holds the lock of the directory until all members have stopped.
    runtime.block_on(run_cluster(cluster_dir, launcher))
}

/// Additional options for all members.
fn more_flags(arguments: &UpArguments) -> Vec<String> {
    // Deleting a directory of this cluster means that its disk is lost.
    let mut flags = vec!["--readmit-lost-disks".to_owned()];
    if let Some(ppm) = arguments.read_lease_drift_ppm {
        flags.push(format!("--read-lease-drift-ppm={ppm}"));
    }
    flags
}

/// Refuses to start a cluster whose members have all lost their data.
fn check_data(cluster_dir: &ClusterDir, launcher: &Launcher) -> Result<(), Failure> {
    let has_lost = |name: &str, member| {
        cluster_dir.is_removed(name)
            || cluster_dir.has_had_data(name) && !has_data(&launcher.data_dir(member))
    };
    if !launcher.members.iter().all(|member| has_lost(&member.name, member)) {
        return Ok(());
    }
    let shown = cluster_dir.directory.display();
    Err(Failure::new(format!(
        "no member in {shown} has data any more: the data of the cluster is lost, unless you can \
         restore a backup. To start a new, empty cluster, choose another --dir, or rename {shown}."
    )))
}

async fn run_cluster(mut cluster_dir: ClusterDir, launcher: Launcher) -> Result<(), Failure> {
    let mut signals = Signals::new()?;
    check_data(&cluster_dir, &launcher)?;
    let recovery_slot = Arc::new(RecoverySlot::new());
    let (stop, stopping) = watch::channel(false);
    let (events, mut event_receiver) = mpsc::channel(64);
    let mut supervisors = JoinSet::new();
    let mut console = Console::new(&launcher);
    for (at, member) in launcher.members.iter().enumerate() {
        if cluster_dir.is_removed(&member.name) {
            console.removed(at);
            continue;
        }
        let (events, stopping) = (events.clone(), stopping.clone());
        let login = launcher.login.clone();
        tokio::spawn(leadership::poll(member.clone(), at, login, events.clone()));
        let has_had_data = cluster_dir.has_had_data(&member.name);
        let (launcher, recovery_slot) = (launcher.clone(), recovery_slot.clone());
        supervisors.spawn(supervise(SupervisedMember {
            launcher,
            at,
            has_had_data,
            is_damaged: false,
            recovery_slot,
            events,
            stopping,
        }));
    }
    drop(events);

    let mut leadership = Leadership::new(launcher.members.len());
    let mut failing = BTreeSet::new();
    let mut failure = None;
    loop {
        let event = tokio::select! {
            name = signals.next() => {
                let seconds = STOP_TIMEOUT.as_secs();
                print_event(&format!(
                    "received {name}: stopping all members; those that still run after \
                     {seconds} s are killed"
                ));
                break;
            }
            Some(event) = event_receiver.recv() => event,
        };
        match event {
            MemberEvent::Started { at, pid } => console.started(at, pid),
            MemberEvent::Exited(exit) => {
                leadership.forget(exit.at);
                if exit.startup_failures >= STARTUP_FAILURES_MAX {
                    failing.insert(exit.at);
                }
                let rest = launcher.members.len() - failing.len();
                if !console.is_ready() && rest <= launcher.members.len() / 2 {
                    failure = Some(console.startup_failure(&exit));
                    break;
                }
                console.exited(&exit);
            }
            MemberEvent::StartFailed(reason) => {
                failure = Some(reason);
                break;
            }
            MemberEvent::HasData { at } => cluster_dir.record_data(&launcher.members[at].name)?,
            MemberEvent::DataLost { at, is_damaged } => console.lost(at, is_damaged),
            MemberEvent::Unrecoverable { at, others_serve } => {
                console.unrecoverable(at, others_serve);
            }
            MemberEvent::Replaced { at, moved_to } => {
                leadership.forget(at);
                console.replaced(at, moved_to.as_deref());
            }
            MemberEvent::Recovered { at, recovery } => console.recovered(at, recovery),
            MemberEvent::Removed { at } => {
                leadership.forget(at);
                cluster_dir.record_removed(&launcher.members[at].name)?;
                console.removed(at);
            }
            MemberEvent::Answered { at, answer } => {
                if answer.is_some() {
                    failing.remove(&at);
                }
                leadership.update(at, answer, Instant::now());
                if let Some(change) = leadership.change(Instant::now()) {
                    console.leadership(&change);
                }
                console.check_ready(&leadership);
            }
        }
    }

    stop.send_replace(true);
    let all_ended = async { while supervisors.join_next().await.is_some() {} };
    tokio::select! {
        () = all_ended => {}
        // Dropping the supervisors kills the remaining members.
        _ = signals.next() => print_event("second signal: killing the remaining members"),
    }
    supervisors.shutdown().await;
    print_event("all members have stopped");
    failure.map_or(Ok(()), Err)
}

/// A member that fails this often in a row will not succeed. If that leaves no majority, a
/// cluster that has never been ready is stopped.
const STARTUP_FAILURES_MAX: u32 = 3;

/// The signals that stop this process.
struct Signals {
    interrupt: Signal,
    terminate: Signal,
    hang_up: Signal,
}

impl Signals {
    fn new() -> Result<Self, Failure> {
        let listen = |kind| signal(kind).context("cannot listen for signals");
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            hang_up: listen(SignalKind::hangup())?,
        })
    }

    async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.interrupt.recv() => "Ctrl-C",
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.hang_up.recv() => "SIGHUP",
        }
    }
}
