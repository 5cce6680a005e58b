//! A member's side of the connections of clients. It checks each request before it proposes it.

use super::port::{ClientPort, OpenPort};
use super::wire::{self, Frame, FrameReader, Outbox, Request, WELCOME, Welcome};
use super::{command_error, read_error, unavailable};
use crate::ClusterId;
use crate::handle::Handle;
use crate::links::configure_socket;
use crate::net::address;
use crate::net::failure_log::FailureLog;
use crate::net::listen::{Accepted, PeerListener};
use bytes::{BufMut, Bytes};
use driftless_node::MemberKind;
use driftless_typed::internal::{ClientAddress, Entry, failed, succeeded};
use driftless_typed::{App, CallError, Typed};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// The time for the handshake and the hello, and for the last frame of a connection.
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the addresses of the members are checked for changes.
const ADDRESS_INTERVAL: Duration = Duration::from_millis(250);
/// The pause while no connection can be accepted, or a client does not read.
const PAUSE: Duration = Duration::from_millis(20);
/// The longest that a request waits for the cluster, whatever its client asks for.
const PATIENCE_MAX: Duration = Duration::from_secs(60);
/// A connection with more unsent bytes gets no further results, and is not read.
const UNSENT_BYTES_MAX: usize = 16 << 20;
/// The port sends an error to this many clients beyond its limit. It closes further connections at once.
const REFUSALS_MAX: usize = 32;
/// A request counts once towards the limit for each part of this size.
const PENDING_UNIT_BYTES: usize = 4 << 10;

/// What the connections of one port share.
pub(super) struct Service<A: App> {
    handle: Handle<Typed<A>>,
    options: ClientPort,
    cluster: ClusterId,
    request_bytes_max: usize,
    pending: Arc<Semaphore>,
    members: watch::Sender<Vec<(u64, String)>>,
    runtime: runtime::Handle,
    failures: FailureLog,
}

impl<A: App> Service<A> {
    /// Serves the port until the future is dropped.
    pub(super) async fn run(handle: Handle<Typed<A>>, port: OpenPort) {
        let OpenPort { options, listener, cluster, command_bytes_max } = port;
        let service = Arc::new(Self {
            handle,
            cluster,
            request_bytes_max: command_bytes_max.saturating_sub(Entry::HEADER_BYTES_MAX),
            pending: Arc::new(Semaphore::new(options.pending_max as usize)),
            members: watch::Sender::default(),
            runtime: runtime::Handle::current(),
            failures: FailureLog::default(),
            options,
        });
        tokio::join!(service.accept(&listener), service.share_addresses(listener.local_addr()));
    }

    async fn accept(self: &Arc<Self>, listener: &PeerListener) {
        let mut connections = JoinSet::new();
        loop {
            let accepted = listener.accept().await;
            while connections.try_join_next().is_some() {}
            let (open, limit) = (connections.len(), self.options.connections_max);
            match accepted {
                Ok(_) if open >= limit + REFUSALS_MAX => {}
                Ok(accepted) => {
                    connections.spawn(self.clone().connect(accepted, open < limit));
                }
                Err(error) => {
                    self.failures
                        .log(format!("the client port cannot accept connections: {error}"));
                    sleep(PAUSE).await;
                }
            }
        }
    }

    /// Announces the address of this member, and tells the connections those of all members.
    async fn share_addresses(&self, bound: SocketAddr) {
        let id = self.handle.status().node_id;
        let has_certificate = self.options.security.as_ref().is_some_and(|it| it.has_certificate());
        loop {
            let members = self.handle.members().members;
            if let Some(me) = members.get(&id).filter(|me| me.kind != MemberKind::Witness)
                && let Some(peer_address) = me.address.clone()
            {
                let address =
                    advertised(&self.options.address, bound, &peer_address, has_certificate);
                let own = ClientAddress { member: id.0, peer_address, address };
                if self.handle.reader().client_address(id.0).as_ref() != Some(&own) {
                    // After an error, the next round tries again.
                    let deadline = Instant::now() + GREETING_TIMEOUT;
                    let _ = self.handle.propose(Entry::Announce(own).encode(), deadline).await;
                }
            }
            let addresses = self.addresses();
            if *self.members.borrow() != addresses {
                self.members.send_replace(addresses);
            }
            sleep(ADDRESS_INTERVAL).await;
        }
    }

    fn addresses(&self) -> Vec<(u64, String)> {
        let members = self.handle.members().members.into_iter();
        let current = members.filter_map(|(id, member)| {
            let known = self.handle.reader().client_address(id.0)?;
            (member.address? == known.peer_address).then_some((id.0, known.address))
        });
        current.collect()
    }

    async fn connect(self: Arc<Self>, accepted: Accepted, has_room: bool) {
        let Accepted { stream, address, uses_tls } = accepted;
        if configure_socket(&stream).is_err() {
            return; // The client has already disconnected.
        }
        let ended = match self.options.security.as_ref().filter(|_| uses_tls) {
            None => self.converse(stream, has_room).await,
            Some(security) => {
                match timeout(GREETING_TIMEOUT, security.accept(stream, Some(address.ip()))).await {
                    Ok(Ok(stream)) => self.converse(stream, has_room).await,
                    Ok(Err(error)) => error,
                    Err(_) => return,
                }
            }
        };
        if ended.kind() == io::ErrorKind::InvalidData {
            self.failures.log(format!("refused a client at {}: {ended}", address.ip()));
        }
    }

