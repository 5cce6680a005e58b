//! `lock` and `elect`.

use super::Connection;
use super::guard;
use super::job::{Job, exit};
use super::key_output::kv_json;
use crate::failure::{Context as _, Failure};
use crate::output::{notify, print, print_json, readable};
use clap::Args;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::{ElectionClient, KvClient, LockClient};
use driftless_etcd_client::{Cluster, Error, LeaseSession, range_end_of_prefix};
use serde_json::json;
use std::cell::Cell;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};

/// How long a command may take to stop after the lock is lost.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// After this time, a command says what it waits for.
const NOTICE_DELAY: Duration = Duration::from_millis(500);

/// Hold a lock, for example while a command runs
#[derive(Args)]
#[command(after_help = "\
Only one client at a time holds a lock; the others wait in the order in which they came. The lock is
released when the command ends, or without one when you press Ctrl-C. It is lost if this program cannot
renew its lease within --ttl; then the command is stopped, with all processes that it has started.
They are killed at once if this program is killed.

The command gets the key of the lock in ETCD_LOCK_KEY, and a fencing token in ETCD_LOCK_REV: a number
that is higher for each later holder. Its exit code becomes that of this program.

Example:
  driftless lock backup ./backup.sh --full")]
pub(crate) struct LockArguments {
    #[command(flatten)]
    session: SessionArguments,
    /// The lock
    name: OsString,
    /// A command to run while the lock is held, with its arguments
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// Become the leader of an election, or watch who leads
#[derive(Args)]
#[command(after_help = "\
Waits until this client is the leader, and remains it until you press Ctrl-C. Others see its value.

Examples:
  driftless elect scheduler worker-1
  driftless elect --listen scheduler        prints each leader and its value")]
pub(crate) struct ElectArguments {
    #[command(flatten)]
    session: SessionArguments,
    /// The election
    name: OsString,
    /// What others see while this client leads
    #[arg(required_unless_present = "listen")]
    value: Option<OsString>,
    /// Print each leader instead of becoming it
    #[arg(short, long, conflicts_with = "value")]
    listen: bool,
}

#[derive(Args)]
struct SessionArguments {
    /// When the others continue if this program fails, such as 30 (seconds) or 5m
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = crate::duration::ttl)]
    ttl: i64,
    #[command(flatten)]
    connection: Connection,
}

/// Waits for `work`. If that takes long, it says why on stderr. `lease` is that of this client, if it is
/// in the queue of the lock or election `name`.
async fn with_notice<T>(
    cluster: &Cluster,
    what: &str,
    name: &OsStr,
    lease: Option<i64>,
    work: impl Future<Output = T>,
) -> T {
    let explain = async {
        sleep(NOTICE_DELAY).await;
        let reason = match (first_in_queue(&cluster.clone(), what, name).await, lease) {
            (Ok(Some(first)), Some(own)) if first.lease != own => {
                Some(format!("waiting for the client with lease {:x}", first.lease))
            }
            (Ok(None), None) => Some("waiting for the first leader".to_owned()),
            (Err(error), _) if error.is_unanswered() => Some("waiting for the cluster".to_owned()),
            (Ok(None) | Err(_), Some(_)) => Some("waiting".to_owned()),
            _ => None,
        };
        if let Some(reason) = reason {
            notify(&format!("{what}: {reason}"));
        }
        std::future::pending().await
    };
    tokio::select! {
        biased;
        result = work => result,
        never = explain => never,
    }
}

/// The key of the holder of a lock, or of the leader of an election.
async fn first_in_queue(
    cluster: &Cluster,
    what: &str,
    name: &OsStr,
) -> Result<Option<pb::KeyValue>, Error> {
    let prefix = [name.as_bytes(), b"/"].concat();
    let request = pb::RangeRequest {
        range_end: range_end_of_prefix(&prefix),
        key: prefix.into(),
        limit: 1,
        sort_order: pb::SortOrder::Ascend.into(),
        sort_target: pb::SortTarget::Create.into(),
        ..Default::default()
    };
    let answer = cluster.read(what, async |channel| {
        KvClient::new(channel).range(cluster.request(request.clone())).await
    });
    Ok(answer.await?.into_inner().kvs.pop())
}

