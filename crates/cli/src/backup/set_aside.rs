//! `driftless backup set-aside`: makes room for the backup of another history.

use crate::failure::{Context as _, Failure};
use crate::output::print;
use clap::Args;
use driftless_backup::continuous::BackupDirectory;
use driftless_backup::internal::is_file_of_backup;
use driftless_member::data_dir::Replacement;
use rustix::io::Errno;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, lchown};
use std::path::{Path, PathBuf};

/// The beginning of the names of this command's folders in the directory.
const PREFIX: &str = "set-aside.";

/// Move the files of a stopped backup aside, so that a new backup begins after a restore
#[derive(Args)]
#[command(after_help = "\
The files move to DIRECTORY.LABEL, from which their moments can still be restored. If DIRECTORY is a
mount point, they move to DIRECTORY/set-aside.LABEL. A second call with the same label changes nothing.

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
    let mut beside: PathBuf = directory.components().collect();
    beside.as_mut_os_string().push(format!(".{label}"));
    let inside = directory.join(format!("{PREFIX}{label}"));
    let shown = directory.display();
    let failed = format!("cannot set the backup in {shown} aside");
    if let Some(kept) = [&beside, &inside].into_iter().find(|it| it.exists()) {
        check_is_backup(kept)?;
        sync(&kept.with_file_name(".")).context(failed)?;
        return print(&format!(
            "{} already exists, so nothing was changed. To set the backup aside again, choose a new \
             label.\n",
            kept.display()
        ));
    }
    check_is_backup(&directory)?;
    let _reserved = BackupDirectory::reserve(&directory)?;
    let staged = directory.join(format!("{PREFIX}{label}.new"));
    stage(&directory, &staged).context(&failed)?;
    let kept = match rustix::fs::rename(&staged, &beside) {
        Err(Errno::XDEV | Errno::ACCESS | Errno::ROFS) => {
            fs::rename(&staged, &inside).map(|()| inside)
        }
        renamed => renamed.map(|()| beside).map_err(io::Error::from),
    };
    let kept = kept.context(&failed)?;
    sync(&kept.with_file_name(".")).and_then(|()| sync(&directory)).context(failed)?;
    print(&format!(
        "The old backup is in {}. `backup run` begins a new one in {shown}.\n",
        kept.display()
    ))
}

/// Accepts the directory of a backup, also one that has not saved anything yet.
fn check_is_backup(directory: &Path) -> Result<(), Failure> {
    let mut names = names_in(directory).context(format!("cannot read {}", directory.display()))?;
    names.retain(|name| name != "lost+found");
    if names.is_empty()
        || names.iter().any(|name| is_file_of_backup(name) || name.starts_with(PREFIX))
    {
        return Ok(());
    }
    Err(Failure::new(format!(
        "{} has other files, and none of a backup, so nothing was changed: check the path",
        directory.display()
    )))
}

/// Moves the files of the backup to a folder with the same owner. The operator's own files stay.
fn stage(directory: &Path, staged: &Path) -> io::Result<()> {
    if staged.is_symlink() {
        return Err(io::Error::other(format!("{} is a symbolic link", staged.display())));
    }
    DirBuilder::new().recursive(true).mode(0o700).create(staged)?;
    let owner = directory.metadata()?;
    let _ = lchown(staged, Some(owner.uid()), Some(owner.gid()));
    for name in names_in(directory)?.iter().filter(|name| is_file_of_backup(name)) {
        fs::rename(directory.join(name), staged.join(name))?;
    }
    sync(staged).and_then(|()| sync(directory))
}

fn names_in(directory: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(directory)?
        .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
        .collect()
}

fn sync(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}
