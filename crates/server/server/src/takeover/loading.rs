//! Loads etcd's keys in the background. A member needs them to vote, and to become the donor.

use driftless_backup::{Backup, BackupError, EtcdMember};
use driftless_server_data::value_file;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep_until};

/// How long a member listens for a running cluster before it loads a state that it would not need.
const LOAD_DELAY: Duration = Duration::from_millis(50);

pub(super) struct Loader {
    files: Arc<EtcdMember>,
    /// The folder for the values that do not stay in memory.
    values: PathBuf,
    begins_at: Instant,
    task: Option<JoinHandle<Result<Backup, BackupError>>>,
}

impl Loader {
    pub(super) fn new(files: Arc<EtcdMember>, values: PathBuf) -> Self {
        Self { files, values, begins_at: Instant::now() + LOAD_DELAY, task: None }
    }

    /// Returns the state, once. If the future is dropped before that, the next call continues its work.
    pub(super) async fn load(&mut self) -> Result<Backup, BackupError> {
        sleep_until(self.begins_at).await;
        let task = self.task.get_or_insert_with(|| {
            let (files, values) = (Arc::clone(&self.files), self.values.clone());
            spawn_blocking(move || files.load_in_place(&value_file::temporary(&values)))
        });
        task.await.expect("loading does not panic")
    }
}
