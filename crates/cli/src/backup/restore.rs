//! `driftless backup restore` and `export`: a data directory or a snapshot file with the state of a
//! moment.

use super::moment::{self, describe};
use crate::failure::{Context as _, Failure};
use crate::output::notify_kept;
use crate::output::{notify, print};
use crate::snapshot::RestoreOptions;
use crate::time::parse_time;
use clap::Args;
use driftless_backup::continuous::{BackupDirectory, Moment, is_file_of_backup};
use driftless_backup::{Backup, BackupError};
use driftless_server_data::value_file::{self, Values};
use std::path::PathBuf;

/// Create the data directory of a member of a new cluster with the state of any moment
#[derive(Args)]
#[command(after_help = "\
Without --revision and --time, it is the last moment of the backup. For a cluster with several members,
run this command for each of them with the same --revision. The other options are those of
`driftless snapshot restore`.

Examples:
  driftless backup restore ./backup --data-dir ./restored
  driftless backup restore ./backup --time '2026-12-21 15:00' --data-dir ./restored
  driftless backup restore ./backup --revision 48211 --data-dir ./restored")]
pub(crate) struct RestoreArguments {
    #[command(flatten)]
    source: MomentArguments,
    #[command(flatten)]
    options: RestoreOptions,
}

/// Write the state of any moment as a snapshot file
#[derive(Args)]
#[command(after_help = "\
Without --revision and --time, it is the last moment of the backup. Copy the file to the members,
and restore it there with `driftless snapshot restore`.

Example:
  driftless backup export ./backup moment.db --time '2026-12-21 15:00'")]
pub(crate) struct ExportArguments {
    #[command(flatten)]
    source: MomentArguments,
    /// The snapshot file, which is replaced if it exists
    file: PathBuf,
}

#[derive(Args)]
struct MomentArguments {
    /// The directory of the backup
    directory: PathBuf,
    /// The last revision to restore
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
    revision: Option<i64>,
    /// The time of the state, such as 2026-12-21T15:00:00Z, '2026-12-21 15:00', 15:00 or
    /// '10 minutes ago'. Without an offset, it is in the local time zone
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with = "revision")]
    time: Option<i64>,
    /// If the backup lacks the users and roles of the moment, restore those from before their change
    #[arg(long)]
    accept_older_users: bool,
}

pub(super) fn run(RestoreArguments { source, options }: &RestoreArguments) -> Result<(), Failure> {
    let (backup, moment) = source.find()?;
    // The time of the last moment advances while the backup of an idle cluster runs.
    let describe = || Ok(format!("revision {} of {}", moment.revision, backup.path().display()));
    options.create(describe, |bump_revision, values| {
        source.load(&backup, moment, bump_revision, values)
    })
}

pub(super) fn export(ExportArguments { source, file }: &ExportArguments) -> Result<(), Failure> {
    let (backup, moment) = source.find()?;
    let beside = std::path::absolute(file).context(file.display())?.with_file_name(".");
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    if is_file_of_backup(&name) && beside.canonicalize().ok() == backup.path().canonicalize().ok() {
        let text = "has the name of a file of the backup: choose another name or another directory";
        return Err(Failure::new(format!("{} {text}", file.display())));
    }
    let kept = source.load(&backup, moment, 0, &value_file::temporary(&beside))?.export(file)?;
    notify_kept(kept.as_deref());
    print(&format!("{} has {}\n", file.display(), describe(&moment)))
}

impl MomentArguments {
    fn find(&self) -> Result<(BackupDirectory, Moment), Failure> {
        let backup = BackupDirectory::open(&self.directory)?;
        let moment = moment::find(&backup, self.revision, self.time, "--revision")?;
        Ok((backup, moment))
    }

    fn load(
        &self,
        backup: &BackupDirectory,
        moment: Moment,
        bump_revision: u64,
        values: &Values,
    ) -> Result<Backup, BackupError> {
        let loaded = backup.load(moment, bump_revision, values, self.accept_older_users)?;
        if loaded.has_unchecked_users {
            notify(
                "an earlier release wrote this log, or the cluster is etcd 3.4. The users, \
                 the roles and whether authentication is enabled are those of the snapshot before \
                 the moment: check them after the start",
            );
        }
        Ok(loaded)
    }
}
