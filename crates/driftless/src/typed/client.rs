//! The client of a typed state machine, for other processes.

use super::connection::{CallerTask, Dial, open};
use super::subscription::Subscription;
use crate::cluster_id::ClusterId;
use crate::handle::{TIMEOUT, TIMEOUT_MAX};
use crate::net::address;
use crate::net::security::Security;
use bytes::Bytes;
use driftless_typed::{
    Backend, BackendEvents, BackendQueries, CallError, Caller, RequestId, Wish, decode_tolerantly,
    encode_request, reply_in,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

/// A client of the members that [listen for clients](crate::Builder::listen_for_clients).
///
/// The client learns the addresses of all members from the first member that answers, and fails
/// over when its member fails. Its clones share one connection, on which any number of calls run at
/// once and in any order. The client works with any executor: the connections of all clients in a
/// process have a thread of their own.
///
/// # Examples
///
/// A member and its client, which usually runs in another process. `Counter` is the example of
/// [`App`](crate::App), with a [query](crate::Queries) for its value.
///
/// ```
/// # #[derive(Default, serde::Serialize, serde::Deserialize)]
/// # struct Counter(u64);
/// # impl driftless::App for Counter {
/// #     type Command = u64;
/// #     type Reply = u64;
/// #     fn apply(&mut self, amount: u64, _: &mut driftless::Context<Self>) -> u64 {
/// #         self.0 += amount;
/// #         self.0
/// #     }
/// # }
/// # impl driftless::Queries for Counter {
/// #     type Query = ();
/// #     type Answer = u64;
/// #     fn query(&self, (): ()) -> u64 { self.0 }
/// # }
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use driftless::{Builder, Client, NodeId, Typed};
///
/// let directory = tempfile::tempdir()?;
/// let machine = Typed::<Counter>::with_queries();
/// let member = Builder::new(NodeId(1), "counter", directory.path(), machine)
///     .members(["127.0.0.1:0"])
///     .listen_for_clients("127.0.0.1:0")
///     .start()?;
/// let address = member.client_address().expect("the member listens for clients");
///
/// let client = Client::<Counter>::connect("counter", address.to_string()).await?;
/// assert_eq!(client.call(5).await?, 5);
///
/// // A command with an ID is applied once, even if the application repeats the call.
/// let id = client.request_id().await?;
/// assert_eq!(client.call_once(id, 2).await?, 7);
/// assert_eq!(client.call_once(id, 2).await?, 7);
/// assert_eq!(client.query(()).await?, 7);
/// member.stop().await;
/// # Ok(()) }
/// ```
pub struct Client<A> {
    task: Arc<CallerTask>,
    timeout: Duration,
    app: PhantomData<fn() -> A>,
}

impl<A: Backend> Client<A> {
    /// Connects to the cluster with this name. `addresses` has the client address of a member, or
    /// several separated by commas. Waits up to ten seconds for a member to answer.
    pub async fn connect(
        cluster: impl Into<ClusterId>,
        addresses: impl AsRef<str>,
    ) -> Result<Self, CallError> {
        Self::start(cluster.into(), addresses.as_ref(), None).await
    }

    /// Connects like [`connect`](Self::connect), to encrypted ports. Without a certificate in
    /// `tls`, write the addresses with `https://`.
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
        let addresses = checked(addresses, security.as_deref())?;
        let dial = move |address: &str| Box::pin(open(address.to_owned(), security.clone())) as _;
        Self::through(cluster, addresses, Box::new(dial)).await
    }

    pub(super) async fn through(
        cluster: ClusterId,
        addresses: Vec<String>,
        dial: Dial,
    ) -> Result<Self, CallError> {
        let task = Arc::new(CallerTask::start(Caller::new(cluster.0, addresses), dial)?);
        task.fulfil(Wish::Connection, TIMEOUT).await?;
        Ok(Self::of(task))
    }

    pub(crate) fn of(task: Arc<CallerTask>) -> Self {
        Self { task, timeout: TIMEOUT, app: PhantomData }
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
        reply_in(&self.task.fulfil(Wish::Call(encoded(&command)?), self.timeout).await?)
    }

    /// A new ID for [`call_once`](Self::call_once). Store it before you use it, if the command must be
    /// applied once although this process restarts.
    pub async fn request_id(&self) -> Result<RequestId, CallError> {
        reply_in(&self.task.fulfil(Wish::RequestId, self.timeout).await?)
    }

    /// Applies `command`, unless the cluster has applied a command with this ID. In that case, the
    /// call returns the reply to the earlier command. Any client may repeat the call, after any
    /// error. [`CallError::may_be_done`] knows nothing of earlier calls with this ID.
    ///
    /// An ID that is older than the [session timeout](crate::ClientPort::session_timeout) may fail with
    /// [`CallError::Expired`]. Its command is never applied a second time.
    pub async fn call_once(
        &self,
        id: RequestId,
        command: A::Command,
    ) -> Result<A::Reply, CallError> {
        reply_in(&self.task.fulfil(Wish::CallOnce(id, encoded(&command)?), self.timeout).await?)
    }

    /// Answers `query` from a state that contains every command that was acknowledged before this call.
    pub async fn query(&self, query: A::Query) -> Result<A::Answer, CallError>
    where
        A: BackendQueries,
    {
        let query = Wish::Query(encoded(&query)?);
        decode_tolerantly(&self.task.fulfil(query, self.timeout).await?).map_err(|why| {
            CallError::Refused(format!("this program cannot decode the answer: {why}"))
        })
    }

    /// Subscribes to the events that [`Context::emit`](crate::Context::emit) sends to `topic` from now on.
    /// After a failover, the subscription continues at another member.
    pub async fn subscribe(&self, topic: impl AsRef<[u8]>) -> Result<Subscription<A>, CallError>
    where
        A: BackendEvents,
    {
        let topic = Bytes::copy_from_slice(topic.as_ref());
        Subscription::through(self.task.clone(), topic, self.timeout).await
    }
}

/// The addresses in a list, unless one of them cannot work.
pub(crate) fn checked(
    addresses: &str,
    security: Option<&dyn Security>,
) -> Result<Vec<String>, CallError> {
    for address in address::parse(addresses) {
        let why = match () {
            () if !address.is_complete() => "write host:port, and commas between addresses",
            () if security.is_none() && address.uses_tls(false) => "use `connect_with_tls`",
            () => continue,
        };
        return Err(CallError::Refused(format!("cannot connect to {:?}: {why}", address.text)));
    }
    if let Some(security) = security {
        security.reload_changed_files().map_err(|error| CallError::Refused(error.to_string()))?;
    }
    Ok(address::parse(addresses).map(|address| address.text.to_owned()).collect())
}

fn encoded(request: &(impl Serialize + DeserializeOwned)) -> Result<Bytes, CallError> {
    let mut bytes = Vec::with_capacity(128);
    encode_request(request, &mut bytes).map(|()| bytes.into())
}

impl<A> Clone for Client<A> {
    fn clone(&self) -> Self {
        Self { task: self.task.clone(), timeout: self.timeout, app: PhantomData }
    }
}

impl<A> fmt::Debug for Client<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("timeout", &self.timeout).finish_non_exhaustive()
    }
}
