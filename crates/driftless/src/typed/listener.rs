//! The sockets of the port for clients.

use super::connection::{Opened, Stream};
use super::options::ClientPort;
use super::service::{GREETING_TIMEOUT, PAUSE, Service};
use crate::cluster_id::ClusterId;
use crate::handle::Handle;
use crate::links::configure_socket;
use crate::net::address;
use crate::net::failure_log::FailureLog;
use crate::net::listen::{Accepted, PeerListener};
use crate::net::security::Security;
use driftless_typed::{Backend, Typed};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The port sends an error to this many clients beyond its limit. It closes further connections at once.
const REFUSALS_MAX: usize = 32;

/// A port that listens, and what its service must know of the member.
pub(crate) struct OpenPort {
    pub(crate) options: ClientPort,
    pub(crate) listener: PeerListener,
    pub(crate) cluster: ClusterId,
    pub(crate) command_bytes_max: usize,
}

/// Serves the port until the future is dropped.
pub(crate) async fn serve<A: Backend>(handle: Handle<Typed<A>>, port: OpenPort) {
    let (own, bound) = (port.options.clone(), port.listener.local_addr());
    let limits = own.limits(port.cluster, port.command_bytes_max);
    let service = Service::new(handle, limits, move |peer| advertised(&own, bound, peer), None);
    let converse = |stream| {
        let service = service.clone();
        async move { service.converse(stream).await }
    };
    tokio::join!(accept(&port, converse), service.run());
}

/// Accepts connections until the future is dropped.
pub(crate) async fn accept<F: Future<Output = io::Result<()>> + Send + 'static>(
    OpenPort { options, listener, .. }: &OpenPort,
    converse: impl Fn(Box<dyn Stream>) -> F,
) {
    let (mut handshakes, mut connections) = (JoinSet::new(), JoinSet::new());
    let failures = Arc::<FailureLog>::default();
    let log_refusal = |failures: &FailureLog, from: SocketAddr, error: io::Error| {
        if error.kind() == io::ErrorKind::InvalidData {
            failures.log(format!("refused a client at {}: {error}", from.ip()));
        }
    };
    loop {
        tokio::select! {
            biased;
            Some(_) = connections.join_next() => {}
            Some(handshake) = handshakes.join_next() => match handshake {
                Ok((from, Ok(stream))) => {
                    let (conversation, failures) = (converse(stream), failures.clone());
                    connections.spawn(async move {
                        conversation.await.unwrap_or_else(|error| log_refusal(&failures, from, error));
                    });
                }
                Ok((from, Err(error))) => log_refusal(&failures, from, error),
                Err(_) => {}
            },
            accepted = listener.accept() => match accepted {
                Ok(_) if handshakes.len() + connections.len() >= options.connections_max + REFUSALS_MAX => {}
                Ok(accepted) => {
                    let security = options.security.clone();
                    handshakes.spawn(async move { (accepted.address, open(accepted, security).await) });
                }
                Err(error) => {
                    failures.log(format!("the client port cannot accept connections: {error}"));
                    sleep(PAUSE).await;
                }
            },
        }
    }
}

async fn open(accepted: Accepted, security: Option<Arc<dyn Security>>) -> Opened {
    let Accepted { stream, address, uses_tls } = accepted;
    configure_socket(&stream)?;
    Ok(match security.filter(|_| uses_tls) {
        None => Box::new(stream),
        Some(security) => {
            Box::new(timeout(GREETING_TIMEOUT, security.accept(stream, Some(address.ip()))).await??)
        }
    })
}

/// The address at which clients reach a port.
pub(crate) fn advertised(options: &ClientPort, bound: SocketAddr, peer_address: &str) -> String {
    let has_certificate = options.security.as_ref().is_some_and(|it| it.has_certificate());
    let uses_tls = address::parse(&options.address).any(|it| it.uses_tls(has_certificate));
    match options.advertised.as_deref().map(str::trim) {
        Some(url) if url.contains("://") => url.to_owned(),
        Some(address) => format!("{}://{address}", if uses_tls { "https" } else { "http" }),
        None => derived(&options.address, bound, peer_address, has_certificate),
    }
}

/// The address at which clients reach a port that listens on `listen`.
fn derived(listen: &str, bound: SocketAddr, peer_address: &str, has_certificate: bool) -> String {
    let host_name_of = |address: &str| {
        let endpoint = address::parse(address).next()?.endpoint;
        endpoint.rsplit_once(':').map(|(host_name, _)| host_name.to_owned())
    };
    let Some(first) = address::parse(listen).next() else { return listen.to_owned() };
    let host_name = host_name_of(if bound.ip().is_unspecified() { peer_address } else { listen });
    match host_name.filter(|_| first.authority() == first.endpoint) {
        Some(host_name) => {
            // Without a scheme, a client would decide by whether it has a certificate itself.
            let scheme = if first.uses_tls(has_certificate) { "https" } else { "http" };
            format!("{scheme}://{host_name}:{}", bound.port())
        }
        None => first.text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::derived;

    #[test]
    fn clients_learn_an_address_that_they_can_reach() {
        for (listen, bound, expected) in [
            ("10.0.0.1:8000", "10.0.0.1:8000", "https://10.0.0.1:8000"),
            (" http://0.0.0.0:8000", "[::]:8000", "http://peer:8000"),
            ("localhost:0", "127.0.0.1:4711", "https://localhost:4711"),
            ("[::1]:8000,10.0.0.1:8000", "[::1]:8000", "https://[::1]:8000"),
            ("unix:///run/a:1", "0.0.0.0:0", "unix:///run/a:1"),
        ] {
            assert_eq!(derived(listen, bound.parse().unwrap(), "http://peer:7000", true), expected);
        }
    }
}
