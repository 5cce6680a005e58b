//! One watch stream with its watchers.

mod history;
mod large_revision;
mod progress;

use super::event::{Range, response_bytes};
use super::hub::{Filters, Hub, HubStream, Lagging};
use super::output::{CANCELED, Output};
use crate::backend::Backend;
use crate::grpc::MESSAGE_BYTES_MAX;
use crate::metrics::Count;
use crate::service::auth::{Auth, Credentials, Requirement, StreamUser};
use crate::service::budget::Charge;
use crate::service::call::{Recipient, Requests, Responses, decode, wait_until_true};
use crate::service::member::LocalMember;
use crate::status::Status;
use bytes::Bytes;
use driftless_etcd_api::{self as pb, watch_request::RequestUnion};
use driftless_kv::Reader;
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, MissedTickBehavior, interval_at};

/// A watch that begins more revisions ahead comes from another history, as after the undo of a restore. Its client must
/// list again. No member that serves lags that far.
const FUTURE_REVISIONS_MAX: i64 = 10_000_000;
/// etcd's watch ID for the whole stream or no watcher.
const NO_WATCHER: i64 = -1;

/// The approximate size of a response with events and their previous values. Several responses wait for each slow client, so
/// larger ones would need too much memory.
const BATCH_BYTES: usize = 64 << 10;

pub(super) struct WatchStream<'a, B> {
    member: &'a LocalMember<B>,
    auth: &'a Auth<B>,
    credentials: Credentials<'a>,
    user: Option<StreamUser>,
    /// The users and roles with which all watchers were checked: see [`Reader::auth_epoch`].
    auth_epoch: u64,
    /// Detects that the client has disconnected.
    responses: Responses,
    output: Output,
    hub: HubStream,
    wake: Arc<Notify>,
    watchers: BTreeMap<i64, Watcher>,
    /// The watchers that are `behind`, in the order of their turns. Some may have been cancelled.
    lagging: VecDeque<i64>,
    /// The place in the budget for the next response from the history, if that is large.
    place: Option<Charge>,
    /// The start revisions that clients have requested, each with its watcher.
    starts: BTreeSet<(i64, i64)>,
    next_id: i64,
    /// Whether the client waits for the answer to a progress request.
    progress_requested: bool,
    /// The highest revision of a response with events.
    sent_revision: i64,
    stopping: watch::Receiver<bool>,
    _streams: Count,
}

#[expect(clippy::struct_excessive_bools, reason = "three are independent options of the client")]
struct Watcher {
    range: Range,
    filters: Filters,
    prev_kv: bool,
    fragment: bool,
    progress_notify: bool,
    /// The revision that the client requested; 0: the current one.
    start_revision: i64,
    /// The revision of the store at its creation.
    created_at: i64,
    /// Checks whether its user may still read the range. `None` if it was created without a user.
    reader: Option<Box<Reader>>,
    /// Whether no events were sent to it since the last progress notification.
    quiet: bool,
    /// Set if it reads the history by itself, from this revision on. Otherwise the hub sends
    /// its events.
    behind: Option<Lagging>,
    _watchers: Count,
}

impl<'a, B: Backend> WatchStream<'a, B> {
    pub(super) fn new(
        member: &'a LocalMember<B>,
        auth: &'a Auth<B>,
        hub: &Hub,
        recipient: Recipient,
        credentials: Credentials<'a>,
    ) -> Self {
        let wake = Arc::new(Notify::new());
        let stopping = member.stopping();
        Self {
            responses: recipient.responses.clone(),
            output: Output::new(recipient, stopping.clone()),
            credentials,
            user: auth.stream_user(credentials),
            auth_epoch: member.backend().reader().auth_epoch(),
            hub: hub.open(Arc::clone(&wake)),
            wake,
            watchers: BTreeMap::new(),
            lagging: VecDeque::new(),
            place: None,
            starts: BTreeSet::new(),
            next_id: 0,
            progress_requested: false,
            sent_revision: 0,
            stopping,
            _streams: Count::one(member.metrics(), |metrics| &metrics.watch_streams),
            member,
            auth,
        }
    }

    /// Serves the stream until the client disconnects or the server stops.
    pub(super) async fn run(
        mut self,
        mut requests: impl Requests,
        require_leader: bool,
    ) -> Result<(), Status> {
        let limits = self.member.limits();
        let leader_lost = self.member.leader_lost();
        tokio::pin!(leader_lost);
        let mut stopping = self.stopping.clone();
        let responses = self.responses.clone();
        let wake = Arc::clone(&self.wake);

        // Distributed over time, so that streams that were opened together do not send at
        // once.
        let jitter = limits.progress_interval.mul_f64((self.hub.number() % 16) as f64 / 160.0);
        let interval = limits.progress_interval + jitter;
        let mut progress_round = interval_at(Instant::now() + interval, interval);
        progress_round.set_missed_tick_behavior(MissedTickBehavior::Delay);

        // The stream stays open after the client has closed its side.
        let mut half_closed = false;
        loop {
            self.send_queued().await?;
            self.catch_up().await?;
            if self.progress_requested && self.lagging.is_empty() {
                self.answer_progress().await?;
            }
            self.output.flush().await?;
            tokio::select! {
                request = requests.next(), if !half_closed => match request? {
                    Some(message) => self.handle(decode(message)?).await?,
                    None => half_closed = true,
                },
                () = wake.notified() => {}
                () = tokio::task::yield_now(), if !self.lagging.is_empty() => {}
                _ = progress_round.tick() => self.notify_progress().await?,
                () = responses.closed() => return Err(CANCELED),
                () = wait_until_true(&mut stopping) => return Err(Status::STOPPED),
                () = &mut leader_lost, if require_leader => return Err(Status::NO_LEADER),
            }
        }
    }

