//! The operations that change a data directory. Their errors name the file. Tests run them on a
//! [simulated disk](super::simulated).

use rustix::fs::{CWD, FlockOperation, RenameFlags, flock, renameat_with};
use rustix::io::Errno;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

#[cfg(test)]
use super::simulated::perform;

/// The effect of an operation on the disk.
#[derive(Clone, Copy)]
#[cfg_attr(not(test), expect(dead_code, reason = "only the simulated disk reads it"))]
pub(super) enum Effect<'a> {
    Allocates,
    Renames,
    Syncs(&'a Path),
}

#[cfg(not(test))]
fn perform<T>(_: Effect<'_>, operation: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    operation()
}

/// Adds the path to an error.
pub(super) fn naming(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

pub(super) fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

/// The sorted names in a folder, which may be missing.
pub(super) fn names_in(folder: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if is_missing(&error) => return Ok(Vec::new()),
        entries => entries.map_err(naming(folder))?,
    };
    let mut names = Vec::new();
    for entry in entries {
        names.extend(entry.map_err(naming(folder))?.file_name().into_string());
    }
    names.sort();
    Ok(names)
}

/// Whether a folder is a mount point, and so cannot be renamed. A bind mount may have the device number of its
/// parent. A rename of `.` always fails, but Linux first checks whether it would cross mounts.
pub(super) fn is_mount_point(folder: &Path) -> bool {
    !folder.is_symlink()
        && rustix::fs::rename(folder.join("."), folder.join("../.")) == Err(Errno::XDEV)
}

pub(super) fn file_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).mode(0o600);
    options
}

/// Locks a file exclusively. `None` if another process has locked it. On NFS, that needs a file that is open for writing.
pub(super) fn try_lock(path: &Path) -> io::Result<Option<File>> {
    let file = file_options().open(path).map_err(naming(path))?;
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(Some(file)),
        Err(Errno::WOULDBLOCK) => Ok(None),
        Err(error) => Err(naming(path)(error.into())),
    }
}

/// Creates a file that does not exist.
pub(super) fn create_file(path: &Path) -> io::Result<File> {
    perform(Effect::Allocates, || file_options().create_new(true).open(path)).map_err(naming(path))
}

pub(super) fn copy(from: &mut impl io::Read, to: &mut File) -> io::Result<()> {
    perform(Effect::Allocates, || io::copy(from, to).map(drop))
}

/// Replaces the content of a file in one step, by way of the file `new`. Its folder is not synced.
pub(super) fn replace(path: &Path, new: &Path, mut content: &[u8]) -> io::Result<()> {
    let create = || file_options().create(true).truncate(true).open(new);
    let written =
        perform(Effect::Allocates, create).and_then(|mut file| copy(&mut content, &mut file));
    written.map_err(naming(new))?;
    sync(new)?;
    rename(new, path)
}

/// Creates a directory and its parents durably.
pub(super) fn create_directory(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let missing = path.ancestors().take_while(|path| !path.is_dir()).count();
    if missing > 0 {
        perform(Effect::Allocates, || DirBuilder::new().recursive(true).mode(0o700).create(&path))
            .map_err(naming(&path))?;
    }
    path.ancestors().skip(1).take(missing).try_for_each(sync)
}

pub(super) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    perform(Effect::Renames, || fs::rename(from, to)).map_err(|error| {
        let text = format!("cannot rename {} to {}: {error}", from.display(), to.display());
        io::Error::new(error.kind(), text)
    })
}

/// Exchanges a folder and a file, which may be missing. In between, etcd would start without its
/// database, so this is one step if the file system can do that.
pub(super) fn exchange(folder: &Path, file: &Path) -> io::Result<()> {
    let at_once = || Ok(renameat_with(CWD, folder, CWD, file, RenameFlags::EXCHANGE));
    match perform(Effect::Renames, at_once)? {
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP | Errno::NOENT) if folder.exists() => {
            remove(file).and_then(|()| rename(folder, file))
        }
        exchanged => exchanged.map_err(|error| naming(folder)(error.into())),
    }
}

/// Removes a file or a folder, if it exists.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    let removed = match path.symlink_metadata() {
        Ok(found) if found.is_dir() => perform(Effect::Renames, || fs::remove_dir_all(path)),
        Ok(_) => perform(Effect::Renames, || fs::remove_file(path)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    };
    removed.map_err(naming(path))
}

/// Makes the content of a file durable, or the names in a folder.
pub(super) fn sync(path: &Path) -> io::Result<()> {
    sync_open(&File::open(path).map_err(naming(path))?, path)
}

/// Syncs an open file.
pub(super) fn sync_open(file: &File, path: &Path) -> io::Result<()> {
    perform(Effect::Syncs(path), || file.sync_all()).map_err(naming(path))
}
