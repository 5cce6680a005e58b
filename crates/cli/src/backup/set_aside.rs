//! `driftless backup set-aside`: makes room for the backup of another history.

use crate::failure::{Context as _, Failure};
use crate::output::print;
use clap::Args;
use driftless_backup::continuous::BackupDirectory;
use driftless_member::data_dir::Replacement;
use std::fs::{self, File};
use std::path::PathBuf;

/// Rename the directory of a stopped backup, so that a new backup begins after a restore
#[derive(Args)]
#[command(after_help = "\
The directory becomes DIRECTORY.LABEL, from which its moments can still be restored. A second call
with the same label changes nothing.

Example:
  driftless backup set-aside ./backup 2026-12-21")]
pub(crate) struct SetAsideArguments {
    /// The directory of the backup
    directory: PathBuf,
    /// A label of your choice, such as that of the restore
    #[arg(value_parser = Replacement::parse_label)]
    label: String,
}

pub(super) fn run(arguments: &SetAsideArguments) -> Result<(), Failure> {
    let SetAsideArguments { directory, label } = arguments;
    let directory = std::path::absolute(directory).context(directory.display())?;
    let mut kept: PathBuf = directory.components().collect();
    kept.as_mut_os_string().push(format!(".{label}"));
    let (shown, shown_kept) = (directory.display(), kept.display());
    let failed = format!("cannot rename {shown} to {shown_kept}");
    let text = if kept.exists() {
        format!(
            "{shown_kept} already exists, so nothing was changed. To set the backup aside again, \
             choose a new label.\n"
        )
    } else {
        let _reserved = BackupDirectory::reserve(&directory)?;
        fs::rename(&directory, &kept).context(&failed)?;
        format!("The old backup is in {shown_kept}. `backup run` begins a new one in {shown}.\n")
    };
    File::open(kept.with_file_name(".")).and_then(|parent| parent.sync_all()).context(failed)?;
    print(&text)
}
