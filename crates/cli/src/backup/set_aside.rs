//! `driftless backup set-aside`: makes room for the backup of another history.

use crate::failure::{Context as _, Failure};
use crate::output::print;
use clap::Args;
use driftless_backup::continuous::{BackupDirectory, is_file_of_backup};
use driftless_server_data::data_dir::Replacement;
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
        sync(&kept.with_file_name(".")).context(failed)?;
        return print(&format!(
            "{} already exists, so nothing was changed. To set the backup aside again, choose a new \
             label.\n",
            kept.display()
        ));
    }
    let staged = directory.join(format!("{PREFIX}{label}.new"));
    if !staged.exists() {
        check_not_interrupted(&directory)?;
        if !has_backup(&directory)? {
            return print(&format!("{shown} has no new backup, so nothing was changed.\n"));
        }
    }
    let _reserved = BackupDirectory::reserve(&directory)?;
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

/// Fails for a directory without a backup, unless an earlier one was set aside from it.
fn has_backup(directory: &Path) -> Result<bool, Failure> {
    let names = names_in(directory).context(format!("cannot read {}", directory.display()))?;
    if names.iter().any(|name| is_file_of_backup(name)) {
        return Ok(true);
    }
    let (own, parent) = (
        directory.file_name().unwrap_or_default().to_string_lossy(),
        directory.with_file_name("."),
    );
    let is_kept = |name: &String| {
        let has_files = || {
            names_in(&parent.join(name)).is_ok_and(|all| all.iter().any(|it| is_file_of_backup(it)))
        };
        name.starts_with(&format!("{own}.")) && has_files()
    };
    if names.iter().any(|name| name.starts_with(PREFIX))
        || names_in(&parent).is_ok_and(|all| all.iter().any(is_kept))
    {
        return Ok(false);
    }
    Err(Failure::new(format!(
        "{} has no files of a backup, so nothing was changed: check the path and its volume",
        directory.display()
    )))
}

/// The files of a new backup would have the same names as those that are half moved.
pub(super) fn check_not_interrupted(directory: &Path) -> Result<(), Failure> {
    let names = names_in(directory).unwrap_or_default();
    match names.iter().find_map(|name| name.strip_prefix(PREFIX)?.strip_suffix(".new")) {
        Some(label) => Err(Failure::new(format!(
            "`driftless backup set-aside {} {label}` was interrupted: repeat it",
            directory.display()
        ))),
        None => Ok(()),
    }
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
        if staged.join(name).exists() {
            return Err(io::Error::other(format!("{} has another file {name}", staged.display())));
        }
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
