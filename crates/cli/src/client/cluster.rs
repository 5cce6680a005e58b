//! The order in which the client tries the members, and the error if none answers.

use super::connector::Connector;
use crate::failure::Failure;
use driftless_server::escape_controls;
use driftless_server::pb::{self, client::ClientChannel};
use std::cell::Cell;
use std::collections::VecDeque;
use std::error::Error as _;
use std::fmt;
use std::fmt::Write as _;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::str::FromStr;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

/// How long to wait for a connection to a process on this machine.
const LOCAL_TIMEOUT: Duration = Duration::from_millis(100);

/// The pause before all members are tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// How often a connection is checked while a call waits.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// The address of a member for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    /// `HOST:PORT`.
    address: String,
    /// Whether the scheme requires TLS. `None` without a scheme.
    requires_tls: Option<bool>,
}

impl Endpoint {
    /// The ports of this machine on which a server listens. If there is none, the first port.
    pub(super) fn present(ports: impl IntoIterator<Item = u16>) -> Vec<Self> {
        let ports: Vec<u16> = ports.into_iter().collect();
        let listening = Self::listening(&ports);
        if !listening.is_empty() {
            return listening;
        }
        ports.first().map(|port| Self::local(*port)).into_iter().collect()
    }

    /// The ports of this machine on which a server listens.
    pub(super) fn listening(ports: &[u16]) -> Vec<Self> {
        let is_listening = |port: &&u16| {
            let address = SocketAddr::from((Ipv4Addr::LOCALHOST, **port));
            TcpStream::connect_timeout(&address, LOCAL_TIMEOUT).is_ok()
        };
        ports.iter().filter(is_listening).map(|port| Self::local(*port)).collect()
    }

    fn local(port: u16) -> Self {
        Self { address: format!("127.0.0.1:{port}"), requires_tls: None }
    }

    /// `HOST:PORT`.
    pub(crate) fn as_str(&self) -> &str {
        &self.address
    }

    /// Whether the scheme requires TLS. `None` without a scheme.
    pub(crate) fn requires_tls(&self) -> Option<bool> {
        self.requires_tls
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}

impl FromStr for Endpoint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let (authority, requires_tls) = match text.split_once("://") {
            Some(("https", rest)) => (rest, Some(true)),
            Some(("http", rest)) => (rest, Some(false)),
            _ => (text, None),
        };
        let authority = authority.trim_end_matches('/');
        let (host, port) = authority
            .rsplit_once(':')
            .ok_or("specify a member as HOST:PORT, such as 127.0.0.1:2379")?;
        let is_bare_ipv6 = host.contains(':') && !host.starts_with('[');
        if host.is_empty() || host.contains(['/', '@']) || is_bare_ipv6 {
            return Err("specify a member as HOST:PORT, such as 127.0.0.1:2379".to_owned());
        }
        if port.parse::<u16>().map_or(true, |port| port == 0) {
            return Err(format!("{port:?} is not a port (1 to 65535)"));
        }
        Ok(Self { address: authority.to_owned(), requires_tls })
    }
}

/// Connects to a member without TLS.
pub(crate) async fn connect(endpoint: &Endpoint, within: Duration) -> Result<Channel, String> {
    let builder = channel_builder(endpoint, within)?;
    opened(within, builder.connect()).await
}

/// The options of a connection to this member.
pub(super) fn channel_builder(
    endpoint: &Endpoint,
    within: Duration,
) -> Result<tonic::transport::Endpoint, String> {
    let builder = tonic::transport::Endpoint::from_shared(format!("http://{endpoint}"))
        .map_err(|error| error.to_string())?
        .connect_timeout(within)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE)
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(4 << 20);
    Ok(builder)
}

