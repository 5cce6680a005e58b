//! The sockets of the port for clients. A [`Port`] decides what is done with their bytes.

use super::options::ClientPort;
use crate::aborting::{Afterwards, refusing_panics};
use crate::cluster_id::ClusterId;
use crate::handle::Handle;
use crate::links::configure_socket;
use crate::net::address;
use crate::net::failure_log::FailureLog;
use crate::net::listen::{Accepted, PeerListener};
use bytes::Bytes;
use driftless_node::Members;
use driftless_node::codec::Versions;
use driftless_node::raft::{NodeId, Time};
use driftless_typed::internal::{Admitted, ClientAddress, Cursor, Origin, admit};
use driftless_typed::internal::{Host, Limits, Port, Stage, TICK_INTERVAL, Ticket};
use driftless_typed::{App, CallError, Typed};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Wake;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::runtime;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The time for the handshake and the hello, and for the last frame of a connection.
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause while no connection can be accepted, and for a refused client to read why.
const PAUSE: Duration = Duration::from_millis(20);
/// The port sends an error to this many clients beyond its limit. It closes further connections at once.
const REFUSALS_MAX: usize = 32;
const READ_BYTES: usize = 16 << 10;

/// A port that listens, and what its service must know of the member.
pub(super) struct OpenPort {
    pub(super) options: ClientPort,
    pub(super) listener: PeerListener,
    pub(super) cluster: ClusterId,
    pub(super) command_bytes_max: usize,
}

/// The state that the tasks of one port share. They run on one thread.
pub(super) struct Service<A: App> {
    handle: Handle<Typed<A>>,
    options: ClientPort,
    bound: SocketAddr,
    port: Mutex<Port>,
    /// Wakes the reader and the writer of each connection.
    wakers: Mutex<BTreeMap<u64, Arc<[Notify; 2]>>>,
    /// The instant at which the time of the port is 0.
    began: Instant,
    runtime: runtime::Handle,
    failures: FailureLog,
}

/// The member, as its port sees it.
struct Member<'a, A: App>(&'a Arc<Service<A>>);

/// Is notified when clients that wait have events.
#[derive(Default)]
struct HasEvents(Notify);

impl Wake for HasEvents {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

impl<A: App> Service<A> {
    /// Serves the port until the future is dropped.
    pub(super) async fn run(handle: Handle<Typed<A>>, port: OpenPort) {
        let OpenPort { options, listener, cluster, command_bytes_max } = port;
        let limits = Limits {
            cluster: cluster.0,
            command_bytes_max,
            session_timeout: options.session_timeout,
            sessions_max: options.sessions_max,
            pending_max: options.pending_max,
            connections_max: options.connections_max,
        };
        let has_events = Arc::<HasEvents>::default();
        let service = Arc::new(Self {
            handle,
            options,
            bound: listener.local_addr(),
            port: Mutex::new(Port::new(limits, has_events.clone().into())),
            wakers: Mutex::default(),
            began: Instant::now(),
            runtime: runtime::Handle::current(),
            failures: FailureLog::default(),
        });
        let ticks = async {
            loop {
                service.port.lock().tick(service.now(), &mut Member(&service));
                sleep(TICK_INTERVAL).await;
            }
        };
        let deliveries = async {
            loop {
                has_events.0.notified().await;
                service.port.lock().deliver(service.now(), &mut Member(&service));
            }
        };
        tokio::join!(service.accept(&listener), ticks, deliveries);
    }

    fn now(&self) -> Time {
        Time(self.began.elapsed().as_micros() as u64)
    }

    async fn accept(self: &Arc<Self>, listener: &PeerListener) {
        let mut connections = JoinSet::new();
        loop {
            let accepted = listener.accept().await;
            while connections.try_join_next().is_some() {}
            match accepted {
                Ok(_) if connections.len() >= self.options.connections_max + REFUSALS_MAX => {}
                Ok(accepted) => {
                    connections.spawn(self.clone().connect(accepted));
                }
                Err(error) => {
                    self.failures
                        .log(format!("the client port cannot accept connections: {error}"));
                    sleep(PAUSE).await;
                }
            }
        }
    }

    async fn connect(self: Arc<Self>, accepted: Accepted) {
        let Accepted { stream, address, uses_tls } = accepted;
        if configure_socket(&stream).is_err() {
            return; // The client has already disconnected.
        }
        let ended = match self.options.security.as_ref().filter(|_| uses_tls) {
            None => self.converse(stream).await,
            Some(security) => {
                match timeout(GREETING_TIMEOUT, security.accept(stream, Some(address.ip()))).await {
                    Ok(Ok(stream)) => self.converse(stream).await,
                    Ok(Err(error)) => Err(error),
                    Err(_) => return,
                }
            }
        };
        if let Err(error) = ended
            && error.kind() == io::ErrorKind::InvalidData
        {
            self.failures.log(format!("refused a client at {}: {error}", address.ip()));
        }
    }

    /// Serves a connection until it ends.
    async fn converse(self: &Arc<Self>, stream: impl AsyncRead + AsyncWrite) -> io::Result<()> {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let (id, wakers) = (self.port.lock().open(), Arc::<[Notify; 2]>::default());
        self.wakers.lock().insert(id, wakers.clone());
        let ended = tokio::select! {
            ended = self.read(id, &mut reader, &wakers[0]) => ended,
            ended = self.write(id, &mut writer, &wakers[1]) => ended,
        };
        self.wakers.lock().remove(&id);
        self.port.lock().close(id);
        ended
    }

