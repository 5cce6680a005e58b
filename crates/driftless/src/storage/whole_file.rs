//! Writes a file that appears only when it is complete and durable.

use crate::system::{Directory, private_file};
use std::fs::{self, File};
use std::io::{self, BufWriter, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

/// Replaces the small file at `path`. After a power loss, it has its old or its new content. Only its owner can read it.
pub fn write_durably(path: &Path, content: &[u8]) -> io::Result<()> {
    write(path, |mut file| file.write_all(content))
}

/// Lets `write` fill a file under another name, and renames it to `path`. A link at `path` stays, and its target
/// is replaced.
pub(crate) fn write(path: &Path, write: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
    write_backup(path, write, |_, _| true).map(drop)
}

/// Like [`write`], but ends with [`install_backup`].
pub(crate) fn write_backup(
    path: &Path,
    write: impl FnOnce(&File) -> io::Result<()>,
    supersedes: impl FnOnce(&Path, &Path) -> bool,
) -> io::Result<Option<PathBuf>> {
    let path = destination(path)?;
    let mut partial = path.as_os_str().to_owned();
    partial.push(format!(".{:08x}.partial", getrandom::u32()?));
    let file = private_file().create_new(true).open(&partial)?;
    let written = write(&file).and_then(|()| file.sync_all());
    written.and_then(|()| install_backup(partial.as_ref(), &path, supersedes)).inspect_err(|_| {
        let _ = fs::remove_file(&partial);
    })
}

/// The file that a write to `path` creates or replaces. A link leads to it, even if it does not exist yet. A device, a pipe
/// or a directory is refused, because a rename would destroy it.
pub fn destination(path: &Path) -> io::Result<PathBuf> {
    match path.metadata() {
        Ok(found) if found.is_file() => path.canonicalize(),
        Ok(found) if found.is_dir() => Err(io::Error::new(
            ErrorKind::IsADirectory,
            "it is a directory, and not a regular file",
        )),
        Ok(_) => Err(io::Error::new(
            ErrorKind::InvalidInput,
            "it exists, and is not a regular file: choose another name",
        )),
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        Err(_) => match path.read_link() {
            Ok(target) => destination(&path.with_file_name("").join(target)),
            Err(_) => Ok(path.to_owned()),
        },
    }
}

/// Renames the durable file `new` to `path`. A file that is in the way is replaced only if it is empty, or if
/// `supersedes(new, path)` proves it to be an older backup of the same history. Otherwise it gets another name, which
/// is returned.
pub fn install_backup(
    new: &Path,
    path: &Path,
    supersedes: impl FnOnce(&Path, &Path) -> bool,
) -> io::Result<Option<PathBuf>> {
    let mut kept = None;
    if path.metadata().is_ok_and(|it| it.is_file() && it.len() > 0) && !supersedes(new, path) {
        let mut names =
            (1..=u32::MAX).map(|number| path.with_added_extension(format!("kept-{number}")));
        let free =
            names.find(|name| name.symlink_metadata().is_err()).ok_or(ErrorKind::AlreadyExists)?;
        fs::rename(path, &free)?;
        kept = Some(free);
    }

    fs::rename(new, path)?;
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    Directory::open(directory.unwrap_or(Path::new(".")))?.sync()?;
    Ok(kept)
}

/// The notice for a file that [`install_backup`] has kept.
pub fn kept_notice(kept: &Path) -> String {
    format!(
        "the previous file may not be an older backup of this cluster, so it is kept as {}",
        kept.display()
    )
}

/// A file is synced after this many bytes. One large sync would delay those of the log, if both are on the same disk.
pub(super) const SYNC_EVERY_BYTES: u64 = 8 << 20;

/// Appends all of `content` to `file`, and returns its length.
pub(crate) fn copy(content: &mut dyn Read, file: &File) -> io::Result<u64> {
    let mut out = BufWriter::with_capacity(256 << 10, file);
    let mut length = 0;
    loop {
        let copied = io::copy(&mut content.take(SYNC_EVERY_BYTES), &mut out)?;
        length += copied;
        if copied < SYNC_EVERY_BYTES {
            out.flush()?;
            return Ok(length);
        }
        file.sync_data()?;
    }
}
