//! `driftless log verify`: checks a data directory offline.

use crate::failure::{Context, Failure};
use crate::output::print;
use clap::{Args, Subcommand};
use driftless_server::RealDisk;
use driftless_sim::node::log::{Disk, DiskFile, OpenError, Report, verify};
use rustix::fs::{FlockOperation, flock};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// Inspect a member's log on disk
#[derive(Subcommand)]
pub(crate) enum LogCommand {
    Verify(VerifyArguments),
}

/// Check a data directory without changing it
#[derive(Args)]
#[command(after_help = "\
Shows the member, the content of its log, and any damage. The member must not be
running. Exit code 1 if there is damage.

Example:
  driftless log verify ./driftless-data/n1")]
pub(crate) struct VerifyArguments {
    /// The data directory of one member
    dir: PathBuf,
}

/// Runs it.
pub(crate) fn run(command: &LogCommand) -> Result<(), Failure> {
    let LogCommand::Verify(VerifyArguments { dir }) = command;
    let report = report(dir)?;
    print(&format!("{}\n", report.to_string().trim_end()))?;
    if report.is_whole() {
        Ok(())
    } else {
        Err(Failure::new(format!("{} is damaged; see above", dir.display())))
    }
}

/// The content of a data directory.
pub(crate) fn report(directory: &Path) -> Result<Report, Failure> {
    Ok(verify(&ReadOnly::open(directory)?))
}

/// A data directory that is only read.
struct ReadOnly {
    directory: PathBuf,
    /// Prevents the member from starting meanwhile.
    _lock: Option<File>,
}

impl ReadOnly {
    fn open(directory: &Path) -> Result<Self, Failure> {
        let shown = directory.display();
        if !directory.metadata().context(format!("cannot read {shown}"))?.is_dir() {
            return Err(Failure::new(format!(
                "{shown} is not a directory: specify the data directory of a member"
            )));
        }
        let directory = RealDisk::locate(directory);
        if directory.join("restoring").exists() {
            return Err(Failure::new(format!("{shown}: {}", OpenError::RestoreInterrupted)));
        }
        let lock = File::open(directory.join("lock")).ok();
        if let Some(lock) = &lock
            && let Err(error) = flock(lock, FlockOperation::NonBlockingLockShared)
        {
            return Err(Failure::new(format!(
                "{shown} cannot be locked ({error}): the member seems to be running. Stop it \
                 first: a directory cannot be verified while it changes."
            )));
        }
        Ok(Self { directory, _lock: lock })
    }
}

fn refused<T>() -> io::Result<T> {
    Err(io::Error::new(io::ErrorKind::ReadOnlyFilesystem, "the directory is only read"))
}

impl Disk for ReadOnly {
    type File = ReadOnlyFile;

    fn open(&self, name: &str) -> io::Result<ReadOnlyFile> {
        File::open(self.directory.join(name)).map(ReadOnlyFile)
    }

    fn create(&self, _name: &str) -> io::Result<ReadOnlyFile> {
        refused()
    }

    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        let entries = match std::fs::read_dir(self.directory.join(directory)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut names = Vec::new();
        for entry in entries {
            let entry = entry?;
            // Other programs' files may have names that are not valid text.
            if let (true, Ok(name)) =
                (entry.file_type()?.is_file(), entry.file_name().into_string())
            {
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn rename(&self, _from: &str, _to: &str) -> io::Result<()> {
        refused()
    }

    fn remove(&self, _name: &str) -> io::Result<()> {
        refused()
    }

    /// The files are synced before they are read. This does not change them.
    fn sync_directory(&self, directory: &str) -> io::Result<()> {
        File::open(self.directory.join(directory))?.sync_all()
    }

    fn available(&self) -> io::Result<u64> {
        Ok(0)
    }
}

struct ReadOnlyFile(File);

impl DiskFile for ReadOnlyFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }

    fn write_at(&mut self, _bytes: &[u8], _offset: u64) -> io::Result<()> {
        refused()
    }

    fn sync(&mut self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn set_len(&mut self, _len: u64) -> io::Result<()> {
        refused()
    }
}
