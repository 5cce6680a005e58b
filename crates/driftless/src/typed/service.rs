//! The tasks and the query thread of the port for clients. A [`Port`] makes their decisions.

use crate::aborting::{Afterwards, refusing_panics};
use crate::handle::Handle;
use crate::inbox::Operation;
use crate::inbox::mailbox::Mailbox;
use bytes::Bytes;
use driftless_node::codec::Versions;
use driftless_node::raft::{NodeId, Time};
use driftless_node::{Lineage, Members};
use driftless_typed::{
    Admitted, Backend, CallError, ClientAddress, Cursor, Limits, Origin, Port, PortMember, Query,
    Stage, TICK_INTERVAL, Ticket, Typed, admit, answer_query, client_address_of, cursor_of,
    has_views, is_answering, unavailable,
};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Weak, mpsc};
use std::task::Wake;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

/// The time for the handshake and the hello, and for the last frame of a connection.
pub(crate) const GREETING_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause while no connection can be accepted, and for a refused client to read why.
pub(crate) const PAUSE: Duration = Duration::from_millis(20);
const READ_BYTES: usize = 16 << 10;

/// Returns the address for clients, given the member's peer address.
type ClientAddressOf = Box<dyn Fn(&str) -> String + Send + Sync>;

/// The resources that the services of all groups on a host share. A member of a single group announces
/// its address in its own log instead, and has its own thread for queries.
pub(crate) trait HostResources: Send + Sync {
    /// The address at which clients reach the host of `member`.
    fn client_address(&self, member: NodeId) -> Option<String>;

    /// Runs `query` on a thread that may block.
    fn spawn_query(&self, query: Box<dyn FnOnce() + Send>);
}

/// The state that the tasks of one port share.
pub(crate) struct Service<A: Backend> {
    handle: Handle<Typed<A>>,
    address: ClientAddressOf,
    /// The host, if the member is one of many.
    host: Option<Arc<dyn HostResources>>,
    port: Mutex<Port>,
    mailbox: Arc<Mailbox>,
    has_events: Arc<HasEvents>,
    wakers: Mutex<BTreeMap<u64, Arc<Wakers>>>,
    /// Wakes the thread for queries, which starts with the first query. It ends with the service, or after an overtaken query.
    query_thread: Mutex<Option<mpsc::SyncSender<()>>>,
    /// The instant at which the time of the port is 0.
    began: Instant,
}

/// Wakes the tasks of one connection.
#[derive(Default)]
struct Wakers {
    reader: Notify,
    writer: Notify,
    end: Notify,
}

/// The member, as its port sees it during one call.
struct Member<'a, A: Backend> {
    service: &'a Arc<Service<A>>,
    requests: Vec<(Ticket, Operation)>,
    has_queries: bool,
}

/// Is notified when clients that wait have events.
#[derive(Default)]
struct HasEvents(Notify);

impl Wake for HasEvents {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

impl<A: Backend> Service<A> {
    pub(crate) fn new(
        handle: Handle<Typed<A>>,
        limits: Limits,
        address: impl Fn(&str) -> String + Send + Sync + 'static,
        host: Option<Arc<dyn HostResources>>,
    ) -> Arc<Self> {
        let budget = handle.shared.inbox.budget().clone();
        let has_events = Arc::<HasEvents>::default();
        Arc::new(Self {
            address: Box::new(address),
            host,
            port: Mutex::new(Port::new(limits, budget.clone(), has_events.clone().into())),
            mailbox: Mailbox::new(budget, handle.shared.counters.clone()),
            has_events,
            wakers: Mutex::default(),
            query_thread: Mutex::default(),
            began: Instant::now(),
            handle,
        })
    }

    /// Does the work that belongs to no connection, until the future is dropped.
    pub(crate) async fn run(self: &Arc<Self>) {
        let ticks = async {
            loop {
                self.with_port(Port::tick);
                sleep(TICK_INTERVAL).await;
            }
        };
        let deliveries = async {
            loop {
                self.has_events.0.notified().await;
                self.with_port(Port::deliver);
            }
        };
        let answers = self.mailbox.deliver(|answers| {
            self.with_port(|port, now, member| {
                for (ticket, answer) in answers.drain(..) {
                    port.answered(now, ticket, answer, member);
                }
            });
        });
        tokio::join!(ticks, deliveries, answers);
    }

