//! `driftless hand-back`: turns the data directory of a stopped member into that of etcd.

use crate::failure::Failure;
use crate::output::print;
use crate::owner::KeepOwner;
use clap::Args;
use driftless_backup::hand_back::{
    ClusterVersion, HandBackError, HandBackOptions, HandedBack, Written, hand_back,
};
use driftless_server_data::data_dir::{Inventory, PendingRenewal};
use std::path::PathBuf;

/// Turn the data directory of a stopped member into that of an etcd member
#[derive(Args)]
#[command(after_help = "\
Stop one member, run this command, and start etcd (3.5 to 3.7) there with the same options. Then
continue with the next member. The side that has a majority of the members serves, and no
acknowledged write is lost. If the command is interrupted, repeat it.

Example:
  driftless hand-back /var/lib/etcd")]
pub(crate) struct HandBackArguments {
    /// The data directory of the member, which must not be running
    dir: PathBuf,
    /// The directory for the write-ahead log; the default is the member's last --wal-dir
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// The cluster version; an older etcd does not start [default: the version before the
    /// takeover; 3.5 on a member that was added later]
    #[arg(long, value_name = "VERSION")]
    cluster_version: Option<ClusterVersion>,
    /// etcd's option of this name [default: the number of members added as learners, or 1]
    #[arg(long, value_name = "COUNT")]
    max_learners: Option<usize>,
    /// etcd's option of this name. The command refuses if etcd's database would exceed it [default:
    /// the value with which the member has last run]
    #[arg(long, value_name = "BYTES", allow_negative_numbers = true)]
    quota_backend_bytes: Option<i64>,
}

/// Converts the directory for etcd.
pub(crate) fn run(arguments: &HandBackArguments) -> Result<(), Failure> {
    let shown = arguments.dir.display();
    let failed = |error| match error {
        HandBackError::Interrupted(_) => Failure::new(format!("{shown}: {error}")),
        HandBackError::Open(_) | HandBackError::Io(_) if !arguments.dir.join("member").is_dir() => {
            Failure::new(format!(
                "{shown} was not handed back: {error}. Name the member's --data-dir, which has a folder `member`"
            ))
        }
        error => Failure::new(format!("{shown} was not handed back: {error}")),
    };
    let _owner = KeepOwner::of(&arguments.dir, arguments.wal_dir.as_deref());
    let mut options = HandBackOptions::default();
    options.wal_directory.clone_from(&arguments.wal_dir);
    options.cluster_version = arguments.cluster_version;
    options.learners_max = arguments.max_learners;
    options.quota_bytes = arguments.quota_backend_bytes;
    let risk = Inventory::read(&arguments.dir, None).ok().and_then(|inventory| {
        Some(format!(
            "Warning: the restore {} has kept the cluster ID. Do not start etcd on a member that has missed \
             that restore or its undo: etcd would not keep it out, and could serve its data. Replace that \
             member first.\n",
            inventory.restore_with_same_ids()?
        ))
    });
    let unrenewed = PendingRenewal::read(&arguments.dir).ok().flatten().filter(|it| !it.keeps_revisions).map(|_| {
        "Warning: this member has not served since its restore or recovery, so its revision was not raised. Restart all \
         clients that watch or cache keys.\n"
    });
    let HandedBack { written, kept } = hand_back(&arguments.dir, &options).map_err(failed)?;
    let content = written.map(|Written { owner, revision, committed, last }| {
        format!(
            "Member {:x} of cluster {:x} has revision {revision}. Later entries, which etcd's leader \
             commits or replaces: {}.\n",
            owner.node_id,
            owner.cluster_id,
            last.index.0 - committed.index.0,
        )
    });
    let kept: Vec<String> = kept.iter().map(|folder| folder.display().to_string()).collect();
    let kept = (!kept.is_empty()).then(|| {
        let folders = kept.join(" and ");
        format!(
            "The files of Driftless are in {folders}. Keep them until etcd serves on all members.\n"
        )
    });
    let log = arguments.wal_dir.as_ref().map(|it| format!(", and --wal-dir {}", it.display()));
    print(&format!(
        "{shown} belongs to etcd\n{}{}{}{}Next: start etcd with this member's usual options{}.\n",
        content.unwrap_or_default(),
        kept.unwrap_or_default(),
        risk.unwrap_or_default(),
        unrenewed.unwrap_or_default(),
        log.unwrap_or_default(),
    ))
}
