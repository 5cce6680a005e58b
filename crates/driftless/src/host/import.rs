//! Creates a group from an export.

use super::error::GroupError;
use super::groups::GroupKinds;
use super::handle::Host;
use super::inbox::HostMessage;
use super::tasks;
use crate::storage::export_file::{self, Export, ExportFileError, Exported};
use driftless_host::{Command, Import};
use driftless_node::RequestError;
use driftless_node::codec::{Version, Versions};
use driftless_node::raft::{GroupId, NodeId};
use std::collections::BTreeSet;
use std::io::{self};
use std::path::{Path, PathBuf};
use tokio::sync::oneshot;
use tokio::time::Instant;

impl Host {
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
        if !hosts.contains(&self.id()) {
            let why = format!("import group {} on one of its own hosts", group.0);
            return Err(GroupError::Invalid(why));
        }

        // The metadata group records the checksum, so that only the same file can complete an interrupted import.
        let (export, checksum) = self.verify_export(group, file.as_ref().to_owned()).await?;
        let command = Command::Import(group, hosts.clone(), checksum);
        match self.change_group(group, &hosts, &command).await {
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
        self.save_first_snapshot(group, export).await?;

        // A barrier passes once this member leads, and a majority has received the state.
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

    /// Returns the export in `path` and its checksum.
    async fn verify_export(
        &self,
        group: GroupId,
        path: PathBuf,
    ) -> Result<(Export, u64), GroupError> {
        let kinds = self.kinds.clone();
        let id = self.id();
        tasks::blocking(move || {
            open_export(&path, &kinds, group, id).map_err(|error| {
                GroupError::Invalid(format!("cannot import {}: {error}", path.display()))
            })
        })
        .await?
    }

    /// Lets the member of `group` on this host begin with `export`.
    async fn save_first_snapshot(&self, group: GroupId, export: Export) -> Result<(), GroupError> {
        let (report, saved) = oneshot::channel();
        let import = Import {
            last: export.last,
            agreed: export.agreed,
            state: Box::new(Exported(export.state)),
            report: Box::new(|result| drop(report.send(result))),
        };
        self.inbox.push(HostMessage::Import(group, Box::new(import)));

        let saved = saved.await.map_err(|_| RequestError::Stopped)?;
        saved.map_err(|why| {
            GroupError::Incomplete(format!("the state of group {} cannot be saved: {why}", group.0))
        })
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