    /// Calls the port, and then passes its requests to the member together.
    fn with_port<'a, T>(
        self: &'a Arc<Self>,
        call: impl FnOnce(&mut Port, Time, &mut Member<'a, A>) -> T,
    ) -> T {
        let mut member = Member { service: self, requests: Vec::new(), has_queries: false };
        let mut port = self.port.lock();
        let result = call(&mut port, Time(self.began.elapsed().as_micros() as u64), &mut member);
        drop(port);
        if !member.requests.is_empty() {
            self.handle.shared.inbox.submit_all(member.requests, &self.mailbox);
        }
        if member.has_queries {
            self.wake_query_thread();
        }
        result
    }

    /// If no thread starts, the queries wait, and the next tick tries again.
    fn wake_query_thread(self: &Arc<Self>) {
        if let Some(host) = &self.host {
            let service = Arc::downgrade(self);
            // One query at a time, so that the groups take turns.
            host.spawn_query(Box::new(move || {
                if Self::run_query(&service)
                    && let Some(service) = service.upgrade()
                {
                    service.wake_query_thread();
                }
            }));
            return;
        }
        let mut thread = self.query_thread.lock();
        if thread.is_none() {
            let ((waker, woken), service) = (mpsc::sync_channel(1), Arc::downgrade(self));
            let run = move || woken.iter().for_each(|()| while Self::run_query(&service) {});
            let started = std::thread::Builder::new().name("queries".into()).spawn(run);
            *thread = started.is_ok().then_some(waker);
        }
        thread.as_ref().map(|waker| waker.try_send(()));
    }

    /// Returns false if there is no query to run.
    fn run_query(service: &Weak<Self>) -> bool {
        let Some(service) = service.upgrade() else { return false };
        let Some(Query { ticket, encoded, interrupt, .. }) = service.with_port(Port::next_query)
        else {
            return false;
        };
        let reader = service.handle.reader().clone();
        // The query has locked the state.
        let answer = move || Ok(answer_query(&reader, &encoded, &interrupt));
        let answer =
            refusing_panics(Afterwards::End, answer).unwrap_or_else(|error| Err(error).into());
        service.with_port(|port, now, member| port.query_done(now, ticket, answer, member));
        true
    }

    /// Serves a connection until it ends.
    pub(crate) async fn converse(
        self: &Arc<Self>,
        stream: impl AsyncRead + AsyncWrite,
    ) -> io::Result<()> {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let open = Open(self, self.port.lock().open());
        let (id, wakers) = (open.1, Arc::<Wakers>::default());
        self.wakers.lock().insert(id, wakers.clone());
        tokio::select! {
            biased;
            () = wakers.end.notified() => {
                let why = "it reads its results too slowly, and other clients need their memory";
                Err(io::Error::new(io::ErrorKind::InvalidData, why))
            }
            ended = self.write(id, &mut writer, &wakers.writer) => ended,
            ended = self.read(id, &mut reader, &wakers.reader) => ended,
        }
    }

    /// How far a connection is, and whether to read from it.
    fn stage(&self, id: u64) -> (Stage, bool) {
        let port = self.port.lock();
        let ended = || (Stage::Refused(unavailable("the connection has ended", false)), false);
        port.stage(id).map_or_else(ended, |(stage, wants_input)| (stage.clone(), wants_input))
    }

