//! The file with the values of the store, and the thread that writes it. `driftless_kv` decides about its content.

mod system;
#[cfg(test)]
mod tests;
mod thread;

pub use thread::ValueThread;

use driftless_kv::ValueStorage;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::thread::Thread;

/// The name of the file among the files of a member.
pub(crate) const VALUES: &str = "values";
/// An empty file. It says that a read has failed, so that the next start verifies all values.
pub(crate) const SUSPECT: &str = "values.suspect";

/// A value file.
pub type Values = Arc<dyn ValueStorage>;

/// A file without a name in `directory`, for an owner that moves the values itself.
pub fn temporary(directory: &Path) -> Values {
    Arc::new(ValueFile::new(directory, Kind::Temporary))
}

/// The file of the member that is being restored in `files`.
pub(crate) fn of_new_member(files: &Path) -> Values {
    Arc::new(ValueFile::new(files, Kind::OfNewMember))
}

/// The file of the stopped member whose directory `files` the caller has locked, or else a temporary one.
pub(crate) fn of_stopped_member(files: &Path, verification: Verification) -> Values {
    let exists = files.join(VALUES).exists();
    let kind = if exists { Kind::OfStoppedMember(verification) } else { Kind::Temporary };
    Arc::new(ValueFile::new(files, kind))
}

/// The file of a stopped member, which is only read, and always suspect.
pub(crate) fn to_verify(files: &Path) -> Values {
    Arc::new(ValueFile::new(files, Kind::ToVerify))
}

/// When the load of a checkpoint reads all values.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verification {
    IfSuspect,
    Always,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    OfServer,
    OfStoppedMember(Verification),
    OfNewMember,
    ToVerify,
    Temporary,
}

struct ValueFile {
    directory: PathBuf,
    kind: Kind,
    /// Created by the first write, so that a member also starts on a full disk.
    file: OnceLock<File>,
    thread: OnceLock<Thread>,
    /// Whether the last write has failed or was refused.
    has_failed: AtomicBool,
}

impl ValueFile {
    fn new(directory: &Path, kind: Kind) -> Self {
        let (file, thread) = (OnceLock::new(), OnceLock::new());
        Self { directory: directory.to_owned(), kind, file, thread, has_failed: false.into() }
    }

    fn open(&self, creates: bool) -> io::Result<&File> {
        if let Some(file) = self.file.get() {
            return Ok(file);
        }
        let file = match self.kind {
            Kind::Temporary if creates => tempfile::tempfile_in(&self.directory)?,
            Kind::Temporary => return Err(io::ErrorKind::NotFound.into()),
            Kind::ToVerify => File::open(self.directory.join(VALUES))?,
            Kind::OfServer | Kind::OfStoppedMember(_) | Kind::OfNewMember => {
                let mut options = OpenOptions::new();
                let options = options.read(true).write(true).create(creates).mode(0o600);
                let file = options.open(self.directory.join(VALUES))?;
                // Also for an existing file: its process may have been killed before this step.
                File::open(&self.directory)?.sync_all()?;
                file
            }
        };
        Ok(self.file.get_or_init(|| file))
    }

    /// A temporary file leaves twice its size to the output of its command, and to other programs.
    fn check_space(&self, offset: u64) -> io::Result<()> {
        let needed = offset.saturating_mul(2);
        if self.kind == Kind::Temporary && self.available_bytes().is_some_and(|it| it < needed) {
            let text = format!("less than {} MiB are free", needed >> 20);
            return Err(io::Error::new(io::ErrorKind::StorageFull, text));
        }
        Ok(())
    }

    /// Logs the first of several failures. A restore reports them itself.
    fn note_failure(&self, why: &dyn std::fmt::Display) {
        if !self.has_failed.swap(true, Relaxed) && self.kind != Kind::OfNewMember {
            log::warn!(
                "more values than --value-cache-bytes stay in memory, because they cannot be \
                 written to {}: {why}",
                self.directory.display()
            );
        }
    }
}

