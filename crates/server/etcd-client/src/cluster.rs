//! [`Cluster`]: the order in which the client tries the members, and when it repeats a request.

mod candidates;

pub use candidates::{Candidate, Candidates};

use crate::status::{
    describe, has_no_leader, is_from_learner, is_from_witness, is_refused_by_tls, is_unanswered,
    is_unhealthy_cluster,
};
use crate::{Connector, Endpoint, Error, NoAnswer};
use driftless_etcd_api as pb;
use driftless_etcd_api::client::{ClientChannel, KvClient};
use std::cell::Cell;
use std::collections::VecDeque;
use std::pin::Pin;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status};

/// The pause before all members are tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// How long a read waits for a silent member, while the others have no leader.
const SILENCE_MAX: Duration = Duration::from_secs(1);

type BoxedFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// A call that stores its answer itself. The loops over the members are then compiled once, and not
/// for each call.
type ErasedCall<'a> = &'a dyn Fn(ClientChannel) -> BoxedFuture<'a, Result<(), Status>>;

/// When a call may be repeated at another member.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CallKind {
    Read,
    Write,
    Wait,
}

/// The members of one cluster.
///
/// [`read`](Self::read), [`write`](Self::write) and [`wait`](Self::wait) connect to one member after
/// the other, and pass the connection to a closure that makes the call. Their first argument names the
/// operation in errors. Use a `Cluster` for one call at a time, and a clone for another; its futures are
/// not `Send`.
///
/// With several endpoints, a member must answer a health check before it gets the call. So a member that
/// hangs delays a call by a quarter of a second.
#[derive(Clone, Debug)]
pub struct Cluster {
    endpoints: Vec<Endpoint>,
    connector: Connector,
    timeout: Duration,
    /// Whether a member without a leader should refuse the request at once instead of waiting
    /// for one.
    needs_leader: Cell<bool>,
}

impl Cluster {
    /// `endpoints` must not be empty. `timeout` applies to each attempt to connect, and to each call.
    pub fn new(endpoints: Vec<Endpoint>, connector: Connector, timeout: Duration) -> Self {
        Self { endpoints, connector, timeout, needs_leader: Cell::new(false) }
    }

    /// A client of only one member of this cluster: the member that the first connection to this
    /// endpoint reaches.
    #[must_use]
    pub fn only(&self, endpoint: &Endpoint) -> Self {
        Self::new(vec![endpoint.clone()], self.connector.with_one_connection(), self.timeout)
    }

    /// How it connects to members.
    pub fn connector(&self) -> &Connector {
        &self.connector
    }

    /// The members, in the order in which they are tried.
    pub fn endpoints(&self) -> &[Endpoint] {
        &self.endpoints
    }

    /// How long a member may take to answer.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Whether the current call goes to a member that has said that it has no leader.
    pub fn is_member_leaderless(&self) -> bool {
        !self.needs_leader.get()
    }

    /// A request with a deadline for the server.
    pub fn request<T>(&self, message: T) -> Request<T> {
        let mut request = self.request_without_deadline(message);
        request.set_timeout(self.timeout);
        request
    }

