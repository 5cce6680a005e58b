//! The dialling side of peer links.

use super::contact::{ContactMeter, DialFailure, LinkRefusal};
use super::frame_decoder::DecodeError;
use super::local::LocalDialler;
use super::probe::probe;
use super::{Direction, LinkContext, LinkEnd, LinkReport, configure_socket, run_link};
use crate::net::address::{self, Address};
use crate::net::resolve::{connect_to_any, resolve};
use crate::net::security::Connection;
use crate::net::unix_socket::unix_path;
use crate::system::connect_unix;
use driftless_node::raft::NodeId;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// If a link lasted at least this long, the peer is dialled again without a pause.
const STABLE_LINK_MIN: Duration = Duration::from_secs(1);

/// The minimum pause after a failed attempt or a short link, even if peers keep connecting to this
/// node.
const REDIAL_PAUSE_MIN: Duration = Duration::from_millis(5);

/// The links that this node dials, with one task for each.
pub(crate) struct Dialler {
    network: Network,
    dialled: BTreeMap<NodeId, JoinHandle<()>>,
}

/// How the peers are connected.
enum Network {
    Sockets(Arc<LinkContext>),
    /// The peers are in this process. Addresses are ignored.
    Local(LocalDialler),
}

impl Dialler {
    pub(crate) fn new(context: Arc<LinkContext>) -> Self {
        Self { network: Network::Sockets(context), dialled: BTreeMap::new() }
    }

    /// A dialler for members in the same process.
    pub(crate) fn local(local: LocalDialler) -> Self {
        Self { network: Network::Local(local), dialled: BTreeMap::new() }
    }

    /// Keeps a link to `peer` open at this address. Closes a link to its previous address.
    pub(crate) fn dial(&mut self, peer: NodeId, address: String) {
        let task = match &self.network {
            Network::Local(_) if self.dialled.contains_key(&peer) => return,
            Network::Local(local) => tokio::spawn(local.clone().dial(peer)),
            Network::Sockets(context) => tokio::spawn(dial(context.clone(), peer, address)),
        };
        self.replace_task(peer, task);
    }

    /// Tries once to open a link for a lookup. Members in one process need none.
    pub(crate) fn look_up(&mut self, own: NodeId, address: String) {
        if let Network::Sockets(context) = &self.network {
            let task = tokio::spawn(dial_once(context.clone(), own, address));
            self.replace_task(own, task);
        }
    }

    fn replace_task(&mut self, peer: NodeId, task: JoinHandle<()>) {
        if let Some(previous) = self.dialled.insert(peer, task) {
            previous.abort();
        }
    }

    /// Closes the link to `peer`, and stops dialling it.
    pub(crate) fn hang_up(&mut self, peer: NodeId) {
        if let Some(task) = self.dialled.remove(&peer) {
            task.abort();
        }
    }
}

impl Drop for Dialler {
    fn drop(&mut self) {
        self.dialled.values().for_each(JoinHandle::abort);
    }
}

/// Opens the link for a lookup. The address may be outdated, so a failure is neither logged nor counted.
async fn dial_once(context: Arc<LinkContext>, own: NodeId, address: String) {
    if let Ok((_, _, connection)) = connect(&context, &address, 0).await {
        run_link(&context, connection, Direction::Dialled(own)).await;
    }
}

/// Keeps a link to `peer` open until the future is dropped.
pub(super) async fn dial(context: Arc<LinkContext>, peer: NodeId, address: String) {
    let mut backoff = Backoff::new(context.limits.redial_min, context.limits.redial_max);
    let mut dial_log = DialLog::new(peer, &address);
    let contact = context.counters.contact(peer);
    // The index of the address to try first.
    let mut first = 0;

    loop {
        // Created before the attempt, to notice a peer that connects during it.
        let peer_connected = context.accepted.notified();
        match connect(&context, &address, first).await {
            Ok((index, connected_to, connection)) => {
                dial_log.connected();
                let report = run_probed_link(&context, peer, connected_to, connection).await;
                count_end(&context, &contact, peer, &report);
                dial_log.ended(&report);

                if is_stable(&report) {
                    backoff.reset();
                    first = index;
                    continue;
                }
                // Another member may have answered at this address.
                first = index + 1;
            }
            Err(error) => {
                context.counters.peer_failed(peer);
                contact.failed(DialFailure::of(&error), super::contact::is_rejection(&error));
                if error.kind() == io::ErrorKind::InvalidData {
                    contact.set_refusal(Some(LinkRefusal::Tls));
                }
                dial_log.failed(&error, error.kind());
            }
        }

        // A peer that connects to this node is up, so it is dialled without waiting any longer.
        sleep(REDIAL_PAUSE_MIN).await;
        let _ = timeout(backoff.next(), peer_connected).await;
    }
}

/// Runs a link until it ends, and probes the peer's address meanwhile.
async fn run_probed_link(
    context: &Arc<LinkContext>,
    peer: NodeId,
    address: Address<'_>,
    connection: Connection,
) -> LinkReport {
    let socket_address = connection.socket().peer_addr();
    let probing = async {
        match socket_address {
            Ok(socket_address) => probe(context, peer, socket_address, address).await,
            Err(_) => pending().await,
        }
    };
    tokio::select! {
        report = run_link(context, connection, Direction::Dialled(peer)) => report,
        never = probing => match never {},
    }
}