impl ValueStorage for ValueFile {
    fn name(&self) -> String {
        match self.kind {
            Kind::Temporary => format!("a temporary file in {}", self.directory.display()),
            _ => self.directory.join(VALUES).display().to_string(),
        }
    }

    fn length(&self) -> io::Result<u64> {
        match self.open(false).and_then(File::metadata) {
            Ok(metadata) => Ok(metadata.len()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(error) => Err(io::Error::new(error.kind(), format!("{}: {error}", self.name()))),
        }
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.open(false)?.read_exact_at(buffer, offset)
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        system::read_cached(self.open(false)?, buffer, offset)
    }

    fn prefetch(&self, range: Range<u64>) {
        self.file.get().inspect(|file| system::prefetch(file, &range));
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let opened = self.check_space(offset).and_then(|()| self.open(true));
        let written = opened.and_then(|file| file.write_all_at(bytes, offset));
        match &written {
            Ok(()) => self.has_failed.store(false, Relaxed),
            Err(error) => self.note_failure(error),
        }

        // No thread syncs such a file while it grows.
        if let Some(file) = self.file.get().filter(|_| self.kind == Kind::OfNewMember) {
            system::begin_write_back(file, &(offset..offset + bytes.len() as u64));
        }
        written
    }

    fn sync(&self) -> io::Result<()> {
        let synced = self.file.get().map_or(Ok(()), File::sync_data);
        if let (Err(error), Kind::OfServer) = (&synced, self.kind) {
            // The kernel may have dropped values that are not in memory any more. The log still has them.
            log::error!(
                "this member stops, because it cannot sync {}: {error}. Check the disk of the data \
                 directory, and restart the member",
                self.name()
            );
            std::process::exit(1)
        }
        synced
    }

    fn discard(&self, range: Range<u64>) {
        self.file.get().inspect(|file| system::discard(file, &range));
    }

    fn truncate(&self, length: u64) {
        let _ = self.file.get().map(|file| file.set_len(length));
    }

    fn available_bytes(&self) -> Option<u64> {
        let disk = rustix::fs::statvfs(&self.directory).ok().filter(|disk| disk.f_blocks > 0)?;
        Some(disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    fn request_transfer(&self) {
        self.thread.get().inspect(|thread| thread.unpark());
    }

    fn value_lost(&self, error: io::Error) -> ! {
        // A command may be half applied, so no other thread may continue either.
        if matches!(self.kind, Kind::Temporary | Kind::OfNewMember) {
            // Only the server has a logger.
            eprintln!("driftless: cannot read a value from {error}. Check that disk");
            std::process::exit(1)
        }

        let mut options = OpenOptions::new();
        let marked =
            options.append(true).create(true).mode(0o600).open(self.directory.join(SUSPECT));
        let marked = marked.and_then(|_| File::open(&self.directory)?.sync_all());
        if self.kind == Kind::OfServer {
            log::error!(
                "this member stops, because it cannot read a value from {error}. Check the disk of the \
                 data directory, and restart the member. It then verifies all values, and replaces \
                 damaged ones by the store of another member"
            );
        } else {
            eprintln!(
                "driftless: cannot read a value from {error}. Repeat the command, which then verifies all values first"
            );
        }
        if let Err(error) = marked {
            log::error!("create the empty file {SUSPECT} beside it before the restart: {error}");
        }
        std::process::exit(1)
    }

    fn is_suspect(&self) -> bool {
        matches!(self.kind, Kind::ToVerify | Kind::OfStoppedMember(Verification::Always))
            || self.directory.join(SUSPECT).exists()
    }

    fn clear_suspicion(&self) {
        if matches!(self.kind, Kind::OfServer | Kind::OfStoppedMember(_)) {
            // If the file stays, the next start verifies the values again.
            let _ = fs::remove_file(self.directory.join(SUSPECT));
        }
    }
}