    async fn read(
        self: &Arc<Self>,
        id: u64,
        stream: &mut (impl AsyncRead + Unpin),
        waker: &Notify,
    ) -> io::Result<()> {
        let (mut buffer, hello_by) = (vec![0; READ_BYTES], Instant::now() + GREETING_TIMEOUT);
        loop {
            let (stage, wants_input) = self.stage(id);
            let bytes = match stage {
                Stage::Greeting => timeout_at(hello_by, stream.read(&mut buffer)).await??,
                Stage::Serving if wants_input => stream.read(&mut buffer).await?,
                Stage::Serving => {
                    waker.notified().await;
                    continue;
                }
                Stage::Refused(error) => {
                    sleep(GREETING_TIMEOUT).await;
                    return Err(io::Error::new(io::ErrorKind::InvalidData, error));
                }
            };
            if bytes == 0 {
                return Ok(());
            }
            self.with_port(|port, now, member| port.received(now, id, &buffer[..bytes], member));
        }
    }

    async fn write(
        self: &Arc<Self>,
        id: u64,
        stream: &mut (impl AsyncWrite + Unpin),
        waker: &Notify,
    ) -> io::Result<()> {
        loop {
            let output = self.with_port(|port, now, member| port.take_output(now, id, member));
            if !output.is_empty() {
                stream.write_all(&output).await?;
                stream.flush().await?;
                continue;
            }
            if let (Stage::Refused(error), _) = self.stage(id) {
                sleep(PAUSE).await;
                return Err(io::Error::new(io::ErrorKind::InvalidData, error));
            }
            waker.notified().await;
        }
    }
}

/// Closes a connection, also when its task is dropped.
struct Open<'a, A: Backend>(&'a Service<A>, u64);

impl<A: Backend> Drop for Open<'_, A> {
    fn drop(&mut self) {
        self.0.wakers.lock().remove(&self.1);
        self.0.port.lock().close(self.1);
    }
}

impl<A: Backend> PortMember for Member<'_, A> {
    fn ids(&self) -> (NodeId, Option<NodeId>) {
        let status = self.service.handle.status();
        (status.node_id, status.leader)
    }

    fn members(&self) -> Members {
        self.service.handle.members()
    }

    fn lineage(&self) -> Option<Lineage> {
        let Service { host, handle, .. } = &**self.service;
        host.is_none().then(|| *handle.shared.views.lineage.borrow())
    }

    fn agreed(&self) -> Versions {
        self.service.handle.versions().agreed
    }

    fn announced(&self, member: NodeId) -> Option<ClientAddress> {
        let Service { host, handle, .. } = &**self.service;
        let Some(host) = host else { return client_address_of(handle.reader(), member.0) };
        let peer_address =
            handle.shared.views.members.borrow().members.get(&member)?.address.clone()?;
        Some(ClientAddress {
            member: member.0,
            peer_address,
            address: host.client_address(member)?,
        })
    }

    fn client_address(&self, peer_address: &str) -> String {
        (self.service.address)(peer_address)
    }

    fn admit(&self, command: Bytes, origin: Origin) -> Result<Admitted, CallError> {
        refusing_panics(Afterwards::Continue, move || admit::<A>(&command, Some(origin)))
    }

    fn cursor(&self, topic: &[u8], after: Option<u64>) -> Cursor {
        cursor_of(self.service.handle.reader(), topic, after)
    }

    fn request(&mut self, ticket: Ticket, entry: Option<Bytes>, deadline: Time) {
        let deadline = self.service.began.into_std() + Duration::from_micros(deadline.0);
        let read = Operation::Read { deadline };
        let operation = entry.map_or(read, |command| Operation::Propose { command, deadline });
        self.requests.push((ticket, operation));
    }

    fn wake(&mut self, connection: u64) {
        if let Some(wakers) = self.service.wakers.lock().get(&connection) {
            wakers.reader.notify_one();
            wakers.writer.notify_one();
        }
    }

    fn wake_queries(&mut self) {
        self.has_queries = true;
    }

    fn is_answering(&self) -> bool {
        is_answering(self.service.handle.reader())
    }

    fn overtake_query(&mut self) -> bool {
        if has_views::<A>() {
            *self.service.query_thread.lock() = None;
        }
        has_views::<A>()
    }

    fn hang_up(&mut self, connection: u64) {
        self.service.wakers.lock().get(&connection).inspect(|wakers| wakers.end.notify_one());
    }
}
