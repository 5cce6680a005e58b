//! The client of a typed state machine, for other processes.

use super::route::Route;
use super::wire::Request;
use super::{reply_in, without_effect};
use crate::ClusterId;
use crate::handle::{TIMEOUT, TIMEOUT_MAX};
use crate::net::address;
use crate::net::security::Security;
use bytes::Bytes;
use driftless_typed::internal::{Origin, decode_tolerantly, encode_request};
use driftless_typed::{App, CallError, Queries};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::marker::PhantomData;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// A client of the members that [listen for clients](crate::Builder::listen_for_clients).
///
/// It learns the addresses of all members from the first one, and uses another member when that one
/// fails. Its clones share one connection, on which any number of calls run at once and in any order.
pub struct Client<A> {
    shared: Arc<Shared>,
    timeout: Duration,
    app: PhantomData<fn() -> A>,
}

/// Identifies a command for [`Client::call_once`]. Store it as text or with serde.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct RequestId {
    session: u64,
    sequence: u64,
}

/// A text is not a [`RequestId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this is not a request ID: the cluster issues them, through `Client::request_id`")]
#[non_exhaustive]
pub struct InvalidRequestId;

struct Shared {
    route: Route,
    /// The session of plain calls, whose replies the cluster deletes once they have arrived.
    calls: SessionSlot,
    /// The session of request IDs, whose replies stay.
    ids: SessionSlot,
}

#[derive(Default)]
struct SessionSlot {
    current: Mutex<Option<Session>>,
    opening: tokio::sync::Mutex<()>,
}

struct Session {
    id: u64,
    issued: u64,
    /// The calls that may be repeated.
    unanswered: BTreeSet<u64>,
    /// The cluster has counted the timeout of the session from this time at the earliest.
    used_at: Instant,
}

impl<A: App> Client<A> {
    /// Connects to the cluster with this name. `addresses` has the client address of a member, or
    /// several separated by commas. Waits up to ten seconds for one of them.
    pub async fn connect(
        cluster: impl Into<ClusterId>,
        addresses: impl AsRef<str>,
    ) -> Result<Self, CallError> {
        Self::start(cluster.into(), addresses.as_ref(), None).await
    }

    /// The same for encrypted ports. Without a certificate in `tls`, write the addresses with `https://`.
    #[cfg(feature = "tls")]
    pub async fn connect_with_tls(
        cluster: impl Into<ClusterId>,
        addresses: impl AsRef<str>,
        tls: driftless_tls::Tls,
    ) -> Result<Self, CallError> {
        Self::start(cluster.into(), addresses.as_ref(), Some(Arc::new(tls))).await
    }

    async fn start(
        cluster: ClusterId,
        addresses: &str,
        security: Option<Arc<dyn Security>>,
    ) -> Result<Self, CallError> {
        for address in address::parse(addresses) {
            let why = match () {
                () if !address.is_complete() => "write host:port, and commas between addresses",
                () if security.is_none() && address.uses_tls(false) => "use `connect_with_tls`",
                () => continue,
            };
            return Err(CallError::Refused(format!("cannot connect to {:?}: {why}", address.text)));
        }
        if let Some(security) = &security {
            security
                .reload_changed_files()
                .map_err(|error| CallError::Refused(error.to_string()))?;
        }
        let route = Route::new(cluster, addresses, security);
        route.link(Instant::now() + TIMEOUT).await?;
        let shared = Shared { route, calls: SessionSlot::default(), ids: SessionSlot::default() };
        Ok(Self { shared: Arc::new(shared), timeout: TIMEOUT, app: PhantomData })
    }

    /// A clone whose calls give up after `timeout`. The default is 10 seconds.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout: timeout.min(TIMEOUT_MAX), ..self.clone() }
    }

    /// Applies `command` once, however often it must be sent, and returns its reply.
    ///
    /// After an error, check [`CallError::may_be_done`] before you call again, or use
    /// [`call_once`](Self::call_once).
    pub async fn call(&self, command: A::Command) -> Result<A::Reply, CallError> {
        reply_in(&self.shared.call(&encoded(&command)?, self.deadline()).await?)
    }

    /// A new ID for [`call_once`](Self::call_once). Store it before you use it, if the command must be
    /// applied once although this process restarts.
    pub async fn request_id(&self) -> Result<RequestId, CallError> {
        self.shared.request_id(self.deadline()).await
    }

    /// Applies `command`, unless the cluster has applied one with this ID. It then returns the reply to
    /// that one. Any client may repeat the call, after any error. [`CallError::may_be_done`] knows nothing
    /// of earlier calls with this ID.
    ///
    /// An ID that is older than the [session timeout](crate::ClientPort::session_timeout) may fail with
    /// [`CallError::Expired`]. Its command is never applied a second time.
    pub async fn call_once(
        &self,
        id: RequestId,
        command: A::Command,
    ) -> Result<A::Reply, CallError> {
        reply_in(&self.shared.call_once(id, &encoded(&command)?, self.deadline()).await?)
    }

    /// Answers `query` from a state that contains every command that was acknowledged before this call.
    pub async fn query(&self, query: A::Query) -> Result<A::Answer, CallError>
    where
        A: Queries,
    {
        let query = encoded(&query)?;
        let answer = self.shared.route.send(Request::Query(&query), self.deadline()).await;
        decode_tolerantly(&answer.map_err(without_effect)?).map_err(|why| {
            CallError::Refused(format!("this program cannot decode the answer: {why}"))
        })
    }

    fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }
}

