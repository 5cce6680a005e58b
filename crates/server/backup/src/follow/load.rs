//! Copies a snapshot of the source to an empty standby cluster.

use super::copy::Outbox;
use super::event::FollowEvent;
use super::leases;
use super::source::Source;
use super::target::Target;
use crate::copy_error::CopyError;
use crate::{Backup, LoadOptions};
use bytes::Bytes;
use driftless_kv::auth::AuthTable;
use driftless_kv::standby::StandbyCommand;
use driftless_kv::{Event, EventKind, KeyValue, Version};
use std::sync::Arc;

/// Copies a new snapshot.
pub(super) async fn load(source: &Source<'_>, target: &Target<'_>) -> Result<(), CopyError> {
    let backup = source.snapshot(|file| Backup::of_snapshot(file, &LoadOptions::default())).await?;
    target
        .report(FollowEvent::Loading { revision: backup.revision(), keys: backup.key_count() })?;
    let mut history = backup.reader().history();
    // First, so that permissions apply to the keys from the beginning.
    copy_users(target, history.auth().clone()).await?;
    leases::load(target, history.leases().0).await?;
    let mut outbox = Outbox::new(target);
    let mut revision = Vec::new();
    loop {
        let mut read = Vec::new();
        let has_more = history.read(&mut |version| read.push(event(&version)));
        let has_more = has_more.map_err(|error| CopyError::SourceSnapshot(error.into()))?;
        for event in read {
            let is_next = |last: &Event| last.kv.mod_revision != event.kv.mod_revision;
            if revision.last().is_some_and(is_next) {
                outbox.add(std::mem::take(&mut revision)).await?;
            }
            revision.push(event);
        }
        if !has_more {
            break;
        }
    }
    outbox.add(revision).await?;
    outbox.flush().await?;
    // Before the end, after which nothing is loaded again: the earlier revisions are incomplete.
    target.compact(history.compact_revision()).await?;
    target.run(StandbyCommand::EndSnapshot).await.map(drop)
}

/// Copies the users and roles.
pub(super) async fn copy_users(target: &Target<'_>, users: AuthTable) -> Result<(), CopyError> {
    target.run(StandbyCommand::Users(Arc::new(users))).await.map(drop)
}

fn event(version: &Version<'_>) -> Event {
    let Version { revision, key, value, create_revision, version, lease, .. } = *version;
    let kv = KeyValue {
        key: Bytes::copy_from_slice(key),
        create_revision,
        mod_revision: revision,
        version,
        value: Bytes::copy_from_slice(value.unwrap_or_default()),
        lease,
    };
    Event { kind: if value.is_some() { EventKind::Put } else { EventKind::Delete }, kv }
}
