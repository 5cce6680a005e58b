//! The sockets of the port for clients.

use super::options::ClientPort;
use super::service::{GREETING_TIMEOUT, PAUSE, Service};
use crate::cluster_id::ClusterId;
use crate::handle::Handle;
use crate::links::configure_socket;
use crate::net::address;
use crate::net::failure_log::FailureLog;
use crate::net::listen::{Accepted, PeerListener};
use crate::net::security::Security;
use driftless_typed::{App, Typed};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The port sends an error to this many clients beyond its limit. It closes further connections at once.
const REFUSALS_MAX: usize = 32;

/// A port that listens, and what its service must know of the member.
pub(super) struct OpenPort {
    pub(super) options: ClientPort,
    pub(super) listener: PeerListener,
    pub(super) cluster: ClusterId,
    pub(super) command_bytes_max: usize,
}

/// Serves the port until the future is dropped.
pub(super) async fn serve<A: App>(handle: Handle<Typed<A>>, port: OpenPort) {
    let OpenPort { options, listener, cluster, command_bytes_max } = port;
    let (own, bound) = (options.clone(), listener.local_addr());
    let limits = options.limits(cluster, command_bytes_max);
    let service = Service::new(handle, limits, move |peer| advertised(&own, bound, peer));
    let (mut connections, failures) = (JoinSet::new(), Arc::<FailureLog>::default());
    let accepting = async {
        loop {
            let accepted = listener.accept().await;
            while connections.try_join_next().is_some() {}
            match accepted {
                Ok(_) if connections.len() >= options.connections_max + REFUSALS_MAX => {}
                Ok(accepted) => {
                    let security = options.security.clone();
                    connections.spawn(connect(
                        service.clone(),
                        accepted,
                        security,
                        failures.clone(),
                    ));
                }
                Err(error) => {
                    failures.log(format!("the client port cannot accept connections: {error}"));
                    sleep(PAUSE).await;
                }
            }
        }
    };
    tokio::join!(accepting, service.run());
}

async fn connect<A: App>(
    service: Arc<Service<A>>,
    accepted: Accepted,
    security: Option<Arc<dyn Security>>,
    failures: Arc<FailureLog>,
) {
    let Accepted { stream, address, uses_tls } = accepted;
    if configure_socket(&stream).is_err() {
        return; // The client has already disconnected.
    }
    let ended = match security.filter(|_| uses_tls) {
        None => service.converse(stream).await,
        Some(security) => {
            match timeout(GREETING_TIMEOUT, security.accept(stream, Some(address.ip()))).await {
                Ok(Ok(stream)) => service.converse(stream).await,
                Ok(Err(error)) => Err(error),
                Err(_) => return,
            }
        }
    };
    if let Err(error) = ended
        && error.kind() == io::ErrorKind::InvalidData
    {
        failures.log(format!("refused a client at {}: {error}", address.ip()));
    }
}

/// The address at which clients reach a port.
fn advertised(options: &ClientPort, bound: SocketAddr, peer_address: &str) -> String {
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
