//! `compact`: removes old revisions.

use super::Connection;
use crate::failure::Failure;
use crate::output::{print, print_json};
use clap::Args;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::KvClient;
use serde_json::json;

/// Remove old revisions, which frees their space
///
/// Values that were overwritten or deleted before a revision can no longer be read. The option
/// `serve --auto-compaction-retention` does this regularly.
#[derive(Args)]
#[command(after_help = "\
Examples:
  driftless compact             all old revisions; current values are kept
  driftless compact 1200        revisions before 1200")]
pub(crate) struct CompactArguments {
    /// The oldest revision that can still be read [default: the current one]
    #[arg(value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
    revision: Option<i64>,
    /// Wait until the member has removed the revisions
    #[arg(long)]
    physical: bool,
    #[command(flatten)]
    connection: Connection,
}

pub(super) async fn compact(arguments: &CompactArguments) -> Result<(), Failure> {
    let cluster = arguments.connection.cluster()?;
    let revision = match arguments.revision {
        Some(revision) => revision,
        None => cluster.current_header("compact").await?.revision,
    };
    let request = pb::CompactionRequest { revision, physical: arguments.physical };
    cluster
        .write("compact", async |channel| {
            KvClient::new(channel).compact(cluster.request(request)).await
        })
        .await?;
    if arguments.connection.json {
        return print_json(&json!({ "compact_revision": revision }));
    }
    print(&format!("compacted: revisions before {revision} can no longer be read\n"))
}