/// Waits for a connection.
pub(super) async fn opened(
    within: Duration,
    connecting: impl Future<Output = Result<Channel, tonic::transport::Error>>,
) -> Result<Channel, String> {
    match timeout(within, connecting).await {
        Ok(Ok(channel)) => Ok(channel),
        Ok(Err(error)) => Err(root_cause(&error)),
        Err(_) => Err(format!("no connection within {} s", within.as_secs_f64())),
    }
}

/// Whether a member accepts connections at its peer address. A witness has no address for
/// clients, so no other information is available.
pub(crate) async fn accepts_connections(member: &pb::Member, within: Duration) -> io::Result<()> {
    let mut reached = Err(io::ErrorKind::AddrNotAvailable.into());
    for url in &member.peer_urls {
        let Ok(endpoint) = url.parse::<Endpoint>() else { continue };
        let calling = tokio::net::TcpStream::connect(endpoint.as_str());
        reached = timeout(within, calling).await.unwrap_or(Err(io::ErrorKind::TimedOut.into()));
        if reached.is_ok() {
            break;
        }
    }
    reached.map(drop)
}

/// The innermost cause, because the outer error is only "transport error".
pub(crate) fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    let mut cause = error;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    escape_controls(&cause.to_string()).into_owned()
}

/// The error of a member, for a person.
pub(crate) fn describe(status: &Status) -> String {
    let cause = status.source().map(root_cause);
    let text = match (&cause, status.message()) {
        (Some(cause), "" | "transport error") => cause.as_str(),
        (_, "") => status.code().description(),
        (_, message) => message,
    };
    let text = escape_controls(text);
    if is_unhealthy_cluster(status) {
        return format!(
            "{text}: nothing was changed. Retry after the member that received the request has \
             been connected to all voters for five seconds. `driftless status` shows the state of \
             the members; if a voter has failed permanently, remove it first"
        );
    }
    match status.code() {
        _ if text == "etcdserver: user name is empty" => {
            format!("{text}: authentication is enabled, so give --user")
        }
        Code::Unimplemented => format!("{text} (the server does not support this call)"),
        Code::Unknown | Code::Unavailable => text.into_owned(),
        code => format!("{text} ({code:?})"),
    }
}

/// The members of one cluster.
pub(crate) struct Cluster {
    endpoints: Vec<Endpoint>,
    connector: Connector,
    timeout: Duration,
    /// Whether a member without a leader should refuse the request at once instead of waiting
    /// for one.
    needs_leader: Cell<bool>,
}

impl Cluster {
    pub(super) fn new(endpoints: Vec<Endpoint>, connector: Connector, timeout: Duration) -> Self {
        Self { endpoints, connector, timeout, needs_leader: Cell::new(false) }
    }

    /// The same cluster with only one member: the one that the first connection to this endpoint reaches.
    pub(super) fn only(&self, endpoint: &Endpoint) -> Self {
        Self::new(vec![endpoint.clone()], self.connector.with_one_connection(), self.timeout)
    }

    pub(super) fn connector(&self) -> &Connector {
        &self.connector
    }

    pub(super) fn endpoints(&self) -> &[Endpoint] {
        &self.endpoints
    }