    async fn read(
        self: &Arc<Self>,
        id: u64,
        stream: &mut (impl AsyncRead + Unpin),
        waker: &Notify,
    ) -> io::Result<()> {
        let (mut buffer, hello_by) = (vec![0; READ_BYTES], Instant::now() + GREETING_TIMEOUT);
        loop {
            let (stage, wants_input) = {
                let port = self.port.lock();
                (port.stage(id).clone(), port.wants_input(id))
            };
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
            self.port.lock().received(self.now(), id, &buffer[..bytes], &mut Member(self));
        }
    }

    async fn write(
        self: &Arc<Self>,
        id: u64,
        stream: &mut (impl AsyncWrite + Unpin),
        waker: &Notify,
    ) -> io::Result<()> {
        loop {
            let output = self.port.lock().take_output(self.now(), id, &mut Member(self));
            if !output.is_empty() {
                stream.write_all(&output).await?;
                stream.flush().await?;
                continue;
            }
            let stage = self.port.lock().stage(id).clone();
            if let Stage::Refused(error) = stage {
                sleep(PAUSE).await;
                return Err(io::Error::new(io::ErrorKind::InvalidData, error));
            }
            waker.notified().await;
        }
    }
}

impl<A: App> Host for Member<'_, A> {
    fn ids(&self) -> (NodeId, Option<NodeId>) {
        let status = self.0.handle.status();
        (status.node_id, status.leader)
    }

    fn members(&self) -> Members {
        self.0.handle.members()
    }

    fn agreed(&self) -> Versions {
        self.0.handle.versions().agreed
    }

    fn announced(&self, member: NodeId) -> Option<ClientAddress> {
        self.0.handle.reader().client_address(member.0)
    }

    fn client_address(&self, peer_address: &str) -> String {
        let options = &self.0.options;
        let has_certificate = options.security.as_ref().is_some_and(|it| it.has_certificate());
        advertised(&options.address, self.0.bound, peer_address, has_certificate)
    }

    fn admit(&self, command: Bytes, origin: Origin) -> Result<Admitted, CallError> {
        refusing_panics(Afterwards::Continue, move || admit::<A>(&command, Some(origin)))
    }

    fn answer(&self, query: Bytes) -> Result<Bytes, CallError> {
        let reader = self.0.handle.reader().clone();
        // The query has locked the state.
        refusing_panics(Afterwards::End, move || reader.answer(&query))
    }

    fn cursor(&self, topic: &[u8], after: Option<u64>) -> Cursor {
        self.0.handle.reader().cursor(topic, after)
    }

    fn request(&mut self, ticket: Ticket, entry: Option<Bytes>, deadline: Time) {
        let service = self.0.clone();
        self.0.runtime.spawn(async move {
            let (handle, via) = (&service.handle, Some(service.runtime.clone()));
            let deadline = service.began + Duration::from_micros(deadline.0);
            let answer = match entry {
                Some(entry) => handle.propose_via(entry, deadline, via).await.0.map(|it| it.reply),
                None => handle.read_barrier_via(deadline, via).await.0.map(|()| Bytes::new()),
            };
            service.port.lock().answered(service.now(), ticket, answer, &mut Member(&service));
        });
    }

    fn wake(&mut self, connection: u64) {
        let wakers = self.0.wakers.lock();
        wakers.get(&connection).into_iter().flat_map(|it| it.iter()).for_each(Notify::notify_one);
    }
}

/// The address at which clients reach a port that listens on `listen`.
fn advertised(
    listen: &str,
    bound: SocketAddr,
    peer_address: &str,
    has_certificate: bool,
) -> String {
    let host_of = |address: &str| {
        let host = address::parse(address).next()?.host;
        host.rsplit_once(':').map(|(host, _)| host.to_owned())
    };
    let Some(first) = address::parse(listen).next() else { return listen.to_owned() };
    let host = host_of(if bound.ip().is_unspecified() { peer_address } else { listen });
    match host.filter(|_| first.authority() == first.host) {
        Some(host) => {
            // Without a scheme, a client would decide by whether it has a certificate itself.
            let scheme = if first.uses_tls(has_certificate) { "https" } else { "http" };
            format!("{scheme}://{host}:{}", bound.port())
        }
        None => first.text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::advertised;

    #[test]
    fn clients_learn_an_address_that_they_can_reach() {
        for (listen, bound, expected) in [
            ("10.0.0.1:8000", "10.0.0.1:8000", "https://10.0.0.1:8000"),
            (" http://0.0.0.0:8000", "[::]:8000", "http://peer:8000"),
            ("localhost:0", "127.0.0.1:4711", "https://localhost:4711"),
            ("[::1]:8000,10.0.0.1:8000", "[::1]:8000", "https://[::1]:8000"),
            ("unix:///run/a:1", "0.0.0.0:0", "unix:///run/a:1"),
        ] {
            assert_eq!(
                advertised(listen, bound.parse().unwrap(), "http://peer:7000", true),
                expected
            );
        }
    }
}
