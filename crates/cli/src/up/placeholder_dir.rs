//! A temporary directory for a process whose data directory was deleted.
//!
//! The process continues with its open files until it needs another one. That happens at the
//! latest when a peer restarts: the member then updates a file, and stops if it cannot. So it
//! gets a directory with just enough files to continue until it is replaced, and without any
//! that could be mistaken for its data.

use super::recovery::{BOOTS, PEERS, has_data};
use std::fs::{DirBuilder, OpenOptions};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::sleep;

const SNAPSHOTS: &str = "snapshots";

/// How often to check whether the deletion is complete.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The directory. It is removed when this is dropped, unless it contains other files.
pub(crate) struct PlaceholderDir {
    data_dir: PathBuf,
    /// The place of the files, in `data_dir` or equal to it.
    directory: PathBuf,
}

impl PlaceholderDir {
    /// Creates the `directory` of the files in `data_dir`, once the old one is deleted or empty.
    pub(crate) async fn build(data_dir: &Path, directory: &Path, pid: i32) -> Self {
        // A deletion that is still in progress would fail at the new files, or delete them.
        let outermost = directory.ancestors().take_while(|path| *path != data_dir).last();
        let deleted = outermost.unwrap_or(data_dir);
        while std::fs::read_dir(deleted).is_ok_and(|mut entries| entries.next().is_some()) {
            sleep(CHECK_INTERVAL).await;
        }
        // Errors are ignored: without the directory, the process still has its open files.
        let _ = DirBuilder::new().recursive(true).mode(0o700).create(directory.join(SNAPSHOTS));
        // `PEERS` is created last: it marks the directory as complete for the supervisors.
        let last = [BOOTS, PEERS].map(|name| directory.join(name));
        for path in open_files(pid, directory).into_iter().chain(last) {
            let _ = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
        }
        Self { data_dir: data_dir.to_owned(), directory: directory.to_owned() }
    }
}

impl Drop for PlaceholderDir {
    fn drop(&mut self) {
        // The data has been restored.
        if has_data(&self.directory) {
            return;
        }
        for file in std::fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            let is_empty = file.metadata().is_ok_and(|file| file.is_file() && file.len() == 0);
            if is_empty || [BOOTS, PEERS].iter().any(|name| file.file_name() == *name) {
                let _ = std::fs::remove_file(file.path());
            }
        }
        // A directory that is not empty stays.
        let snapshots = self.directory.join(SNAPSHOTS);
        for directory in snapshots.ancestors().take_while(|path| path.starts_with(&self.data_dir)) {
            let _ = std::fs::remove_dir(directory);
        }
    }
}

/// The deleted files in `directory` that a process has open. It will rename or delete them.
fn open_files(pid: i32, directory: &Path) -> Vec<PathBuf> {
    let Ok(open) = std::fs::read_dir(format!("/proc/{pid}/fd")) else { return Vec::new() };
    let deleted = |path: PathBuf| Some(PathBuf::from(path.to_str()?.strip_suffix(" (deleted)")?));
    open.flatten()
        .filter_map(|file| deleted(std::fs::read_link(file.path()).ok()?))
        .filter(|path| path.parent() == Some(directory))
        .collect()
}
