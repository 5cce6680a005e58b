//! Writes a file that appears only when it is complete and durable.

use crate::system::{Directory, private_file};
use std::fs::{self, File};
use std::io::{self, BufWriter, ErrorKind, Read, Write};
use std::path::Path;

/// Replaces the small file at `path`. After a power loss, it has its old or its new content. Only its owner can read it.
pub fn write_durably(path: &Path, content: &[u8]) -> io::Result<()> {
    write(path, |mut file| file.write_all(content))
}

/// Lets `write` fill a file under another name, and renames it to `path`. A link at `path` stays, and its target
/// is replaced.
pub(crate) fn write(path: &Path, write: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
    let path = match path.symlink_metadata() {
        Ok(_) if path.is_file() => path.canonicalize()?,
        Ok(_) => {
            return Err(io::Error::new(
                ErrorKind::InvalidInput,
                "it exists, and is not a regular file: choose another name",
            ));
        }
        Err(_) => path.to_owned(),
    };
    let mut partial = path.as_os_str().to_owned();
    partial.push(format!(".{:08x}.partial", getrandom::u32()?));
    let file = private_file().create_new(true).open(&partial)?;
    if let Err(error) =
        write(&file).and_then(|()| file.sync_all()).and_then(|()| fs::rename(&partial, &path))
    {
        let _ = fs::remove_file(&partial);
        return Err(error);
    }
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    Directory::open(directory.unwrap_or(Path::new(".")))?.sync()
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
