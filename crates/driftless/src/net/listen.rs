//! Listens on TCP ports in the same way as Go's `net.Listen`, as users of etcd expect.

use crate::error::StartError;
use crate::net::address::{self, Address};
use crate::net::security::{Security, no_tls};
use crate::net::unix_socket::{UnixPeerListener, unix_path};
use crate::system::{self, as_stream};
use driftless_url::{host_and_port, ip_address, socket_addresses};
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpListener};
use std::task::Poll;
use tokio::net::TcpStream;

/// Binds the ports of a process, and remembers them, so that no address is bound twice.
///
/// - For a host name, it listens on all of its addresses.
/// - `0.0.0.0` and `[::]` mean all addresses of the machine, including IPv6.
/// - The backlog of connections is as long as the kernel allows.
#[derive(Debug, Default)]
pub struct Binder {
    bound: Vec<SocketAddr>,
    reuses_port: bool,
}

impl Binder {
    /// Whether the ports have the option `SO_REUSEPORT`.
    #[must_use]
    pub fn reuse_port(self, reuses_port: bool) -> Self {
        Self { reuses_port, ..self }
    }

    /// Listens on `host:port`. Returns no listeners if earlier listeners of this binder already
    /// cover the address.
    pub fn bind(&mut self, address: &str) -> io::Result<Vec<TcpListener>> {
        let mut addresses = socket_addresses(address)?;
        // IPv4 comes first, so that an error is returned if its port is in use: clients without
        // IPv6 must be able to connect.
        addresses.sort_by_key(SocketAddr::is_ipv6);
        let mut listeners = Vec::new();
        let (mut is_covered, mut refusal) = (false, None);
        let mut chosen_port = 0;
        for mut address in addresses {
            if address.port() == 0 {
                // All addresses of a host name get the port that the system chose for the first.
                address.set_port(chosen_port);
            }
            if self.covers(address) {
                is_covered = true;
                continue;
            }
            match bind(address, self.reuses_port) {
                Ok(listener) => {
                    let local = listener.local_addr()?;
                    chosen_port = local.port();
                    self.bound.push(local);
                    listeners.push(listener);
                }
                Err(error) if error.kind() == io::ErrorKind::AddrInUse && listeners.is_empty() => {
                    return Err(error);
                }
                Err(error) => refusal = Some((address, error)),
            }
        }
        match refusal {
            Some((_, error)) if listeners.is_empty() && !is_covered => return Err(error),
            Some((address, error)) => log::debug!("not listening on {address}: {error}"),
            None => {}
        }
        Ok(listeners)
    }

    /// Whether an existing listener accepts connections to this address.
    fn covers(&self, address: SocketAddr) -> bool {
        self.bound.iter().any(|bound| {
            let is_of_all = bound.ip().is_unspecified() && (bound.is_ipv6() || address.is_ipv4());
            *bound == address || is_of_all && bound.port() == address.port()
        })
    }
}

fn bind(address: SocketAddr, reuses_port: bool) -> io::Result<TcpListener> {
    if address.ip().is_unspecified() {
        let all = SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), address.port());
        match bind_socket(all, reuses_port) {
            // Without IPv6, listen on the IPv4 addresses.
            Err(_) if address.is_ipv4() => {}
            bound => return bound,
        }
    }
    bind_socket(address, reuses_port)
}

fn bind_socket(address: SocketAddr, reuses_port: bool) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        socket.set_only_v6(!address.ip().is_unspecified())?;
    }
    system::reuse_port(&socket, reuses_port)?;
    socket.bind(&address.into())?;
    // The kernel reduces the backlog to its maximum.
    socket.listen(i32::MAX)?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

/// The address of a listener that has only Unix sockets, and of connections to a Unix socket.
const NO_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// Accepts connections from peers.
pub(crate) struct PeerListener {
    listeners: Vec<PeerPort<tokio::net::TcpListener>>,
    unix_listeners: Vec<PeerPort<UnixPeerListener>>,
    address: SocketAddr,
}

struct PeerPort<L> {
    listener: L,
    uses_tls: bool,
}

/// An accepted connection.
pub(crate) struct Accepted {
    pub(crate) stream: TcpStream,
    pub(crate) address: SocketAddr,
    /// Whether a handshake follows.
    pub(crate) uses_tls: bool,
}

impl PeerListener {
    /// Listens on all of `addresses`, which are `host:port` or URLs, separated by commas.
    pub(crate) fn bind(
        addresses: &str,
        security: Option<&dyn Security>,
    ) -> Result<Self, StartError> {
        Self::bind_with(Binder::default(), addresses, security)
    }

