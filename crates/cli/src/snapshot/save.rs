//! `driftless snapshot save`.

use crate::client::{Connection, runtime};
use crate::failure::Failure;
use crate::output::notify_kept;
use crate::output::{human_bytes, notify, print, print_json};
use clap::Args;
use driftless_backup::{SavedSnapshot, save_snapshot};
use serde_json::json;
use std::path::PathBuf;

/// Save the state of a running cluster to a file
#[derive(Args)]
#[command(after_help = "\
The file contains the state of one member at one moment, with all revisions and leases. Writes
continue meanwhile. The file appears when it is complete and checked. It is one of etcd:
`etcdutl snapshot restore` accepts it too. This command can also save the state of an etcd cluster.

Examples:
  driftless snapshot save backup.db
  driftless snapshot save backup.db --endpoints 10.0.0.1:2379")]
pub(crate) struct SaveArguments {
    /// The new file. It replaces an older snapshot of this cluster, and any other file is kept as FILE.kept-N
    file: PathBuf,
    #[command(flatten)]
    connection: Connection,
}

pub(super) fn run(arguments: &SaveArguments) -> Result<(), Failure> {
    let path = &arguments.file;
    let cluster = arguments.connection.cluster()?;
    let SavedSnapshot { bytes, is_confirmed, kept, .. } =
        runtime()?.block_on(save_snapshot(&cluster, path))?;
    notify_kept(kept.as_deref());
    if !is_confirmed {
        notify(
            "no majority has confirmed the state of the member that sent the snapshot, so it \
             may lack the latest writes",
        );
    }
    if arguments.connection.json {
        return print_json(&json!({ "file": path, "bytes": bytes }));
    }
    print(&format!("saved {} to {}\n", human_bytes(bytes), path.display()))
}
