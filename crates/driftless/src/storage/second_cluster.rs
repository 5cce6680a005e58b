//! Keeps a member stopped that has started a cluster beside its former one (ADR 16).
//!
//! At a later start, no member of the former cluster may call in time. So the refusal is stored, as an empty file.

use crate::error::{NodeFailure, StartError};
use crate::storage::disk::RealDisk;
use crate::system::Directory;
use driftless_node::{NodeOptions, StopReason};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

/// While this file exists, the member does not start.
const REFUSED: &str = "second-cluster";
/// The name of that file once the operator has chosen the cluster of this member.
const KEPT: &str = "kept-cluster";

/// Fails if a refusal is stored in `directory`. Otherwise, passes the decision of the operator to the node.
pub(crate) fn check(directory: &Path, options: &mut NodeOptions) -> Result<(), StartError> {
    let files = RealDisk::locate(directory);
    options.replaces_earlier_cluster |= files.join(KEPT).exists();
    if files.join(REFUSED).exists() && !options.replaces_earlier_cluster {
        return Err(StartError::SecondCluster { directory: directory.to_owned() });
    }
    Ok(())
}

/// Stores the refusal in the directory `files`, if the member has ended for that reason.
pub(crate) fn record(files: &Path, outcome: &Result<(), NodeFailure>) {
    if let Err(NodeFailure::Stopped(StopReason::SecondCluster { .. })) = outcome
        && let Err(error) =
            File::create(files.join(REFUSED)).and_then(|_| Directory::open(files)?.sync())
    {
        log::error!(
            "cannot create {}, so do not restart this member: {error}",
            files.join(REFUSED).display()
        );
    }
}

/// Lifts the refusal for good. Returns false if the directory has never had one.
pub fn keep_cluster(directory: &Path) -> io::Result<bool> {
    let files = RealDisk::locate(directory);
    match fs::rename(files.join(REFUSED), files.join(KEPT)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(files.join(KEPT).exists()),
        renamed => renamed.and_then(|()| Directory::open(&files)?.sync()).map(|()| true),
    }
}