    /// Serves a connection. Returns why it has ended.
    async fn converse(
        self: &Arc<Self>,
        stream: impl AsyncRead + AsyncWrite,
        has_room: bool,
    ) -> io::Error {
        let (reader, mut writer) = tokio::io::split(stream);
        let (mut frames, outbox) = (FrameReader::new(reader), Arc::new(Outbox::default()));
        let hello = match timeout(GREETING_TIMEOUT, frames.next(wire::hello(0).len())).await {
            Ok(Ok(Frame::Whole(WELCOME, hello))) => wire::cluster_in(&hello),
            Ok(Ok(_)) => None,
            Ok(Err(error)) => return error,
            Err(elapsed) => return elapsed.into(),
        };
        let refusal = match hello {
            None => CallError::Refused(
                "this port serves only the clients of a typed state machine, without TLS or with it \
                 as the member is configured"
                    .into(),
            ),
            Some(cluster) if cluster != self.cluster.0 => {
                CallError::Refused("the member belongs to a cluster with another name".into())
            }
            Some(_) if !has_room => {
                let limit = self.options.connections_max;
                unavailable(format!("the member has reached its limit of {limit} connections"), false)
            }
            Some(_) => {
                let serving = async {
                    let error = self.serve(&mut frames, &outbox).await;
                    // The writer sends the last results meanwhile.
                    sleep(PAUSE).await;
                    error
                };
                return tokio::select! {
                    error = serving => error,
                    error = outbox.write_to(&mut writer) => error,
                    () = self.welcome(&outbox) => unreachable!("the service has the sender"),
                };
            }
        };
        outbox.push(WELCOME, |out| out.put_slice(&failed(&refusal)));
        let _ = timeout(GREETING_TIMEOUT, outbox.flush(&mut writer)).await;
        io::Error::new(io::ErrorKind::InvalidData, refusal)
    }

    /// Sends a welcome now, and after each change of the addresses.
    async fn welcome(&self, outbox: &Outbox) {
        let mut members = self.members.subscribe();
        loop {
            let status = self.handle.status();
            let welcome = Welcome {
                member: status.node_id.0,
                leader: status.leader.map(|leader| leader.0),
                members: self.addresses(),
                request_bytes_max: self.request_bytes_max,
                session_timeout: self.options.session_timeout,
            };
            let welcome = succeeded(&welcome, &mut Vec::new()).expect("it has numbers and texts");
            outbox.push(WELCOME, |out| out.put_slice(&welcome));
            if members.changed().await.is_err() {
                return;
            }
        }
    }

    /// Starts a task for each request, until the connection fails.
    async fn serve(
        self: &Arc<Self>,
        frames: &mut FrameReader<impl AsyncRead + Unpin>,
        outbox: &Arc<Outbox>,
    ) -> io::Error {
        loop {
            while outbox.bytes() > UNSENT_BYTES_MAX {
                sleep(PAUSE).await;
            }
            let refuse = |number, error| outbox.push(number, |out| out.put_slice(&failed(&error)));
            let (number, body) =
                match frames.next(self.request_bytes_max + wire::REQUEST_HEADER_BYTES).await {
                    Ok(Frame::Whole(number, body)) => (number, body),
                    Ok(Frame::TooLarge(number, bytes)) => {
                        let (bytes, bytes_max) = (bytes as u64, self.request_bytes_max as u64);
                        let error = CallError::TooLarge { bytes, bytes_max };
                        refuse(number, error.clone());
                        return io::Error::new(io::ErrorKind::InvalidData, error);
                    }
                    Err(error) => return error,
                };
            let units = (body.len() / PENDING_UNIT_BYTES + 1) as u32;
            let units = units.min(self.options.pending_max);
            let Ok(permit) = self.pending.clone().try_acquire_many_owned(units) else {
                refuse(number, CallError::Busy);
                continue;
            };
            let (service, outbox) = (self.clone(), outbox.clone());
            tokio::spawn(async move {
                let result = service.execute(&body).await.and_then(|result| {
                    // The client repeats the request, and its session has the reply.
                    let has_room = outbox.bytes() <= UNSENT_BYTES_MAX;
                    has_room
                        .then_some(result)
                        .ok_or_else(|| unavailable("the client reads too slowly", true))
                });
                let result = result.unwrap_or_else(|error| failed(&error));
                outbox.push(number, |out| out.put_slice(&result));
                drop(permit);
            });
        }
    }

    async fn execute(&self, body: &[u8]) -> Result<Bytes, CallError> {
        let unknown = || CallError::Invalid("the member does not know this kind of request".into());
        let (request, patience) = Request::decode(body).ok_or_else(unknown)?;
        let deadline = Instant::now() + patience.min(PATIENCE_MAX);
        let (handle, runtime) = (&self.handle, Some(self.runtime.clone()));
        let too_large = |what| format!("its {what} has more than {} bytes", wire::RESULT_BYTES_MAX);
        let fitting = |result: Bytes| (result.len() <= wire::RESULT_BYTES_MAX).then_some(result);
        let entry = match request {
            Request::Query(query) => {
                handle.read_barrier_via(deadline, runtime).await.0.map_err(read_error)?;
                let answer = fitting(handle.reader().answer(query)?);
                return answer.ok_or_else(|| CallError::Invalid(too_large("answer")));
            }
            Request::Call(origin, command) => handle.admit(command, Some(origin), deadline).await?,
            Request::Open => {
                let timeout_us = self.options.session_timeout.as_micros();
                let timeout_us = timeout_us.try_into().unwrap_or(u64::MAX);
                Entry::Open { timeout_us, sessions_max: self.options.sessions_max }.encode()
            }
        };
        let applied =
            handle.propose_via(entry, deadline, runtime).await.0.map_err(command_error)?;
        fitting(applied.reply).ok_or_else(|| CallError::ReplyLost(too_large("reply")))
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
