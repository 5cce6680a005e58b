//! Snapshots and exports on demand.
//!
//! An export is a copy of a snapshot file. So a state machine never has two snapshots in progress,
//! and a slow destination delays nothing else. A database instead writes a copy without its deleted rows.

use crate::consensus::snapshot_demands::SnapshotReply;
use crate::handle::Handle;
use crate::inbox::ApplicationMessage;
use crate::operations::choice::despite_difference;
use crate::storage::export_file::{self, Export};
use crate::storage::whole_file::kept_notice;
use driftless_node::RequestError;
use driftless_node::machine::StateMachine;
use driftless_node::machine::internal::ExportedState;
use driftless_node::raft::{Index, Position};
use std::io;
use std::path::{Path, PathBuf};
use tokio::sync::oneshot;

/// Why a snapshot or an export has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The member has stopped or is a witness, or its read barrier has failed.
    #[error("{0}")]
    Request(#[from] RequestError),
    /// The snapshot could not be written to the data directory. The member tries again by itself.
    #[error("the snapshot could not be saved: {0}")]
    Save(#[source] io::Error),
    /// The snapshot could not be copied to the file.
    #[error("cannot export to {}: {error}", file.display())]
    Export {
        /// The destination.
        file: PathBuf,
        /// The cause.
        #[source]
        error: io::Error,
    },
}

impl<M: StateMachine> Handle<M> {
    /// Takes a snapshot of all entries that this member has applied, unless such a snapshot exists.
    /// Returns its last entry once it is durable. Commands are applied meanwhile. A state machine
    /// that [syncs its own disk](StateMachine::sync_job) is synced instead.
    ///
    /// The [timeout](Self::with_timeout) does not limit the time for writing. Dropping the future
    /// does not cancel the snapshot.
    pub async fn snapshot(&self) -> Result<Position, SnapshotError> {
        let status = self.status();
        if status.is_witness {
            return Err(RequestError::Witness.into());
        }
        if self.watch_comparison().borrow().replay_mismatch.is_some() {
            return Err(RequestError::ReplayMismatch.into());
        }
        if status.applied_index == Index(0) {
            // A snapshot needs a last entry.
            self.read_barrier(self.deadline()).await?;
        }
        self.await_saved(ApplicationMessage::Snapshot).await
    }

    /// Writes the state to `file`, from which a new cluster can
    /// [start](crate::Builder::start_from). It contains all writes that any member has acknowledged
    /// before this call. Returns its last entry once the file is durable.
    ///
    /// The file appears atomically, and only its owner can read it. It replaces an older export of this cluster. Any other
    /// file in its place is kept as `FILE.kept-N`. The member takes a [`snapshot`](Self::snapshot), and copies it on another thread. The
    /// [timeout](Self::with_timeout) limits only the wait for the cluster. If the future is dropped,
    /// the file may still appear.
    pub async fn export(&self, file: impl AsRef<Path>) -> Result<Position, SnapshotError> {
        let file = file.as_ref().to_owned();
        despite_difference(self.read_barrier(self.deadline()).await)?;
        let opened = self.open_new_snapshot().await?;
        let path = file.clone();
        let write = move |export: Export| {
            let last = export.last;
            if let Some(kept) = export_file::write(&path, export)? {
                log::warn!("{}", kept_notice(&kept));
            }
            Ok(last)
        };
        let result = on_thread(move || opened.and_then(write)).await;
        result.map_err(|error| SnapshotError::Export { file, error })
    }

    /// The number that tells the history of this cluster from others with the same name, once it is known.
    #[doc(hidden)]
    pub fn bootstrap_id(&self) -> Option<u64> {
        let bootstrap = self.shared.views.lineage.borrow().bootstrap;
        bootstrap.is_complete().then_some(bootstrap.0)
    }

    /// Asks for a further checkpoint file, so that the state machine can free the data of the newest one.
    #[doc(hidden)]
    pub fn renew_checkpoint(&self) {
        self.shared.inbox.send(ApplicationMessage::RenewCheckpoint);
    }

    /// Takes a snapshot, and opens the content of an export.
    pub(crate) async fn open_new_snapshot(&self) -> Result<io::Result<Export>, SnapshotError> {
        let least = self.snapshot().await?;
        let reader = self.reader().clone();
        if let Some(exported) =
            on_thread(move || (M::abilities().export)(&reader)).await.transpose()
        {
            return Ok(exported.map(|ExportedState { position, content }| Export {
                last: least.max(Position::new(position.term, position.index)),
                agreed: self.versions().agreed,
                bootstrap: self.shared.views.lineage.borrow().bootstrap,
                state: Box::new(content),
            }));
        }

        match self.open_newest_file().await? {
            Ok(export) if export.last >= least => return Ok(Ok(export)),
            // The file is damaged, or the member has taken a checkpoint instead.
            Ok(_) | Err(_) => self.await_saved(ApplicationMessage::NewFile).await?,
        };
        self.open_newest_file().await
    }

    async fn await_saved(
        &self,
        message: fn(SnapshotReply) -> ApplicationMessage,
    ) -> Result<Position, SnapshotError> {
        let (reply, saved) = oneshot::channel();
        self.shared.inbox.send(message(reply));
        saved.await.map_err(|_| RequestError::Stopped)?.map_err(SnapshotError::Save)
    }

    async fn open_newest_file(&self) -> Result<io::Result<Export>, SnapshotError> {
        let (reply, opened) = oneshot::channel();
        self.shared.inbox.send(ApplicationMessage::OpenSnapshot(reply));
        Ok(opened.await.map_err(|_| RequestError::Stopped)?)
    }
}

async fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (reply, result) = oneshot::channel();
    std::thread::Builder::new().name("export".into()).spawn(move || drop(reply.send(work())))?;
    result.await.unwrap_or_else(|_| Err(io::Error::other("its thread panicked")))
}