/// Waits for a result, but not longer than the lease exists. Interrupted by a signal, it ends the
/// lease and returns `None`.
async fn while_leased<T>(
    session: &LeaseSession,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<Option<T>, Failure> {
    tokio::select! {
        result = work => match result {
            Ok(result) => Ok(Some(result)),
            Err(error) => {
                // The lease ends anyway.
                let _ = session.end().await;
                Err(error.into())
            }
        },
        error = session.keep_alive() => Err(error.into()),
        interrupted = interrupted() => {
            interrupted?;
            session.end().await?;
            Ok(None)
        }
    }
}

/// Keeps the lease until this program is asked to stop.
async fn hold(session: &LeaseSession) -> Result<(), Failure> {
    while_leased::<()>(session, std::future::pending()).await.map(drop)
}

/// Returns when this program is asked to stop.
async fn interrupted() -> Result<(), Failure> {
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot handle signals")?;
    let mut terminate = signal(SignalKind::terminate()).context("cannot handle signals")?;
    tokio::select! {
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    }
}

pub(super) async fn lock(arguments: &LockArguments) -> Result<(), Failure> {
    let connection = &arguments.session.connection;
    let cluster = connection.cluster()?;
    let session = LeaseSession::start(cluster.clone(), arguments.session.ttl).await?;
    let request =
        pb::LockRequest { name: arguments.name.as_bytes().to_vec().into(), lease: session.lease() };
    let what = format!("lock {}", arguments.name.display());
    let waiting = cluster.wait(&what, async |channel| {
        LockClient::new(channel).lock(cluster.request_without_deadline(request.clone())).await
    });
    let waiting = with_notice(&cluster, &what, &arguments.name, Some(session.lease()), waiting);
    let Some(lock) = Box::pin(while_leased(&session, waiting)).await? else { return Ok(()) };
    let pb::LockResponse { key, fencing_token, .. } = lock.into_inner();
    if let Some((program, options)) = arguments.command.split_first() {
        let mut command = guard::command(program, options).context("cannot find this program")?;
        command.env("ETCD_LOCK_KEY", OsStr::from_bytes(&key));
        command.env("ETCD_LOCK_REV", fencing_token.to_string());
        let job = Job::start(&mut command).context(format!("cannot run {}", program.display()));
        let status = match job {
            Ok(job) => run_job(job, &session).await,
            Err(failure) => Err(failure),
        };
        let released = session.end().await;
        return exit(status?).and(released.map_err(Failure::from));
    }
    if connection.json {
        print_json(&json!({ "key": readable(&key), "fencing_token": fencing_token }))?;
    } else {
        print(&format!("{}\n", readable(&key)))?;
    }
    hold(&session).await
}

/// Waits for a command. If the lock is lost, the command is stopped.
async fn run_job(mut job: Job, session: &LeaseSession) -> Result<ExitStatus, Failure> {
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot handle signals")?;
    let mut termination = signal(SignalKind::terminate()).context("cannot handle signals")?;
    let lost = session.keep_alive();
    tokio::pin!(lost);
    loop {
        tokio::select! {
            status = job.wait() => {
                let status = status.context("cannot wait for the command")?;
                // The guard was killed, and has left the command behind.
                if status.signal().is_some() {
                    job.kill().await;
                }
                return Ok(status);
            }
            failure = &mut lost => {
                job.terminate();
                if timeout(STOP_TIMEOUT, job.wait()).await.is_err() {
                    job.kill().await;
                }
                return Err(failure.into());
            }
            // The terminal sends it to the command too.
            _ = interrupt.recv() => {}
            _ = termination.recv() => job.terminate(),
        }
    }
}

pub(super) async fn elect(arguments: &ElectArguments) -> Result<(), Failure> {
    let name = bytes::Bytes::from(arguments.name.as_bytes().to_vec());
    let connection = &arguments.session.connection;
    let what = format!("elect {}", arguments.name.display());
    let cluster = connection.cluster()?;
    let Some(value) = &arguments.value else {
        let listening = listen(&cluster, &what, name, connection.json);
        return with_notice(&cluster, &what, &arguments.name, None, listening).await;
    };
    let session = LeaseSession::start(cluster.clone(), arguments.session.ttl).await?;
    let value = value.as_bytes().to_vec().into();
    let request = pb::CampaignRequest { name, lease: session.lease(), value };
    let waiting = cluster.wait(&what, async |channel| {
        let request = cluster.request_without_deadline(request.clone());
        ElectionClient::new(channel).campaign(request).await
    });
    let waiting = with_notice(&cluster, &what, &arguments.name, Some(session.lease()), waiting);
    let Some(elected) = Box::pin(while_leased(&session, waiting)).await? else { return Ok(()) };
    let leader = elected.into_inner().leader.unwrap_or_default();
    if connection.json {
        print_json(&json!({ "key": readable(&leader.key), "fencing_token": leader.rev }))?;
    } else {
        print(&format!("{}\n{}\n", readable(&leader.key), readable(&request.value)))?;
    }
    hold(&session).await
}

/// Prints each leader until the program is stopped.
async fn listen(
    cluster: &Cluster,
    what: &str,
    name: bytes::Bytes,
    json: bool,
) -> Result<(), Failure> {
    // Another member may report the same leader again.
    let reported = Cell::new(0);
    let output = Cell::new(None);
    let ended = cluster.wait(what, async |channel| {
        let request = cluster.request_without_deadline(pb::LeaderRequest { name: name.clone() });
        let mut leaders = ElectionClient::new(channel).observe(request).await?.into_inner();
        while let Some(leader) = leaders.message().await? {
            let Some(kv) = leader.kv.filter(|kv| kv.mod_revision > reported.get()) else {
                continue;
            };
            reported.set(kv.mod_revision);
            let text = || format!("{}\n{}\n", readable(&kv.key), readable(&kv.value));
            let printed = if json { print_json(&kv_json(&kv)) } else { print(&text()) };
            if let Err(failure) = printed {
                output.set(Some(failure));
                return Ok(());
            }
        }
        Err(tonic::Status::unavailable("the stream ended"))
    });
    ended.await?;
    output.take().map_or(Ok(()), Err)
}