    /// A request that may wait for other clients.
    pub fn request_without_deadline<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if self.needs_leader.get() {
            let metadata = request.metadata_mut();
            metadata.insert("hasleader", MetadataValue::from_static("true"));
            metadata.insert("driftless-no-leader", MetadataValue::from_static("refuse"));
        }
        request
    }

    /// Tries one member at a time until one answers. For requests without side effects.
    pub async fn read<T>(
        &self,
        what: &str,
        call: impl AsyncFn(ClientChannel) -> Result<T, Status>,
    ) -> Result<T, Error> {
        self.call(CallKind::Read, what, call).await
    }

    /// Sends the request to the first member that answers and stores data. It
    /// is sent only once, because it has side effects.
    pub async fn write<T>(
        &self,
        what: &str,
        call: impl AsyncFn(ClientChannel) -> Result<T, Status>,
    ) -> Result<T, Error> {
        self.call(CallKind::Write, what, call).await
    }

    /// Makes a call that may wait for other clients, and may be repeated: at another member if the
    /// connection is lost or there is no leader. Gives up when no member can be reached any more.
    pub async fn wait<T>(
        &self,
        what: &str,
        call: impl AsyncFn(ClientChannel) -> Result<T, Status>,
    ) -> Result<T, Error> {
        self.call(CallKind::Wait, what, call).await
    }

    /// The header of a linearizable read: the cluster ID and the current revision.
    pub async fn current_header(&self, what: &str) -> Result<pb::ResponseHeader, Error> {
        let request = pb::RangeRequest { key: "\0".into(), count_only: true, ..Default::default() };
        let answer = self.read(what, async |channel| {
            KvClient::new(channel).range(self.request(request.clone())).await
        });
        Ok(answer.await?.into_inner().header.unwrap_or_default())
    }

    /// Repeats a refused request once with a new token, because the users may have changed.
    pub async fn with_new_login<T>(
        &self,
        request: impl AsyncFn() -> Result<T, Error>,
    ) -> Result<T, Error> {
        match request().await {
            Err(error) if !error.is_unanswered() => {
                self.connector.forget_login().await;
                request().await
            }
            answer => answer,
        }
    }

    async fn call<T>(
        &self,
        kind: CallKind,
        what: &str,
        call: impl AsyncFn(ClientChannel) -> Result<T, Status>,
    ) -> Result<T, Error> {
        let answer = Cell::new(None);
        let erased = |channel| -> BoxedFuture<'_, _> {
            Box::pin(async {
                answer.set(Some(call(channel).await?));
                Ok(())
            })
        };
        self.call_erased(kind, what, &erased).await?;
        Ok(answer.take().expect("a successful call has stored its answer"))
    }

    fn call_erased<'a>(
        &'a self,
        kind: CallKind,
        what: &'a str,
        call: ErasedCall<'a>,
    ) -> BoxedFuture<'a, Result<(), Error>> {
        match kind {
            CallKind::Read | CallKind::Write => Box::pin(self.try_members(kind, what, call)),
            CallKind::Wait => Box::pin(self.try_members_repeatedly(what, call)),
        }
    }

    /// At first each member must know a leader: one that does not may be disconnected from the others.
    /// Members without a leader are tried again at the end.
    async fn try_members(
        &self,
        kind: CallKind,
        what: &str,
        call: ErasedCall<'_>,
    ) -> Result<(), Error> {
        let mut tried = Vec::new();
        let mut candidates = Candidates::new(self, 0);
        let mut leaderless = VecDeque::new();
        let mut refusal_of_learner = None;
        // A read may need no leader, and can still be repeated at a member that answers late.
        let silent_until = (kind == CallKind::Read).then(|| Instant::now() + SILENCE_MAX);
        while let Some((member, needs_leader)) =
            next_member(&mut candidates, &mut leaderless, silent_until).await
        {
            let endpoint = member.endpoint;
            self.needs_leader.set(needs_leader);
            let status = match self.attempt(&member, call).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(status)) => status,
                Err(reason) => {
                    tried.push((endpoint, reason));
                    continue;
                }
            };
            // The member refused the request before doing anything.
            if needs_leader && has_no_leader(&status) {
                leaderless.push_back(member);
                continue;
            }
            if is_from_learner(&status) {
                refusal_of_learner = Some((endpoint, status));
                continue;
            }
            let can_repeat = match kind {
                // A witness has certainly not executed it, so another member can. Neither has a
                // member that refuses the certificate of this client.
                CallKind::Write => is_from_witness(&status) || is_refused_by_tls(&status),
                CallKind::Read | CallKind::Wait => is_unanswered(&status),
            };
            if can_repeat {
                let reason = if needs_leader || has_no_leader(&status) {
                    NoAnswer::of_status(&status)
                } else {
                    NoAnswer::Other(format!("it has no leader; {}", describe(&status)))
                };
                tried.push((endpoint, reason));
            } else if is_unanswered(&status) && !is_unhealthy_cluster(&status) {
                let (operation, endpoint) = (what.to_owned(), endpoint.clone());
                return Err(Error::Unconfirmed { operation, endpoint, status: Box::new(status) });
            } else {
                return Err(Error::refused(what, endpoint, status));
            }
        }
        if let Some((endpoint, status)) = refusal_of_learner {
            if tried.is_empty() {
                return Err(Error::refused(what, endpoint, status));
            }
            tried.push((endpoint, NoAnswer::of_status(&status)));
        }
        Err(Error::unreachable(what, tried))
    }

    async fn try_members_repeatedly(&self, what: &str, call: ErasedCall<'_>) -> Result<(), Error> {
        self.needs_leader.set(true);
        let mut last_contact = None;
        loop {
            let mut tried = Vec::new();
            let mut candidates = Candidates::new(self, 0);
            while let Some(member) = candidates.next().await {
                let endpoint = member.endpoint;
                let reason = match member.connect().await {
                    Ok(channel) => match call(channel).await {
                        Ok(()) => return Ok(()),
                        Err(status) if is_unanswered(&status) => {
                            last_contact = Some(Instant::now());
                            NoAnswer::of_status(&status)
                        }
                        Err(status) => return Err(Error::refused(what, endpoint, status)),
                    },
                    Err(reason) => reason,
                };
                tried.push((endpoint, reason));
            }
            if last_contact.is_none_or(|contact| contact.elapsed() > self.timeout) {
                return Err(Error::unreachable(what, tried));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// The outer error means that the request was not sent.
    async fn attempt(
        &self,
        member: &Candidate<'_>,
        call: ErasedCall<'_>,
    ) -> Result<Result<(), Status>, NoAnswer> {
        let channel = member.connect().await?;
        let sent_at = Instant::now();
        // The client enforces the deadline of the request. This timeout is for answers that
        // start but do not end.
        let answer = timeout(self.timeout * 2, call(channel)).await;
        let waited = self.timeout.as_secs_f64();
        let no_answer = || Status::deadline_exceeded(format!("no answer within {waited} s"));
        let has_waited = sent_at.elapsed() >= self.timeout;
        Ok(match answer {
            Err(_) => Err(no_answer()),
            Ok(Err(status)) if status.code() == Code::Cancelled && has_waited => Err(no_answer()),
            Ok(answer) => answer,
        })
    }
}

/// The next member to try, and whether it must know a leader. While other members are silent, those
/// without a leader are asked again, because they may have elected one. After `silent_until` they get
/// the request anyway.
async fn next_member<'a>(
    candidates: &mut Candidates<'a>,
    leaderless: &mut VecDeque<Candidate<'a>>,
    silent_until: Option<Instant>,
) -> Option<(Candidate<'a>, bool)> {
    if leaderless.is_empty() {
        return Some((candidates.next().await?, true));
    }
    match timeout(RETRY_PAUSE, candidates.next()).await {
        Ok(Some(member)) => Some((member, true)),
        Ok(None) => Some((leaderless.pop_front()?, false)),
        Err(_) => {
            Some((leaderless.pop_front()?, silent_until.is_none_or(|end| Instant::now() < end)))
        }
    }
}
