//! Copies the changes of the source, in commands of limited size.

use super::event::FollowWarning;
use super::source::Source;
use super::target::Target;
use crate::copy_error::CopyError;
use driftless_etcd_api as pb;
use driftless_etcd_client::{RevisionEvents, Revisions, RevisionsError};
use driftless_kv::standby::{StandbyChanges, StandbyCommand, StandbyPosition};
use driftless_kv::{Event, EventKind, KeyValue};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;

/// The size of a command, unless a single change is larger.
const COMMAND_BYTES: usize = 1 << 20;
/// Received revisions that wait for the standby.
const QUEUE_REVISIONS: usize = 256;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Copies each revision after the snapshot.
pub(super) struct Copier<'a> {
    source: &'a Source<'a>,
    target: &'a Target<'a>,
}

impl<'a> Copier<'a> {
    pub(super) fn new(source: &'a Source<'a>, target: &'a Target<'a>) -> Self {
        Self { source, target }
    }

    /// Copies until an error that does not pass.
    pub(super) async fn run(&mut self) -> Result<(), CopyError> {
        let (queue, received) = mpsc::channel(QUEUE_REVISIONS);
        tokio::select! {
            ended = self.receive(queue) => ended,
            ended = self.send(received) => ended,
        }
    }

    async fn receive(&self, queue: mpsc::Sender<RevisionEvents>) -> Result<(), CopyError> {
        let mut next = self.target.revision() + 1;
        let watch = pb::WatchCreateRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            start_revision: next,
            progress_notify: true,
            ..Default::default()
        };
        let mut revisions = Revisions::new(self.source.cluster(), "follow", watch);
        let (mut has_reported, mut has_new_login) = (false, false);
        loop {
            let revision = match revisions.next().await {
                Ok(revision) => revision,
                Err(RevisionsError::Compacted { oldest }) => {
                    return Err(CopyError::Overtaken { first: next, last: oldest - 1 });
                }
                Err(RevisionsError::Failed(error)) if error.is_unanswered() => {
                    if !has_reported {
                        self.target.warn(FollowWarning::Unanswered(error.into()));
                    }
                    has_reported = true;
                    sleep(RETRY_PAUSE).await;
                    continue;
                }
                // The users may have changed.
                Err(RevisionsError::Failed(_)) if !has_new_login => {
                    has_new_login = true;
                    self.source.cluster().connector().forget_login().await;
                    continue;
                }
                Err(RevisionsError::Failed(error)) => return Err(error.into()),
            };
            (has_reported, has_new_login) = (false, false);
            if revision.revision != next {
                return Err(CopyError::Gap { sent: revision.revision, expected: next });
            }
            next += 1;
            if queue.send(revision).await.is_err() {
                return Ok(());
            }
        }
    }

    async fn send(&self, mut received: mpsc::Receiver<RevisionEvents>) -> Result<(), CopyError> {
        let mut outbox = Outbox::new(self.target);
        while let Some(revision) = received.recv().await {
            outbox.add(revision.events.into_iter().filter_map(event).collect()).await?;
            while let Ok(revision) = received.try_recv() {
                outbox.add(revision.events.into_iter().filter_map(event).collect()).await?;
            }
            outbox.flush().await?;
        }
        Ok(())
    }
}

fn event(event: pb::Event) -> Option<Event> {
    let is_delete = event.r#type == pb::EventType::Delete as i32;
    let pb::KeyValue { key, create_revision, mod_revision, version, value, lease } = event.kv?;
    let kv = KeyValue { key, create_revision, mod_revision, version, value, lease };
    Some(Event { kind: if is_delete { EventKind::Delete } else { EventKind::Put }, kv })
}

/// Collects revisions, and sends several in one command.
pub(super) struct Outbox<'a> {
    target: &'a Target<'a>,
    /// The position after the last command.
    position: StandbyPosition,
    /// Whole revisions.
    events: Vec<Event>,
    bytes: usize,
}

impl<'a> Outbox<'a> {
    pub(super) fn new(target: &'a Target<'a>) -> Self {
        let position = target.status().position;
        Self { target, position, events: Vec::new(), bytes: 0 }
    }

    /// Adds all changes of a revision. Sends them if there are enough.
    pub(super) async fn add(&mut self, events: Vec<Event>) -> Result<(), CopyError> {
        let bytes = events.iter().map(size).sum::<usize>();
        if self.bytes + bytes > COMMAND_BYTES {
            self.flush().await?;
        }
        if bytes > COMMAND_BYTES || self.position.events > 0 {
            return self.send_parts(events).await;
        }
        self.events.extend(events);
        self.bytes += bytes;
        Ok(())
    }

    /// Sends what was added.
    pub(super) async fn flush(&mut self) -> Result<(), CopyError> {
        self.bytes = 0;
        let events = std::mem::take(&mut self.events);
        match events.last().map(|event| event.kv.mod_revision) {
            Some(revision) => self.send(events, Some(revision)).await,
            None => Ok(()),
        }
    }

    /// Sends a large revision, except for the changes that the standby has already.
    async fn send_parts(&mut self, events: Vec<Event>) -> Result<(), CopyError> {
        let revision = events.first().map(|event| event.kv.mod_revision);
        let mut events = events.into_iter().skip(self.position.events as usize).peekable();
        loop {
            let (mut part, mut bytes) = (Vec::new(), 0);
            while let Some(event) =
                events.next_if(|event| bytes == 0 || bytes + size(event) <= COMMAND_BYTES)
            {
                bytes += size(&event);
                part.push(event);
            }
            if events.peek().is_none() {
                return self.send(part, revision).await;
            }
            self.send(part, None).await?;
        }
    }

    /// Sends changes. `completed` is the last revision, unless others of its changes follow.
    async fn send(&mut self, events: Vec<Event>, completed: Option<i64>) -> Result<(), CopyError> {
        let expected = match completed {
            Some(revision) => StandbyPosition { revision, events: 0 },
            None => StandbyPosition {
                events: self.position.events + events.len() as u64,
                ..self.position
            },
        };
        let changes =
            StandbyChanges { after: self.position, events, is_complete: completed.is_some() };
        let status = self.target.run(StandbyCommand::Change(changes)).await?;
        if status.position != expected {
            return Err(CopyError::OtherFollower);
        }
        self.position = expected;
        Ok(())
    }
}

fn size(event: &Event) -> usize {
    event.kv.key.len() + event.kv.value.len() + 32
}
