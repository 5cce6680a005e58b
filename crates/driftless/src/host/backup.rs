//! Backs up all groups.
//!
//! [`Backup`] decides which host to ask for which chunk, and assembles the file. A task sends its requests, and passes the
//! parts of the file through a channel: to a local file here, or to `driftless app export`. An empty part ends the file.

use super::error::{GroupError, refusal};
use super::handle::Host;
use super::tasks;
use crate::admin::connection::BackupParts;
use crate::storage::backup_file;
use crate::storage::whole_file;
use driftless_host::BackupFile;
use driftless_host::{Backup, BackupRequest, Reply};
use driftless_node::raft::GroupId;
use std::collections::BTreeSet;
use std::io::{self, Cursor, Read};
use std::path::Path;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// How often a backup looks for silent hosts.
const SILENCE_CHECK: Duration = Duration::from_secs(1);

impl Host {
    /// Writes a backup of all groups to `file`, from which a new cluster can [start](crate::Builder::start_from). Each group
    /// has all commands that it acknowledged before this call, but **the groups are from different points in time**.
    ///
    /// The metadata group and every group need a majority. The file appears atomically, and only its owner can read it.
    /// If the future is dropped, the file may still appear.
    pub async fn export(&self, file: impl AsRef<Path>) -> Result<(), GroupError> {
        self.export_without(file, []).await
    }

    /// Like [`export`](Self::export), but leaves out the data of `groups`, for example because they are broken. After a restore, these groups do not serve until they
    /// are [imported](Self::import_group) or deleted.
    pub async fn export_without(
        &self,
        file: impl AsRef<Path>,
        groups: impl IntoIterator<Item = GroupId>,
    ) -> Result<(), GroupError> {
        let without = groups.into_iter().collect();
        let mut content = BackupContent {
            parts: Some(self.begin_backup(without).await?),
            part: Cursor::default(),
        };

        let path = file.as_ref().to_owned();
        let write = move || {
            let written =
                backup_file::write(&path, |file| whole_file::copy(&mut content, file).map(drop));
            let kept = written.map_err(|error| {
                GroupError::Incomplete(format!("cannot export to {}: {error}", path.display()))
            })?;
            if let Some(kept) = kept {
                log::warn!("{}", whole_file::kept_notice(&kept));
            }
            Ok(())
        };
        tasks::blocking(write).await?
    }

    /// Starts a backup, which ends early if the receiver is dropped.
    pub(super) async fn begin_backup(
        &self,
        without: BTreeSet<GroupId>,
    ) -> Result<BackupParts, GroupError> {
        self.refresh_metadata().await?;
        for &group in &without {
            let is_unknown =
                self.read_metadata(|it| matches!(it.group(group), Err(Reply::Unknown)));
            if is_unknown {
                return Err(refusal(group, Reply::Unknown));
            }
        }

        // The channel has room for one part, so a slow reader slows the backup down.
        let (sender, parts) = mpsc::channel(1);
        let host = self.clone();
        tasks::runtime()?.spawn(async move {
            tokio::select! {
                outcome = host.back_up(&without, &sender) => {
                    let end = outcome.map(|()| Vec::new());
                    let _ = sender.send(end).await;
                }
                () = sender.closed() => {}
            }
        });
        Ok(parts)
    }

    /// Sends all parts but the empty one.
    async fn back_up(
        &self,
        without: &BTreeSet<GroupId>,
        parts: &mpsc::Sender<Result<Vec<u8>, String>>,
    ) -> Result<(), String> {
        let bootstrap = self.metadata.shared.views.lineage.borrow().bootstrap;
        let random = getrandom::u64().map_err(|error| error.to_string())?;
        let id = BackupFile::new_id(bootstrap, random);
        let mut backup =
            self.read_metadata(|metadata| Backup::new(metadata, self.id(), id, without));

        let operation = self.operations.begin("the backup".into());
        let mut responses = JoinSet::new();
        loop {
            let now = self.metadata.shared.clock.now();
            let requests = self.read_metadata(|metadata| backup.advance(metadata, now))?;
            for BackupRequest { group, to, request, after_us } in requests {
                let host = self.clone();
                responses.spawn(async move {
                    if after_us > 0 {
                        tokio::time::sleep(Duration::from_micros(after_us)).await;
                    }
                    (group, to, host.ask(to, request).await)
                });
            }

            let part = backup.take_output();
            if !part.is_empty() {
                parts.send(Ok(part)).await.map_err(|error| error.to_string())?;
            }
            if backup.is_complete() {
                return Ok(());
            }
            operation.report(backup.progress());

            // Without a response, the next `advance` may ask another host.
            if let Ok(ended) = tokio::time::timeout(SILENCE_CHECK, responses.join_next()).await {
                let (group, from, response) = tasks::joined(ended.ok_or("a group has no host")?);
                backup.on_response(group, from, response.map_err(|error| error.to_string())?);
            }
        }
    }
}

/// The file of a backup in progress. Reading it blocks.
struct BackupContent {
    /// `None` after the last part.
    parts: Option<BackupParts>,
    part: Cursor<Vec<u8>>,
}

impl Read for BackupContent {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let is_part_read = self.part.position() == self.part.get_ref().len() as u64;
        if is_part_read && let Some(parts) = &mut self.parts {
            let received = parts.blocking_recv().ok_or(io::ErrorKind::UnexpectedEof)?;
            let part = received.map_err(io::Error::other)?;
            if part.is_empty() {
                self.parts = None;
            }
            self.part = Cursor::new(part);
        }
        self.part.read(buffer)
    }
}
