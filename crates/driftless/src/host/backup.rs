//! Backs up all groups, and creates a group from an export.

use super::error::{GroupError, refusal};
use super::groups::GroupKinds;
use super::handle::Host;
use super::inbox::HostMessage;
use super::tasks;
use crate::admin::connection::BackupParts;
use crate::storage::backup_file;
use crate::storage::export_file::{self, Export, ExportFileError, Exported};
use crate::storage::whole_file;
use driftless_host::BackupFile;
use driftless_host::{Backup, BackupRequest, Command, Import, Reply};
use driftless_node::RequestError;
use driftless_node::codec::{Version, Versions};
use driftless_node::raft::{GroupId, NodeId};
use std::collections::BTreeSet;
use std::io::{self, Cursor, Read};
use std::path::Path;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;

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

    /// Creates a group whose state is that of `file`, an [export](crate::Handle::export) of a group or of a single cluster.
    /// Its timers, request IDs and agreed versions continue. This host must be one of `hosts`, and sends the state to the others.
    ///
    /// The call waits until a majority has the state, which has no time limit unless [`with_timeout`](Self::with_timeout)
    /// has set one. If it is interrupted, repeat it with the same file, on any of `hosts`.
    pub async fn import_group(
        &self,
        group: GroupId,
        hosts: impl IntoIterator<Item = NodeId>,
        file: impl AsRef<Path>,
    ) -> Result<(), GroupError> {
        let hosts: BTreeSet<NodeId> = hosts.into_iter().collect();
        let deadline = self.long_deadline();
        self.wait_for_version().await?;
        self.check_new_group(group, &hosts).await?;
        let id = self.id();
        if !hosts.contains(&id) {
            return Err(GroupError::Invalid(format!(
                "import group {} on one of its own hosts",
                group.0
            )));
        }
        let kinds = self.kinds.clone();
        let path = file.as_ref().to_owned();
        let open = move || {
            open_export(&path, &kinds, group, id).map_err(|error| {
                GroupError::Invalid(format!("cannot import {}: {error}", path.display()))
            })
        };
        let (Export { last, agreed, state, .. }, checksum) = tasks::blocking(open).await??;
        match self
            .change_group(group, &hosts, &Command::Import(group, hosts.clone(), checksum))
            .await
        {
            Err(GroupError::Exists(_)) => {
                let why = format!(
                    "group {} exists, and did not begin with this file on these hosts: choose another ID",
                    group.0
                );
                return Err(GroupError::Invalid(why));
            }
            created => created?,
        }

        let member = self.member(group).await?;
        self.check_disks_for_import(group).await?;
        let (report, saved) = oneshot::channel();
        let report = Box::new(|result| drop(report.send(result)));
        self.inbox.push(HostMessage::Import(
            group,
            Box::new(Import { last, agreed, state: Box::new(Exported(state)), report }),
        ));
        let saved = saved.await.map_err(|_| RequestError::Stopped)?;
        saved.map_err(|why| {
            GroupError::Incomplete(format!("the state of group {} cannot be saved: {why}", group.0))
        })?;
        loop {
            match member.any().read_barrier(deadline.min(self.deadline())).await {
                Err(RequestError::NoLeader | RequestError::TimedOut)
                    if Instant::now() < deadline =>
                {
                    self.check_disks_for_import(group).await?;
                }
                ready => return Ok(ready?),
            }
        }
    }

    /// A member with a new disk may have voted before, so no import lets it vote again.
    async fn check_disks_for_import(&self, group: GroupId) -> Result<(), GroupError> {
        if self.survey_once().await?.has_lost_too_many_disks(group) {
            return Err(GroupError::Invalid(format!(
                "too many disks of group {} were replaced: recover it, or import the file under another ID",
                group.0
            )));
        }
        Ok(())
    }

    /// Starts a backup, which ends early if the receiver is dropped.
    pub(super) async fn begin_backup(
        &self,
        without: BTreeSet<GroupId>,
    ) -> Result<BackupParts, GroupError> {
        self.refresh_metadata().await?;
        for &group in &without {
            if let Some(reply @ Reply::Unknown) =
                self.read_metadata(|metadata| metadata.group(group).err())
            {
                return Err(refusal(group, reply));
            }
        }
        let (sender, parts) = mpsc::channel(1);
        let host = self.clone();
        tasks::runtime()?.spawn(async move {
            tokio::select! {
                outcome = host.back_up(&without, &sender) => drop(sender.send(outcome.map(|()| Vec::new())).await),
                () = sender.closed() => {}
            }
        });
        Ok(parts)
    }

    async fn back_up(
        &self,
        without: &BTreeSet<GroupId>,
        parts: &mpsc::Sender<Result<Vec<u8>, String>>,
    ) -> Result<(), String> {
        let bootstrap = self.metadata.shared.views.lineage.borrow().bootstrap;
        let id =
            BackupFile::new_id(bootstrap, getrandom::u64().map_err(|error| error.to_string())?);
        let this_host = self.id();
        let mut backup =
            self.read_metadata(|metadata| Backup::new(metadata, this_host, id, without));
        let operation = self.operations.begin("the backup".into());
        let mut responses = JoinSet::new();
        loop {
            let now = self.metadata.shared.clock.now();
            for BackupRequest { group, to, request, after_us } in
                self.read_metadata(|metadata| backup.advance(metadata, now))?
            {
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
            if let Ok(ended) = tokio::time::timeout(SILENCE_CHECK, responses.join_next()).await {
                let (group, from, response) = tasks::joined(ended.ok_or("a group has no host")?);
                backup.on_response(group, from, response.map_err(|error| error.to_string())?);
            }
        }
    }
}

/// Verifies an export. A typed state is decoded too, because the ID of a group with an unusable state is lost for good.
fn open_export(
    path: &Path,
    kinds: &GroupKinds,
    group: GroupId,
    member: NodeId,
) -> Result<(Export, u64), ExportFileError> {
    if let Some(kind) = kinds.of(group).filter(|kind| kind.is_typed) {
        let (Export { agreed, mut state, .. }, _) = export_file::read(path)?;
        let mut machine = (kind.new_machine)(group, member);
        let supported =
            Versions { protocol: Version::NEWEST, machine: machine.profile().newest_version };
        if !supported.covers(agreed) {
            return Err(ExportFileError::OlderProgram { supported, agreed });
        }
        machine.restore(&mut state).map_err(io::Error::other)?;
    }
    export_file::read(path)
}

/// The file of a backup in progress. Reading it blocks.
struct BackupContent {
    /// `None` after the last part.
    parts: Option<BackupParts>,
    part: Cursor<Vec<u8>>,
}

impl Read for BackupContent {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.part.position() == self.part.get_ref().len() as u64
            && let Some(parts) = &mut self.parts
        {
            let part = parts
                .blocking_recv()
                .ok_or(io::ErrorKind::UnexpectedEof)?
                .map_err(io::Error::other)?;
            if part.is_empty() {
                self.parts = None;
            }
            self.part = Cursor::new(part);
        }
        self.part.read(buffer)
    }
}
