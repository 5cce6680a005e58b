//! `follow`: keeps a standby cluster identical to a running etcd, until clients switch to it.
//!
//! It works in [sessions](super::session) with one member of the source each. Three tasks run at the
//! same time in a session: one receives the revisions of the source, one sends them to the standby
//! ([`copy`]), and one compares both clusters and reports ([`monitor`]). The rules of a standby cluster
//! are in `driftless_kv::standby`.

mod compare;
mod copy;
mod leases;
mod load;
mod monitor;
mod source;
mod target;

use super::Connection;
use super::cluster::{Cluster, Endpoint};
use super::session::Sessions;
use crate::failure::Failure;
use crate::output::{print, print_json};
use clap::Args;
use copy::Copier;
use driftless_kv::standby::StandbyCommand;
use monitor::{Equal, Monitor, still_writing};
use serde_json::json;
use source::Source;
use std::path::PathBuf;
use std::time::Duration;
use target::Target;
use tokio::time::sleep;

/// The pause between two sessions.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Keep this cluster identical to a running etcd, and switch to it
///
/// The cluster must be new and empty. It gets all keys, revisions, leases, users and roles of the source,
/// and then each later change. It accepts no other writes until the switch.
#[derive(Args)]
#[command(after_help = "\
Without --switch, the command runs until it is stopped, and reports when a switch is safe. It can be
stopped and repeated at any time.

To switch: stop the clients of the source, run the command with --switch, and start the clients with the
addresses of the new cluster. docs/operators/moving.md describes each step.

--user and the TLS options apply to both clusters. The source must be etcd 3.5 or newer, or Driftless.

Examples:
  driftless follow 10.0.0.1:2379 --endpoints 10.0.1.1:2379
  driftless follow 10.0.0.1:2379 --endpoints 10.0.1.1:2379 --switch")]
pub(crate) struct FollowArguments {
    /// Members of the source: HOST:PORT,... or https://HOST:PORT,...
    #[arg(required = true, value_delimiter = ',', value_name = "SOURCE")]
    source: Vec<Endpoint>,
    /// End following when both clusters are equal: the new one accepts writes from then on. The clients
    /// of the source must be stopped
    #[arg(long)]
    switch: bool,
    /// For the source: trust members whose certificates are from these CAs [default: --cacert]
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    source_cacert: Option<PathBuf>,
    /// For the source: the certificate of this client [default: --cert]
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    source_cert: Option<PathBuf>,
    /// For the source: its private key [default: --key]
    #[arg(long, value_name = "FILE", help_heading = "TLS", requires = "source_cert")]
    source_key: Option<PathBuf>,
    #[command(flatten)]
    connection: Connection,
}

impl FollowArguments {
    fn source(&self) -> Result<Cluster, Failure> {
        let Connection { tls, login, timeout, .. } = &self.connection;
        let tls = tls.for_source(
            self.source_cacert.as_ref(),
            self.source_cert.as_ref(),
            self.source_key.as_ref(),
        );
        let connector = tls.connector()?.with_credentials(login.credentials()?);
        Ok(Cluster::new(self.source.clone(), connector, *timeout))
    }
}

pub(super) async fn follow(arguments: &FollowArguments) -> Result<(), Failure> {
    let source = arguments.source()?;
    let source = Source::new(&source).await?;
    let target = arguments.connection.cluster()?;
    let target = Target::new(&target).await?;
    let status = target.status();
    let has_same_id = target.cluster_id() == source.cluster_id();
    if status.source.is_none() && has_same_id && source.is(target.cluster()).await? {
        return Err(Failure::new(
            "follow: the source and --endpoints are the same cluster: follow copies the changes of the \
             source to another one",
        ));
    }
    if status.source.is_none() && status.position.revision > 1 {
        return Err(Failure::new(format!(
            "follow: the cluster in --endpoints has data (revision {}) and accepts writes\n\
             If it was switched before, nothing is left to do. Otherwise start its members with empty \
             data directories.",
            status.position.revision
        )));
    }
    if !has_same_id {
        let (own, kept) = (target.cluster_id(), source.cluster_id());
        eprintln!(
            "follow: the new cluster has the ID {own:x}, and the source {kept:x}. Clients of etcd do not \
             check it.\nTo keep the ID, start the new members with empty data directories and \
             --initial-cluster-id={kept:x}"
        );
    }
    let mut sessions = Sessions::new(source.cluster(), "follow");
    let mut reported = None;
    let equal = loop {
        let session = sessions.run(async |member, header| {
            reported = None;
            Box::pin(run_session(&source.at(member, &header)?, &target, arguments)).await
        });
        match session.await.and_then(|ended| ended) {
            Err(Failure::Unreachable(reason)) => {
                if reported.as_ref() != Some(&reason) {
                    eprintln!("{}\nTrying again.", reason.trim_end());
                }
                reported = Some(reason);
                sleep(RETRY_PAUSE).await;
            }
            ended => break ended?,
        }
    };
    // Nothing else runs now, so no other failure can end the command after the switch.
    switch(&source, &target, equal, arguments.connection.json).await
}

/// Ends without an error if the switch is due.
async fn run_session(
    source: &Source<'_>,
    target: &Target<'_>,
    arguments: &FollowArguments,
) -> Result<Equal, Failure> {
    let mut monitor = Monitor::new(source, target, arguments.switch, arguments.connection.json);
    if target.run(StandbyCommand::Begin { source: source.cluster_id() }).await?.is_loading {
        load::load(source, target, &monitor).await?;
    } else {
        monitor.resume().await?;
    }
    let mut copier = Copier::new(source, target);
    tokio::select! {
        Err(failure) = copier.run() => Err(failure),
        ended = monitor.run() => ended,
    }
}

async fn switch(
    source: &Source<'_>,
    target: &Target<'_>,
    Equal { revision, keys }: Equal,
    json: bool,
) -> Result<(), Failure> {
    let status = target.run(StandbyCommand::Promote { revision }).await?;
    if status.source.is_some() {
        return Err(still_writing(revision, status.position.revision));
    }
    // The exit code tells whether the switch was made, even if the output is closed.
    let _ = if json {
        print_json(&json!({ "state": "switched", "revision": revision, "keys": keys }))
    } else {
        print(&format!(
            "switched at revision {revision}: {keys} keys are equal, and the new cluster accepts writes\n\
             Start the clients with its addresses, and stop the source.\n"
        ))
    };
    if let Some(latest) = source.revision().await.ok().filter(|latest| *latest > revision) {
        eprintln!(
            "follow: warning: the source has accepted writes after the switch (revisions {} to \
             {latest}), which the new cluster does not have: stop the clients of the source",
            revision + 1
        );
    }
    Ok(())
}
