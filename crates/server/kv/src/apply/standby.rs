//! Executes the commands of a standby cluster.

use crate::auth::AuthTable;
use crate::command::Command;
use crate::key_value::{Event, EventKind, KeyValue};
use crate::lease::LeaseCommand;
use crate::reply::{ApplyError, Response};
use crate::standby::{
    StandbyChanges, StandbyCommand, StandbyPosition, StandbyState, StandbyStatus,
};
use crate::store::record::{REVISION_MAX, Record};
use crate::store::value::Value;
use crate::store::{At, StoreState};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;

impl StoreState {
    /// The reply of a standby cluster to a command that it refuses. `None` if it executes the command.
    pub(crate) fn refuse_as_standby(
        &self,
        command: &Command,
    ) -> Option<Result<Response, ApplyError>> {
        self.standby.as_ref()?;
        match command {
            Command::Standby(_)
            | Command::Alarm { .. }
            | Command::Compact(_)
            | Command::Renew(_)
            | Command::Publish(_)
            | Command::Declare { .. } => None,
            // A lessor stops when its commands have no effect.
            Command::Lease(
                LeaseCommand::TakeOver { .. }
                | LeaseCommand::Checkpoint(_)
                | LeaseCommand::Expire(_),
            ) => Some(Ok(Response::Lessor { in_effect: false })),
            _ => Some(Err(ApplyError::Standby)),
        }
    }

    pub(crate) fn standby_status(&self) -> StandbyStatus {
        let standby = self.standby.as_ref();
        let events = standby.map_or(0, |standby| standby.pending.len() as u64);
        StandbyStatus {
            source: standby.map(|standby| standby.source),
            is_loading: standby.is_some_and(|standby| standby.is_loading),
            position: StandbyPosition { revision: self.revision, events },
        }
    }

    /// Executes a command of a standby cluster. Returns its state afterwards.
    pub(crate) fn apply_standby(
        &mut self,
        command: StandbyCommand,
    ) -> Result<Response, ApplyError> {
        if let StandbyCommand::Begin { source } = command {
            self.begin_standby(source)?;
            return Ok(Response::Standby(self.standby_status()));
        }
        let position = self.standby_status().position;
        let standby = match &mut self.standby {
            Some(standby) => standby,
            // The reply to an earlier one may be lost.
            None if matches!(command, StandbyCommand::Promote { .. }) => {
                return Ok(Response::Standby(self.standby_status()));
            }
            None => return Err(ApplyError::NotStandby),
        };
        match command {
            StandbyCommand::Change(changes) if changes.after == position => self.change(changes)?,
            StandbyCommand::Change(_) | StandbyCommand::Begin { .. } => {}
            StandbyCommand::EndSnapshot => standby.is_loading = false,
            StandbyCommand::Leases { existing, ended } => {
                for lease in existing {
                    self.leases.copy(lease.id, lease.ttl, lease.remaining);
                }
                for id in ended {
                    self.leases.remove_unattached(id);
                }
            }
            StandbyCommand::Users(table) => self.copy_users(table),
            StandbyCommand::Promote { revision } => {
                let is_complete = !standby.is_loading && standby.pending.is_empty();
                if is_complete && revision == self.revision {
                    self.standby = None;
                    self.leases.start_clock();
                }
            }
        }
        Ok(Response::Standby(self.standby_status()))
    }

    fn begin_standby(&mut self, source: u64) -> Result<(), ApplyError> {
        match &self.standby {
            Some(standby) if standby.source != source => return Err(ApplyError::NotEmpty),
            // Another snapshot may lack revisions that the first part of this one has.
            Some(standby) if standby.is_loading => self.clear(),
            Some(_) => return Ok(()),
            None => {
                let has_leases = self.leases.records.len() > 0;
                if self.revision > 1 || has_leases || !self.auth.table.is_unused() {
                    return Err(ApplyError::NotEmpty);
                }
            }
        }
        self.standby = Some(StandbyState { source, is_loading: true, pending: Vec::new() });
        Ok(())
    }

    fn copy_users(&mut self, mut table: Arc<AuthTable>) {
        if let Some(token_key) = self.auth.table.token_key() {
            Arc::make_mut(&mut table).replace_token_key(token_key);
        }
        self.auth.table = table;
        self.auth.publish();
    }

