//! `driftless follow`: its arguments and its output.

use super::Connection;
use crate::failure::Failure;
use crate::output::{print_notice, try_print};
use clap::Args;
use driftless_backup::{FollowEvent, Switch};
use driftless_etcd_client::{Cluster, Endpoint};
use serde_json::json;
use std::io;
use std::path::PathBuf;

/// Keep this cluster identical to a running etcd, and switch to it
///
/// The cluster must be new and empty. It gets all keys, revisions, leases, users and roles of the source,
/// and then each later change. It accepts no other writes until the switch.
#[derive(Args)]
#[command(after_help = "\
Without --switch, the command runs until it is stopped, and reports when a switch is safe. It can be
stopped and repeated at any time.

To switch: stop the clients of the source, run the command with --switch --block-source, and start the clients with
the addresses of the new cluster. docs/operators/other-machines.md describes each step.

--user and the TLS options apply to both clusters. The source must be etcd 3.5 or newer, or Driftless.

Examples:
  driftless follow 10.0.0.1:2379 --endpoints 10.0.1.1:2379
  driftless follow 10.0.0.1:2379 --endpoints 10.0.1.1:2379 --switch --block-source")]
pub(crate) struct FollowArguments {
    /// Members of the source: HOST:PORT,... or https://HOST:PORT,...
    #[arg(required = true, value_delimiter = ',', value_name = "SOURCE")]
    source: Vec<Endpoint>,
    /// End following when both clusters are equal: the new one accepts writes from then on. The clients
    /// of the source must be stopped. Needs --block-source or --rehearse
    #[arg(long, requires = "fate")]
    switch: bool,
    /// With --switch: the source refuses writes from then on, so that none is lost. The command prints the undo
    #[arg(long, group = "fate", requires = "switch")]
    block_source: bool,
    /// With --switch: the source stays as it is. The new cluster does not get its later writes
    #[arg(long, group = "fate", requires = "switch")]
    rehearse: bool,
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
        let tls = self.connection.tls.for_source(
            self.source_cacert.as_ref(),
            self.source_cert.as_ref(),
            self.source_key.as_ref(),
        );
        self.connection.cluster_at(self.source.clone(), &tls)
    }
}

pub(super) async fn follow(arguments: &FollowArguments) -> Result<(), Failure> {
    let (source, target) = (arguments.source()?, arguments.connection.cluster()?);
    let report = |event| report(event, arguments.block_source, arguments.connection.json);
    let choice = if arguments.block_source { Switch::BlockSource } else { Switch::Rehearse };
    Ok(driftless_backup::follow(&source, &target, arguments.switch.then_some(choice), &report)
        .await?)
}

fn report(event: FollowEvent, blocks_source: bool, json: bool) -> io::Result<()> {
    let (object, text) = match event {
        FollowEvent::Loading { revision, keys } => (
            json!({ "state": "loading", "revision": revision, "keys": keys }),
            format!("copying a snapshot of revision {revision} with {keys} keys"),
        ),
        FollowEvent::UsersCopied => {
            (json!({ "state": "users" }), "copied changed users and roles".to_owned())
        }
        FollowEvent::Following { source, revision, behind } => (
            json!({ "revision": revision, "behind": behind, "state": "following" }),
            format!("following {source}: revision {revision}, {behind} behind"),
        ),
        FollowEvent::Ready { revision, keys, quiet_for } => (
            json!({ "revision": revision, "behind": 0, "keys": keys, "state": "ready" }),
            format!(
                "safe to switch if all clients of the source are stopped: {keys} keys are equal at \
                 revision {revision}, and the last write was {} s ago",
                quiet_for.as_secs()
            ),
        ),
        FollowEvent::Blocking { source } => {
            let undo = format!("etcdctl --endpoints {source} alarm disarm");
            let text = format!(
                "blocking the writes of the source with the alarm CORRUPT\nTo undo that, run `{undo}` with your credentials."
            );
            (json!({ "state": "blocking", "undo": undo }), text)
        }
        FollowEvent::Unblocked => {
            (json!({ "state": "unblocked" }), "the source accepts writes again".to_owned())
        }
        FollowEvent::Switched { revision, keys } => (
            json!({ "state": "switched", "revision": revision, "keys": keys }),
            format!(
                "switched at revision {revision}: {keys} keys are equal, and the new cluster accepts \
                 writes\n{}",
                if blocks_source {
                    "Start the clients with its addresses, and stop the source."
                } else {
                    "This was a rehearsal: the source still accepts writes, and the new cluster does not get them. Start \
                     its members with empty data directories before the real switch."
                }
            ),
        ),
        FollowEvent::Warning(warning) => {
            print_notice("", &warning.to_string());
            return Ok(());
        }
    };
    try_print(&(if json { object.to_string() } else { text } + "\n"))
}