    async fn handle(&mut self, request: pb::WatchRequest) -> Result<(), Status> {
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.create(create).await,
            Some(RequestUnion::CancelRequest(cancel)) => self.cancel(cancel.watch_id).await,
            Some(RequestUnion::ProgressRequest(_)) => {
                self.progress_requested = true;
                Ok(())
            }
            None => Ok(()),
        }
    }

    async fn create(&mut self, create: pb::WatchCreateRequest) -> Result<(), Status> {
        let revision = self.hub.reader().revision();
        if create.start_revision < 0 {
            return self.refuse(revision, &Status::COMPACTED.message).await;
        }
        let Some(range) = Range::new(create.key, create.range_end) else {
            return self.refuse(revision, "mvcc: watcher range is empty").await;
        };

        let mut reader = None;
        if self.hub.reader().auth_epoch() != 0 {
            let (key, range_end) = range.as_request();
            match self
                .auth
                .authorize_watcher(key, range_end, self.credentials, self.user.as_ref())
                .await
            {
                Ok(authorized) => reader = Some(Box::new(authorized)),
                Err(status) => return self.refuse(revision, &cancel_reason(&status)).await,
            }
        }
        // This member may not have known the token when the stream was opened.
        if self.user.is_none() {
            self.user = self.auth.stream_user(self.credentials);
        }

        let watch_id = if create.watch_id == 0 { self.next_free_id() } else { create.watch_id };
        if self.watchers.contains_key(&watch_id) {
            let reason = "mvcc: duplicate watch ID provided on the WatchStream";
            return self.refuse(revision, reason).await;
        }

        // A watcher that starts in the past reads the history before it joins the hub.
        let filters = Filters {
            no_put: create.filters.contains(&(pb::FilterType::Noput as i32)),
            no_delete: create.filters.contains(&(pb::FilterType::Nodelete as i32)),
        };
        let next = if create.start_revision == 0 { revision + 1 } else { create.start_revision };
        let joined = self.hub.add_watcher(watch_id, &range, filters, create.prev_kv, next);
        let metrics = self.member.metrics();
        let watcher = Watcher {
            range,
            filters,
            prev_kv: create.prev_kv,
            fragment: create.fragment,
            progress_notify: create.progress_notify,
            start_revision: create.start_revision,
            created_at: revision,
            reader,
            quiet: true,
            behind: (!joined).then(|| Lagging::new(watch_id, next, metrics)),
            _watchers: Count::one(metrics, |metrics| &metrics.watchers),
        };
        self.watchers.insert(watch_id, watcher);
        if !joined {
            self.lagging.push_back(watch_id);
        }
        if create.start_revision > 0 {
            self.starts.insert((create.start_revision, watch_id));
        }

        self.send(pb::WatchResponse {
            header: Some(self.member.header(revision)),
            watch_id,
            created: true,
            ..pb::WatchResponse::default()
        })
        .await?;

        if create.start_revision.saturating_sub(revision) > FUTURE_REVISIONS_MAX {
            return self.cancel_compacted(watch_id, revision).await;
        }
        Ok(())
    }

    /// The ID of a watcher whose client has chosen none.
    fn next_free_id(&mut self) -> i64 {
        while self.watchers.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// Answers that a watcher was created and cancelled.
    async fn refuse(&mut self, revision: i64, reason: &str) -> Result<(), Status> {
        self.send(pb::WatchResponse {
            header: Some(self.member.header(revision)),
            watch_id: NO_WATCHER,
            created: true,
            canceled: true,
            cancel_reason: reason.to_owned(),
            ..pb::WatchResponse::default()
        })
        .await
    }

    async fn cancel(&mut self, watch_id: i64) -> Result<(), Status> {
        if !self.remove(watch_id) {
            return Ok(());
        }
        self.send(pb::WatchResponse {
            header: Some(self.member.header(self.hub.reader().revision())),
            watch_id,
            canceled: true,
            ..pb::WatchResponse::default()
        })
        .await
    }

    /// Returns whether the watcher existed.
    fn remove(&mut self, watch_id: i64) -> bool {
        let Some(watcher) = self.watchers.remove(&watch_id) else { return false };
        self.starts.remove(&(watcher.start_revision, watch_id));
        self.hub.remove_watcher(watch_id);
        true
    }

    /// Cancels the watchers whose users may no longer read their keys. To be called between reading
    /// events and sending them, so that no event is sent that was written after a permission ended.
    async fn check_users(&mut self) -> Result<(), Status> {
        let epoch = self.hub.reader().auth_epoch();
        if epoch == self.auth_epoch {
            return Ok(());
        }
        self.auth_epoch = epoch;

        let mut refused = Vec::new();
        for (watch_id, watcher) in &mut self.watchers {
            // It is older than authentication, but its connection may have a user.
            if watcher.reader.as_ref().is_none_or(|reader| reader.caller().is_none()) {
                let reader = self.auth.try_authorize(Requirement::Keys, self.credentials);
                watcher.reader = reader.ok().map(Box::new);
            }
            let reader = watcher.reader.as_deref().unwrap_or(self.hub.reader());
            let (key, range_end) = watcher.range.as_request();
            if let Err(error) = reader.check_range(key, range_end) {
                refused.push((*watch_id, error));
            }
        }

        for (watch_id, error) in refused {
            self.remove(watch_id);
            self.send(pb::WatchResponse {
                header: Some(self.member.header(self.hub.reader().revision())),
                watch_id,
                canceled: true,
                cancel_reason: cancel_reason(&error.into()),
                ..pb::WatchResponse::default()
            })
            .await?;
        }
        Ok(())
    }

    /// Sends the queued events. Returns the revision up to which all watchers in the hub have
    /// received their events.
    async fn send_queued(&mut self) -> Result<i64, Status> {
        let queued = self.hub.take();
        self.check_users().await?;
        for lagging in queued.lagging {
            if let Some(watcher) = self.watchers.get_mut(&lagging.watch_id) {
                self.lagging.push_back(lagging.watch_id);
                watcher.behind = Some(lagging);
            }
        }

        // Events for the same watcher are sent in one response. The sort keeps their order.
        let mut deliveries = queued.deliveries;
        deliveries.sort_by_key(|delivery| delivery.watch_id);
        for of_watcher in deliveries.chunk_by(|one, next| one.watch_id == next.watch_id) {
            let watch_id = of_watcher[0].watch_id;
            let mut batch = Batch::default();
            for delivery in of_watcher {
                delivery.events.iter().for_each(|event| batch.push(event.clone()));
                batch.revision = delivery.revision;
                if batch.bytes >= BATCH_BYTES {
                    self.send_events(watch_id, std::mem::take(&mut batch)).await?;
                }
            }
            self.send_events(watch_id, batch).await?;
        }
        Ok(queued.through)
    }

    /// Sends the events of a watcher, if there are any.
    async fn send_events(&mut self, watch_id: i64, batch: Batch) -> Result<(), Status> {
        if batch.events.is_empty() {
            return Ok(());
        }
        let Some(watcher) = self.watchers.get_mut(&watch_id) else { return Ok(()) };
        watcher.quiet = false;
        self.sent_revision = self.sent_revision.max(batch.revision);
        let fragment = watcher.fragment;

        let metrics = self.member.metrics();
        let count = batch.events.len() as u64;
        metrics.events.fetch_add(count, Relaxed);
        // The history that the client has asked for is not late.
        if batch.revision > watcher.created_at
            && batch.revision <= metrics.late_revision.load(Relaxed)
        {
            metrics.late_events.fetch_add(count, Relaxed);
        }

        let mut head = pb::WatchResponse {
            header: Some(self.member.header(batch.revision)),
            watch_id,
            ..pb::WatchResponse::default()
        };
        if !fragment || response_bytes(&head, &batch.events) < MESSAGE_BYTES_MAX {
            return self.output.push(&head, &batch.events).await;
        }

        // The client accepts a large response in fragments, each with at least one event.
        let mut rest = &batch.events[..];
        while !rest.is_empty() {
            let mut bytes = response_bytes(&head, &[]);
            let fitting = rest
                .iter()
                .take_while(|event| {
                    bytes += event.len();
                    bytes < MESSAGE_BYTES_MAX
                })
                .count();
            let (piece, after) = rest.split_at(fitting.max(1));
            head.fragment = !after.is_empty();
            self.output.push(&head, piece).await?;
            rest = after;
        }
        Ok(())
    }

    async fn send(&mut self, response: pb::WatchResponse) -> Result<(), Status> {
        self.output.push(&response, &[]).await
    }
}

/// The reason in etcd's format, by which its clients recognize that they need a new token.
fn cancel_reason(status: &Status) -> String {
    format!("rpc error: code = {} desc = {}", status.code.name(), status.message)
}

/// Events of complete revisions for one watcher.
#[derive(Default)]
struct Batch {
    events: SmallVec<Bytes, 1>,
    bytes: usize,
    /// The revision in the response's header.
    revision: i64,
}

impl Batch {
    fn push(&mut self, event: Bytes) {
        self.bytes += event.len();
        self.events.push(event);
    }
}