/// Records the end of a link for the metrics and the diagnosis.
fn count_end(context: &LinkContext, contact: &ContactMeter, peer: NodeId, report: &LinkReport) {
    match report.end {
        LinkEnd::HandshakeTimeout | LinkEnd::Stalled => contact.failed(DialFailure::Silent, false),
        _ => contact.failed(DialFailure::Other, report.duration < STABLE_LINK_MIN),
    }
    match report.end {
        LinkEnd::Refused(_) => contact.set_refusal(Some(LinkRefusal::Tls)),
        LinkEnd::Malformed(DecodeError::Tls) => {
            contact.set_refusal(Some(LinkRefusal::PeerExpectsTls));
        }
        _ => {}
    }
    if !matches!(report.end, LinkEnd::ByNode) {
        context.counters.peer_failed(peer);
    }
}

fn is_stable(report: &LinkReport) -> bool {
    report.hello_received && report.duration >= STABLE_LINK_MIN
}

/// Logs the attempts to reach a peer. Repeated failures have the level `debug`, so that operators see only changes.
struct DialLog<'a> {
    peer: NodeId,
    address: &'a str,
    was_ever_reached: bool,
    /// The kinds of failed attempts that were logged since the last link.
    logged_kinds: Vec<io::ErrorKind>,
    /// Whether an unexpected end was logged since the last stable link.
    has_logged_end: bool,
}

impl<'a> DialLog<'a> {
    fn new(peer: NodeId, address: &'a str) -> Self {
        Self {
            peer,
            address,
            was_ever_reached: false,
            logged_kinds: Vec::new(),
            has_logged_end: false,
        }
    }

    fn connected(&self) {
        log::debug!("connected to member {} at {}", self.peer, self.address);
    }

    /// The node reports the loss of a member, because it knows whether the member was connected at all.
    fn ended(&mut self, report: &LinkReport) {
        // etcd answers in both ways during a migration. The verdict names the program.
        match &report.end {
            LinkEnd::Malformed(answer @ DecodeError::Http) => {
                return self.failed(answer, io::ErrorKind::Unsupported);
            }
            LinkEnd::HandshakeTimeout => return self.failed(&report.end, io::ErrorKind::TimedOut),
            _ => self.logged_kinds.clear(),
        }

        let is_news = !self.has_logged_end && !report.end.is_expected();
        let level = if is_news { log::Level::Warn } else { log::Level::Debug };
        log::log!(
            level,
            "the link to member {} at {} ended: {}",
            self.peer,
            self.address,
            report.end
        );

        self.has_logged_end = (self.has_logged_end || is_news) && !is_stable(report);
        self.was_ever_reached |= report.hello_received;
    }

    fn failed(&mut self, error: &dyn Display, kind: io::ErrorKind) {
        let level = if self.logged_kinds.contains(&kind) {
            log::Level::Debug
        } else {
            self.logged_kinds.push(kind);
            // Only a refused certificate needs an operator.
            if kind == io::ErrorKind::InvalidData { log::Level::Warn } else { log::Level::Info }
        };
        let Self { peer, address, .. } = self;
        let yet = if self.was_ever_reached { "" } else { " yet" };
        log::log!(
            level,
            "cannot reach member {peer} at {address}{yet} ({error}); retrying until it answers"
        );
    }
}

/// Connects to one of several addresses, and returns it with its index. Starts with the index
/// `first`.
async fn connect<'a>(
    context: &LinkContext,
    addresses: &'a str,
    first: usize,
) -> io::Result<(usize, Address<'a>, Connection)> {
    let mut last_error = io::Error::from(io::ErrorKind::InvalidInput);
    let addresses: Vec<Address<'a>> = address::parse(addresses).collect();
    for at in 0..addresses.len() {
        let at = (first + at) % addresses.len();
        match open(context, &addresses[at]).await {
            Ok(connection) => return Ok((at, addresses[at], connection)),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

async fn open(context: &LinkContext, address: &Address<'_>) -> io::Result<Connection> {
    let stream = connect_to(context, address.endpoint).await?;
    configure_socket(&stream)?;
    let opening = Connection::open(stream, address, context.security.as_deref());
    let silent = |_| io::Error::new(io::ErrorKind::TimedOut, super::contact::NoHandshake);
    match timeout(context.limits.handshake_max, opening).await.map_err(silent)? {
        // A member without TLS closes the connection when it receives the first message.
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(io::Error::other(
            "it closed the connection during the TLS handshake. If its peer port is not encrypted, \
             its URL must begin with http://",
        )),
        opened => opened,
    }
}

/// Connects to one of the addresses of `endpoint`. Some may belong to machines that do not respond.
async fn connect_to(context: &LinkContext, endpoint: &str) -> io::Result<TcpStream> {
    let connect_timeout = context.limits.handshake_max;
    if let Some(path) = unix_path(endpoint) {
        return timeout(connect_timeout, connect_unix(path)).await?;
    }
    let addresses = timeout(connect_timeout, resolve(endpoint)).await??;
    timeout(connect_timeout, connect_to_any(addresses)).await?
}

/// Exponential backoff up to a maximum, with random jitter so that members do not dial at the same
/// time.
struct Backoff {
    min: Duration,
    max: Duration,
    next: Duration,
}

impl Backoff {
    fn new(min: Duration, max: Duration) -> Self {
        Self { min, max, next: min }
    }

    fn reset(&mut self) {
        self.next = self.min;
    }

    fn next(&mut self) -> Duration {
        let backoff = self.next;
        self.next = (backoff * 2).min(self.max);
        backoff.mul_f64(0.5 + 0.5 * fastrand::f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_redial_backoff_doubles_up_to_its_maximum_and_resets() {
        let (min, max) = (Duration::from_millis(10), Duration::from_millis(500));
        let mut backoff = Backoff::new(min, max);
        for full in [10, 20, 40, 80, 160, 320, 500, 500] {
            let full = Duration::from_millis(full);
            let got = backoff.next();
            assert!(full / 2 <= got && got <= full, "{got:?} of {full:?}");
        }
        backoff.reset();
        assert!(backoff.next() <= min);
    }
}
