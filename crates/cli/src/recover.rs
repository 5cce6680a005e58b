//! `driftless recover`: creates a cluster of one survivor after the majority is lost.

use crate::failure::Failure;
use crate::output::{print, print_json};
use crate::owner::KeepOwner;
use clap::Args;
use driftless::internal::check_cluster_is_lost;
use driftless::{RecoverError, Recovered};
use driftless_server_data::data_dir::DataDir;
use driftless_server_data::data_dir::PendingRenewal;
use serde_json::json;
use std::path::PathBuf;

/// Recover a cluster from one survivor after its majority is permanently lost
#[derive(Args)]
#[command(after_help = "\
The last resort: if a majority of the disks still exists, start those members instead.

Stop all remaining members. Run `driftless log verify` on their directories, and choose the log
whose last entry has the highest term and, among these, the highest index. Run this command on
that directory only. Never start the other members again: run `driftless data set-aside` for
them, and add them with `driftless member add`.

Acknowledged writes that had not reached this member are lost. Writes that it had stored but that
were never acknowledged may appear. The next start raises the revision, so that watchers and caches list
again. docs/operators/recovery.md explains all steps.

Example:
  driftless recover ./driftless-data/n3")]
pub(crate) struct RecoverArguments {
    /// The data directory of the survivor, which must not be running
    dir: PathBuf,
    /// The --wal-dir of the member, if its log was moved or copied since its last start
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// Continue with the next revision. Clients that have seen lost revisions can then miss changes
    #[arg(long)]
    keep_revisions: bool,
    /// Recover even if the other members still run as a cluster. They then stop, and their later writes are lost
    #[arg(long)]
    force: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Runs `driftless recover` on a data directory.
pub(crate) fn run(arguments: &RecoverArguments) -> Result<(), Failure> {
    let shown = arguments.dir.display();
    let _owner = KeepOwner::of(&arguments.dir, None);
    DataDir::prepare_recovery(&arguments.dir, arguments.wal_dir.as_deref())
        .map_err(|refusal| Failure::new(format!("{shown}: nothing was changed: {refusal}")))?;
    let is_copy = !arguments.force
        && check_cluster_is_lost(&arguments.dir, None, None).map_err(|error| match error {
            RecoverError::ClusterServes(_) => {
                Failure::new(format!("{shown}: nothing was changed: {error}, or add --force"))
            }
            error => Failure::new(format!("nothing was changed: {error}")),
        })?;

    let renewal = PendingRenewal {
        keeps_revisions: arguments.keep_revisions,
        is_copy,
        ..PendingRenewal::default()
    };
    let recovered = DataDir::recover(&arguments.dir, renewal).map_err(|error| match error {
        RecoverError::Open { .. } => Failure::new(format!("nothing was changed: {error}")),
        RecoverError::Write(_) => Failure::new(format!("{shown}: {error}")),
        error => Failure::new(format!("{shown}: nothing was changed: {error}")),
    })?;
    if arguments.json {
        return print_json(&as_json(&recovered));
    }
    if is_copy {
        return print(&format!(
            "member {} in this copy is now the only member of a separate cluster. The original cluster still serves.\n\
             Next: start it with the data in {shown}, and with other URLs for peers and clients than the original has.\n",
            recovered.node_id
        ));
    }
    print(&result_text(&recovered, &shown.to_string()))
}

fn as_json(recovered: &Recovered) -> serde_json::Value {
    let Recovered { node_id, cluster_id, last, commit_index, removed, at, .. } = recovered;
    json!({
        "member": format!("{}", node_id),
        "cluster_id": format!("{cluster_id:x}"),
        "last": { "term": last.term.0, "index": last.index.0 },
        "committed": commit_index.0,
        "removed": removed.iter().map(|id| format!("{id}")).collect::<Vec<_>>(),
        "membership_at": { "term": at.term.0, "index": at.index.0 },
    })
}

fn result_text(recovered: &Recovered, directory: &str) -> String {
    let Recovered { node_id, cluster_id, last, commit_index, removed, .. } = recovered;
    let removed: Vec<String> = removed.iter().map(|id| format!("{id}")).collect();
    let unsure = last.index.0.saturating_sub(commit_index.0);
    let appear = match unsure {
        0 => "All entries of this log were known to be committed.".to_owned(),
        1 => "The last entry was not known to be committed, and is committed now.".to_owned(),
        _ => format!(
            "The last {unsure} entries were not known to be committed, and are committed now."
        ),
    };
    format!(
        "member {:x} is now the only member of cluster {cluster_id:x}\n\
         Its log ends at index {}, term {}. Acknowledged writes that it lacks are lost.\n\
         {appear}\n\
         Removed: {}. Never start these members again: run `driftless data set-aside` for them.\n\
         Next: start this member with its usual options and the data in {directory}, then add \
         others with `driftless member add`.\n",
        node_id.0,
        last.index.0,
        last.term.0,
        if removed.is_empty() { "none".to_owned() } else { removed.join(", ") },
    )
}