    fn change(&mut self, changes: StandbyChanges) -> Result<(), ApplyError> {
        let StandbyChanges { events: new, is_complete, .. } = changes;
        let Some(standby) = &mut self.standby else { return Err(ApplyError::NotStandby) };
        let is_loading = standby.is_loading;
        let mut events = std::mem::take(&mut standby.pending);
        if let (Some(pending), Some(next)) = (events.first(), new.first())
            && pending.kv.mod_revision != next.kv.mod_revision
        {
            return Err(ApplyError::Diverged { revision: pending.kv.mod_revision });
        }
        let last = new.last().or(events.last()).map(|event| event.kv.mod_revision);
        let incomplete = last.filter(|_| !is_complete);
        let is_pending = |event: &Event| incomplete == Some(event.kv.mod_revision);
        // Events that stay pending are copied, so that the buffer of the command can be released.
        let keep = |event: Event| if is_pending(&event) { owned(&event) } else { event };
        events.extend(new.into_iter().map(keep));
        let complete = events.iter().rposition(|event| !is_pending(event)).map_or(0, |n| n + 1);
        let pending = events.split_off(complete);
        for revision in events.chunk_by(|one, next| one.kv.mod_revision == next.kv.mod_revision) {
            self.copy_revision(revision, is_loading)?;
        }
        if let Some(standby) = &mut self.standby {
            standby.pending = pending;
        }
        Ok(())
    }

    /// Adds a revision of the source, if it fits.
    fn copy_revision(&mut self, events: &[Event], is_loading: bool) -> Result<(), ApplyError> {
        let Some(first) = events.first() else { return Ok(()) };
        let main = first.kv.mod_revision;
        // A snapshot does not contain compacted revisions.
        let is_next = if is_loading { main > self.revision } else { main == self.revision + 1 };
        let fits =
            if is_loading { events.iter().all(is_possible) } else { self.fit_previous(events) };
        if !is_next || main > REVISION_MAX || !fits {
            return Err(ApplyError::Diverged { revision: main });
        }
        for (sub, Event { kind, kv }) in (0..).zip(events) {
            let record = match kind {
                EventKind::Delete => Record::tombstone(main, sub, &kv.key),
                EventKind::Put => {
                    let KeyValue { create_revision, version, lease, .. } = *kv;
                    let (key, value) = (&kv.key[..], Some(Value::Resident(&kv.value)));
                    // The source may have granted it just now.
                    self.leases.copy_if_missing(lease);
                    Record { main, sub, create_revision, version, lease, key, value }
                }
            };
            let is_later = self.load(&record);
            assert!(is_later, "all versions before this revision have lower revisions");
            self.written += 1;
        }
        self.revision = main;
        Ok(())
    }

    /// Whether the changes of a revision fit to the previous versions of their keys.
    fn fit_previous(&self, events: &[Event]) -> bool {
        // A transaction can write a key and then delete it.
        let mut changed = BTreeMap::new();
        events.iter().all(|Event { kind, kv }| {
            let previous = changed.get(&kv.key).copied().unwrap_or_else(|| {
                let previous = self.get(&kv.key, At::Latest);
                previous.map(|previous| (previous.create_revision, previous.version))
            });
            let next = match (kind, previous) {
                (EventKind::Delete, None) => return false,
                (EventKind::Delete, Some(_)) => None,
                (EventKind::Put, Some((create_revision, version))) => {
                    Some((create_revision, version + 1))
                }
                (EventKind::Put, None) => Some((kv.mod_revision, 1)),
            };
            if events.len() > 1 {
                changed.insert(&kv.key, next);
            }
            !kv.key.is_empty() && next.is_none_or(|next| next == (kv.create_revision, kv.version))
        })
    }
}

/// Whether a version of a snapshot has possible values. An empty key marks a revision without a
/// change, and is deleted.
fn is_possible(Event { kind, kv }: &Event) -> bool {
    *kind == EventKind::Delete
        || !kv.key.is_empty()
            && (1..=kv.mod_revision).contains(&kv.create_revision)
            && (1..=REVISION_MAX).contains(&kv.version)
}

fn owned(event: &Event) -> Event {
    let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
    let kv = KeyValue { key: copy(&event.kv.key), value: copy(&event.kv.value), ..event.kv };
    Event { kind: event.kind, kv }
}