    /// Binds the peer port with the options of `binder`.
    pub(crate) fn bind_with(
        mut binder: Binder,
        addresses: &str,
        security: Option<&dyn Security>,
    ) -> Result<Self, StartError> {
        let mut parsed: Vec<Address<'_>> = address::parse(addresses).collect();
        let unspecified = |address: &Address<'_>| {
            let (ip, _) = ip_address(host_and_port(address.endpoint).ok()?.0)?;
            ip.is_unspecified().then_some(ip)
        };
        parsed.sort_by_key(|address| unspecified(address).is_none());
        let mut listeners: Vec<PeerPort<tokio::net::TcpListener>> = Vec::new();
        let mut unix_listeners = Vec::new();
        for address in &parsed {
            let failed = |error| StartError::Listen { address: address.endpoint.to_owned(), error };
            let uses_tls = address.uses_tls(security.is_some_and(Security::has_certificate));
            if uses_tls && !security.is_some_and(Security::has_certificate) {
                return Err(failed(no_tls(address)));
            }
            if let Some(path) = unix_path(address.endpoint) {
                let listener = UnixPeerListener::bind(path).map_err(failed)?;
                unix_listeners.push(PeerPort { listener, uses_tls });
                continue;
            }
            let bound = binder.bind(address.endpoint).map_err(failed)?;
            // An earlier address covers this one. It must not decide whether this one is encrypted.
            if bound.is_empty() && listeners.iter().any(|port| port.uses_tls != uses_tls) {
                return Err(failed(io::Error::other(
                    "another address covers it, and only one of them is encrypted",
                )));
            }
            for listener in bound {
                let listener = tokio::net::TcpListener::from_std(listener).map_err(failed)?;
                listeners.push(PeerPort { listener, uses_tls });
            }
        }
        let Some(first) = listeners.first() else {
            if !unix_listeners.is_empty() {
                return Ok(Self { listeners, unix_listeners, address: NO_ADDRESS });
            }
            let error = io::ErrorKind::InvalidInput.into();
            return Err(StartError::Listen { address: addresses.to_owned(), error });
        };
        let mut address = first.listener.local_addr().map_err(StartError::System)?;
        if let Some(ip) = parsed.first().and_then(unspecified) {
            // Report the configured address, although the socket may be bound to `[::]`.
            address.set_ip(ip);
        }
        Ok(Self { listeners, unix_listeners, address })
    }

    /// The first address. Unspecified if there are only Unix sockets.
    pub(crate) fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Accepts the next connection to any of the addresses.
    pub(crate) async fn accept(&self) -> io::Result<Accepted> {
        poll_fn(|context| {
            for PeerPort { listener, uses_tls } in &self.listeners {
                if let Poll::Ready(accepted) = listener.poll_accept(context) {
                    return Poll::Ready(accepted.map(|(stream, address)| Accepted {
                        stream,
                        address,
                        uses_tls: *uses_tls,
                    }));
                }
            }
            for PeerPort { listener, uses_tls } in &self.unix_listeners {
                if let Poll::Ready(accepted) = listener.listener.poll_accept(context) {
                    let stream = accepted.and_then(|(stream, _)| as_stream(stream));
                    return Poll::Ready(stream.map(|stream| Accepted {
                        stream,
                        address: NO_ADDRESS,
                        uses_tls: *uses_tls,
                    }));
                }
            }
            Poll::Pending
        })
        .await
    }
}

impl Drop for PeerListener {
    /// Closing is not enough: while another thread starts a program, the child process has a copy
    /// of every socket, which would keep listening.
    fn drop(&mut self) {
        for port in &self.listeners {
            let _ = SockRef::from(&port.listener).shutdown(Shutdown::Read);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpStream;

    #[test]
    fn all_addresses_of_a_host_name_share_one_port() {
        let mut binder = Binder::default();
        let listeners = binder.bind("localhost:0").unwrap();
        let port = listeners[0].local_addr().unwrap().port();
        assert!(TcpStream::connect(("127.0.0.1", port)).is_ok());
        // The port is already covered, both for the host name and for its address.
        assert!(binder.bind(&format!("localhost:{port}")).unwrap().is_empty());
        assert!(binder.bind(&format!("127.0.0.1:{port}")).unwrap().is_empty());
        let taken = Binder::default().bind(&format!("127.0.0.1:{port}")).unwrap_err();
        assert_eq!(taken.kind(), io::ErrorKind::AddrInUse);
    }

    #[test]
    fn the_unspecified_address_includes_ipv6() {
        let mut binder = Binder::default();
        let listeners = binder.bind("0.0.0.0:0").unwrap();
        let port = listeners[0].local_addr().unwrap().port();
        assert!(TcpStream::connect(("127.0.0.1", port)).is_ok());
        let has_ipv6 = TcpListener::bind("[::1]:0").is_ok();
        assert_eq!(TcpStream::connect(("::1", port)).is_ok(), has_ipv6);
        assert!(binder.bind(&format!("127.0.0.1:{port}")).unwrap().is_empty());
    }

    #[tokio::test]
    async fn peers_are_accepted_at_every_address() {
        let addresses = "http://127.0.0.1:0, http://127.0.0.1:0,";
        let listener = PeerListener::bind(addresses, None).unwrap();
        assert_eq!(listener.listeners.len(), 2);
        assert_eq!(listener.local_addr(), listener.listeners[0].listener.local_addr().unwrap());
        for port in &listener.listeners {
            let address = port.listener.local_addr().unwrap();
            let (connected, accepted) =
                tokio::join!(tokio::net::TcpStream::connect(address), listener.accept());
            assert_eq!(connected.unwrap().local_addr().unwrap(), accepted.unwrap().address);
        }
    }

    #[tokio::test]
    async fn the_port_is_released_although_a_child_process_has_a_copy_of_the_socket() {
        if driftless_harness::skip_without_linux("other systems cannot shut down a listener") {
            return;
        }
        let listener = PeerListener::bind("127.0.0.1:0", None).unwrap();
        let address = listener.local_addr();
        let _copy = SockRef::from(&listener.listeners[0].listener).try_clone().unwrap();
        drop(listener);
        assert!(TcpStream::connect(address).is_err());
    }

    #[tokio::test]
    async fn an_encrypted_port_requires_a_certificate() {
        let refused = PeerListener::bind("https://127.0.0.1:0", None).map(drop).unwrap_err();
        assert!(refused.to_string().contains("requires TLS"), "{refused}");
    }
}
