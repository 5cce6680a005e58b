//! Writes a [`Backup`] as a snapshot file.

use crate::snapshot_stream::SnapshotPlan;
use crate::superseding::supersedes;
use crate::{Backup, BackupError};
use driftless::internal::destination;
use driftless::internal::install_backup;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::ops::ControlFlow;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

impl Backup {
    /// Writes a snapshot file, which appears when it is complete. The same backup gives the same file.
    /// Returns the new name of a file that was in the way.
    pub fn export(&self, path: &Path) -> Result<Option<PathBuf>, BackupError> {
        let path = &destination(path)
            .map_err(|error| BackupError::Write { path: path.to_owned(), error })?;
        let mut partial = path.to_owned();
        partial.as_mut_os_string().push(".part");
        let _ = fs::remove_file(&partial);
        let written =
            self.write_snapshot(&partial).and_then(|()| install_backup(&partial, path, supersedes));
        written.map_err(|error| {
            let _ = fs::remove_file(&partial);
            BackupError::Write { path: path.to_owned(), error }
        })
    }

    fn write_snapshot(&self, path: &Path) -> io::Result<()> {
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
        let mut plan = SnapshotPlan::of_backup(self).map_err(io::Error::other)?;
        let mut stream = loop {
            match plan.step().map_err(io::Error::other)? {
                ControlFlow::Continue(rest) => plan = rest,
                ControlFlow::Break(stream) => break stream,
            }
        };
        while let Some(part) = stream.next_part().map_err(io::Error::other)? {
            file.write_all(&part)?;
        }
        file.sync_all()
    }
}