fn encoded<T: Serialize + DeserializeOwned>(request: &T) -> Result<Vec<u8>, CallError> {
    let mut bytes = Vec::with_capacity(128);
    encode_request(request, &mut bytes).map(|()| bytes)
}

impl Shared {
    async fn call(&self, command: &[u8], deadline: Instant) -> Result<Bytes, CallError> {
        loop {
            let origin = self.with_session(&self.calls, deadline, |session| {
                let sequence = session.issue();
                session.unanswered.insert(sequence);
                let done_below = session.unanswered.first().copied().unwrap_or(sequence);
                Origin { session: session.id, sequence, done_below }
            });
            let origin = origin.await?;
            let _unanswered = Unanswered { slot: &self.calls, origin };
            match self.route.send(Request::Call(origin, command), deadline).await {
                // The session has ended while the client was idle.
                Err(CallError::Expired) => self.calls.forget(origin.session),
                result => return result,
            }
        }
    }

    async fn request_id(&self, deadline: Instant) -> Result<RequestId, CallError> {
        // An ID must have most of the timeout of its session left.
        let idle_max = self.route.link(deadline).await?.welcome.session_timeout / 10;
        self.ids.current.lock().take_if(|session| session.used_at.elapsed() > idle_max);
        let issue = |it: &mut Session| RequestId { session: it.id, sequence: it.issue() };
        self.with_session(&self.ids, deadline, issue).await
    }

    async fn call_once(
        &self,
        RequestId { session, sequence }: RequestId,
        command: &[u8],
        deadline: Instant,
    ) -> Result<Bytes, CallError> {
        let (origin, sent_at) = (Origin { session, sequence, done_below: 0 }, Instant::now());
        let result = self.route.send(Request::Call(origin, command), deadline).await;
        match &result {
            Ok(_) => self.ids.update(session, |session| session.used_at = sent_at),
            Err(CallError::Expired) => self.ids.forget(session),
            Err(_) => {}
        }
        result
    }

    /// Calls `work` with the session in `slot`, which is opened if there is none.
    async fn with_session<T>(
        &self,
        slot: &SessionSlot,
        deadline: Instant,
        work: impl FnOnce(&mut Session) -> T,
    ) -> Result<T, CallError> {
        if let Some(session) = slot.current.lock().as_mut() {
            return Ok(work(session));
        }
        // After the deadline, the request below fails with the cause.
        let _opening = timeout_at(deadline, slot.opening.lock()).await;
        if let Some(session) = slot.current.lock().as_mut() {
            return Ok(work(session));
        }
        let used_at = Instant::now();
        let opened = Box::pin(self.route.send(Request::Open, deadline)).await;
        let id = reply_in(&opened.map_err(without_effect)?)?;
        let session = Session { id, issued: 0, unanswered: BTreeSet::new(), used_at };
        Ok(work(slot.current.lock().get_or_insert(session)))
    }
}

impl Session {
    fn issue(&mut self) -> u64 {
        self.issued += 1;
        self.issued
    }
}

impl SessionSlot {
    fn update(&self, id: u64, change: impl FnOnce(&mut Session)) {
        if let Some(session) = self.current.lock().as_mut().filter(|session| session.id == id) {
            change(session);
        }
    }

    fn forget(&self, id: u64) {
        self.current.lock().take_if(|session| session.id == id);
    }
}

/// Lets the cluster delete the reply to a call, also if its future is dropped.
struct Unanswered<'a> {
    slot: &'a SessionSlot,
    origin: Origin,
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        self.slot.update(self.origin.session, |session| {
            session.unanswered.remove(&self.origin.sequence);
        });
    }
}

impl<A> Clone for Client<A> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone(), timeout: self.timeout, app: PhantomData }
    }
}

impl<A> fmt::Debug for Client<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("timeout", &self.timeout).finish_non_exhaustive()
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The part of fixed length comes last, so that a text that was cut off names no request.
        write!(f, "{:x}-{:016x}", self.sequence, self.session)
    }
}

impl FromStr for RequestId {
    type Err = InvalidRequestId;

    fn from_str(text: &str) -> Result<Self, InvalidRequestId> {
        let parts = text.trim().split_once('-').filter(|(_, session)| session.len() == 16);
        let (sequence, session) = parts.ok_or(InvalidRequestId)?;
        let number = |digits| u64::from_str_radix(digits, 16).map_err(|_| InvalidRequestId);
        Ok(Self { session: number(session)?, sequence: number(sequence)? })
    }
}

impl From<RequestId> for String {
    fn from(id: RequestId) -> Self {
        id.to_string()
    }
}

impl TryFrom<String> for RequestId {
    type Error = InvalidRequestId;

    fn try_from(text: String) -> Result<Self, InvalidRequestId> {
        text.parse()
    }
}