    pub(super) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// A request with a deadline for the server.
    pub(super) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = self.request_without_deadline(message);
        request.set_timeout(self.timeout);
        request
    }

    /// A request that may wait for other clients.
    pub(super) fn request_without_deadline<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if self.needs_leader.get() {
            let metadata = request.metadata_mut();
            metadata.insert("hasleader", MetadataValue::from_static("true"));
            metadata.insert("driftless-no-leader", MetadataValue::from_static("refuse"));
        }
        request
    }

    /// The members in the order of the attempts, and whether each must know a leader:
    /// a member that does not may be disconnected from the others. Members without a leader
    /// are tried again at the end.
    fn candidates(&self) -> VecDeque<(&Endpoint, bool)> {
        self.endpoints.iter().map(|endpoint| (endpoint, true)).collect()
    }

    /// Tries one member after the other until one answers. For requests without side effects.
    pub(super) async fn read<T>(
        &self,
        what: &str,
        call: impl AsyncFn(ClientChannel) -> Result<T, Status>,
    ) -> Result<T, Failure> {
        let mut tried = Vec::new();
        let mut candidates = self.candidates();
        while let Some((endpoint, needs_leader)) = candidates.pop_front() {
            self.needs_leader.set(needs_leader);
            let status = match self.attempt(endpoint, &call).await {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(status)) if needs_leader && has_no_leader(&status) => {
                    candidates.push_back((endpoint, false));
                    continue;
                }
                Ok(Err(status)) => status,
                Err(reason) => {
                    tried.push((endpoint, reason));
                    continue;
                }
            };
            if !is_unanswered(&status) {
                return Err(refused(what, endpoint, &status));
            }
            tried.push((endpoint, describe(&status)));
        }
        Err(unreachable(what, &tried))
    }

    /// Repeats a refused request once with a new token, because the users may have changed.
    pub(super) async fn with_new_login<T>(
        &self,
        request: impl AsyncFn() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        match request().await {
            Err(Failure::Failed(_)) => {
                self.connector.forget_login().await;
                request().await
            }
            answer => answer,
        }
    }

    /// Sends the request to the first member that accepts the connection and stores data. It
    /// is sent only once, because it has side effects.
    pub(super) async fn write<T>(
        &self,
        what: &str,
        call: impl AsyncFn(ClientChannel) -> Result<T, Status>,
    ) -> Result<T, Failure> {
        let mut tried = Vec::new();
        let mut candidates = self.candidates();
        while let Some((endpoint, needs_leader)) = candidates.pop_front() {
            self.needs_leader.set(needs_leader);
            match self.attempt(endpoint, &call).await {
                Ok(Ok(answer)) => return Ok(answer),
                // The member refused the request before doing anything.
                Ok(Err(status)) if needs_leader && has_no_leader(&status) => {
                    candidates.push_back((endpoint, false));
                }
                // A witness has certainly not executed it, so another member can. Neither has a
                // member that refuses the certificate of this client.
                Ok(Err(status)) if is_from_witness(&status) || is_refused_by_tls(&status) => {
                    tried.push((endpoint, describe(&status)));
                }
                Ok(Err(status)) if is_unanswered(&status) && !is_unhealthy_cluster(&status) => {
                    return Err(Failure::Unreachable(format!(
                        "{what}: {endpoint} did not confirm the request: {}\n\
                         It may or may not have been executed. Check that before you repeat it.",
                        describe(&status)
                    )));
                }
                Ok(Err(status)) => return Err(refused(what, endpoint, &status)),
                Err(reason) => tried.push((endpoint, reason)),
            }
        }
        Err(unreachable(what, &tried))
    }

    /// Makes a call that may wait for other clients, and may be repeated: at another member if the
    /// connection is lost or there is no leader. Gives up when no member can be reached any more.
    pub(super) async fn wait<T>(
        &self,
        what: &str,
        call: impl AsyncFn(ClientChannel) -> Result<T, Status>,
    ) -> Result<T, Failure> {
        self.needs_leader.set(true);
        let mut last_contact = None;
        loop {
            let mut tried = Vec::new();
            for endpoint in &self.endpoints {
                let reason = match self.connector.connect(endpoint, self.timeout).await {
                    Ok(channel) => match call(channel).await {
                        Ok(answer) => return Ok(answer),
                        Err(status) if is_unanswered(&status) => {
                            last_contact = Some(Instant::now());
                            describe(&status)
                        }
                        Err(status) => return Err(refused(what, endpoint, &status)),
                    },
                    Err(reason) => reason,
                };
                tried.push((endpoint, reason));
            }
            if last_contact.is_none_or(|contact| contact.elapsed() > self.timeout) {
                return Err(unreachable(what, &tried));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// The outer error means that the request was not sent.
    async fn attempt<T>(
        &self,
        endpoint: &Endpoint,
        call: impl AsyncFn(ClientChannel) -> Result<T, Status>,
    ) -> Result<Result<T, Status>, String> {
        let channel = self.connector.connect(endpoint, self.timeout).await?;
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

pub(super) fn has_no_leader(status: &Status) -> bool {
    status.message() == driftless_server::Status::NO_LEADER.message
}

fn is_from_witness(status: &Status) -> bool {
    status.message() == driftless_server::Status::WITNESS.message
}

/// Whether the member refused the encrypted connection. With TLS 1.3, this client learns that only
/// after it has sent the request.
fn is_refused_by_tls(status: &Status) -> bool {
    let mut cause = status.source();
    while let Some(error) = cause {
        let failed = error.downcast_ref::<h2::Error>().and_then(h2::Error::get_io);
        if failed.is_some_and(|error| error.kind() == io::ErrorKind::InvalidData) {
            return true;
        }
        cause = error.source();
    }
    false
}

/// Whether a membership change was refused because members are not healthy. It was certainly
/// not made, although etcd's error code means that the result is unknown.
fn is_unhealthy_cluster(status: &Status) -> bool {
    status.message() == driftless_server::Status::UNHEALTHY.message
}

/// Whether the member did not answer the request, so that the result is unknown.
pub(super) fn is_unanswered(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled)
        || status.source().is_some()
}

pub(super) fn refused(what: &str, endpoint: &Endpoint, status: &Status) -> Failure {
    Failure::Failed(format!("{what}: {endpoint} refused: {}", describe(status)))
}

pub(super) fn unreachable(what: &str, tried: &[(&Endpoint, String)]) -> Failure {
    let mut message = format!("{what}: no member answered\n");
    for (endpoint, reason) in tried {
        writeln!(message, "  {endpoint}: {reason}").expect("writing to a String");
    }
    // Otherwise a member runs, and has said why it does not serve.
    if !tried.iter().any(|(_, reason)| reason.contains("driftless: ")) {
        message.push_str(
            "Is the cluster running? `driftless up` starts one; --endpoints selects another.",
        );
    }
    Failure::Unreachable(message)
}

#[cfg(test)]
mod tests {
    use super::Endpoint;
    use std::net::TcpListener;

    #[test]
    fn the_first_reachable_endpoint_is_used() {
        let serve = || TcpListener::bind("127.0.0.1:0").unwrap();
        let (gone, here, also_here) = (serve(), serve(), serve());
        let port = |listener: &TcpListener| listener.local_addr().unwrap().port();
        let ports = [&gone, &here, &also_here].map(port);
        drop(gone);
        let named = |ports: &[u16]| {
            ports
                .iter()
                .map(|port| format!("127.0.0.1:{port}").parse().unwrap())
                .collect::<Vec<_>>()
        };
        assert_eq!(Endpoint::present(ports), named(&ports[1..]));
        drop((here, also_here));
        assert_eq!(Endpoint::present(ports), named(&ports[..1]), "the first port is used");
    }

    #[test]
    fn an_endpoint_is_a_host_and_a_port() {
        let name = |text: &str| text.parse::<Endpoint>().map(|endpoint| endpoint.to_string());
        assert_eq!(name("127.0.0.1:2379"), Ok("127.0.0.1:2379".to_owned()));
        assert_eq!(name(" http://node-1:80/ "), Ok("node-1:80".to_owned()));
        assert_eq!(name("[::1]:2379"), Ok("[::1]:2379".to_owned()));
        for wrong in ["", "node", ":2379", "node:", "node:0", "node:70000", "::1:2379", "a/b:1"] {
            assert!(name(wrong).is_err(), "{wrong:?} is no endpoint");
        }
        let requires_tls = |text: &str| text.parse::<Endpoint>().unwrap().requires_tls();
        let all = ["https://node:2379", "http://node:2379", "node:2379"].map(requires_tls);
        assert_eq!(all, [Some(true), Some(false), None]);
    }
}
