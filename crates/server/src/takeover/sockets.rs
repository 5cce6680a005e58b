//! The connections of a member that waits: it forwards those of clients, and serves small pages.

use crate::config::Endpoint;
use crate::edge::{ClientPort, Encryption, Socket};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use std::io;
use std::sync::{Arc, Once};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, copy_bidirectional};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const PAGE_CONNECTIONS_MAX: usize = 64;
const PAGE_TIMEOUT: Duration = Duration::from_secs(5);
const BODY_BYTES_MAX: usize = 1 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The first byte of a TLS handshake.
const TLS_FIRST_BYTE: u8 = 0x16;

pub(super) trait Duplex: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Duplex for S {}

pub(super) type Connection = Box<dyn Duplex>;

/// Opens a connection without TLS. Also returns the name that a certificate there must have.
pub(super) async fn connect(url: &str) -> io::Result<(Connection, String)> {
    Ok(match Endpoint::parse("initial-cluster", url).map_err(io::Error::other)? {
        Endpoint::Tcp(url) => {
            let stream = TcpStream::connect(url.address()).await?;
            stream.set_nodelay(true)?;
            (Box::new(stream), url.address())
        }
        Endpoint::Unix(path) | Endpoint::UnixTls(path) => {
            (Box::new(UnixStream::connect(&path).await?), path)
        }
    })
}

/// Forwards the bytes of clients to one of the `targets`, as long as it is among them. Without targets,
/// new connections wait in the queue of the port. A connection that no target would understand, because
/// only one side uses TLS, gets a `page` instead.
pub(super) async fn forward(
    port: &ClientPort,
    mut targets: watch::Receiver<Vec<Endpoint>>,
    connections_max: usize,
    page: impl Fn(&str, &[u8]) -> (u16, String) + Clone + Send + Sync + 'static,
) {
    let (mut connections, has_warned) = (JoinSet::new(), Arc::new(Once::new()));
    loop {
        let is_open = !targets.borrow_and_update().is_empty();
        let socket = tokio::select! {
            socket = accept(port, &mut connections, connections_max), if is_open => socket,
            Ok(()) = targets.changed() => continue,
            else => return,
        };
        let (encryption, mut targets) = (port.encryption.clone(), targets.clone());
        let (page, has_warned) = (page.clone(), has_warned.clone());
        connections.spawn(async move {
            let mut socket = socket;
            let is_tls = uses_tls(&socket, &encryption).await;
            let candidates = targets.borrow().clone();
            if !candidates.is_empty() && candidates.iter().all(|it| it.is_tls() != is_tls) {
                has_warned.call_once(|| {
                    log::warn!(
                        "a client {} TLS cannot be forwarded, because etcd advertises no such URL. Until \
                         a majority is exchanged, it gets only the pages for probes here",
                        if is_tls { "with" } else { "without" }
                    );
                });
                let _ = timeout(PAGE_TIMEOUT, serve_page(socket, &encryption, page)).await;
                return;
            }
            for target in candidates.iter().filter(|target| target.is_tls() == is_tls) {
                let connected = timeout(CONNECT_TIMEOUT, connect(&target.to_string())).await;
                let Ok(Ok((mut etcd, _))) = connected else { continue };
                tokio::select! {
                    _ = copy_bidirectional(&mut socket, &mut etcd) => {}
                    _ = targets.wait_for(|targets| !targets.contains(target)) => {}
                }
                return;
            }
        });
    }
}

/// Serves one HTTP request on each connection. `page` gets its path with the query, and its body, and
/// returns the status and the text of the response.
pub(super) async fn serve_pages(
    port: &ClientPort,
    page: impl Fn(&str, &[u8]) -> (u16, String) + Clone + Send + Sync + 'static,
) {
    let mut connections = JoinSet::new();
    loop {
        let socket = accept(port, &mut connections, PAGE_CONNECTIONS_MAX).await;
        let (encryption, page) = (port.encryption.clone(), page.clone());
        connections.spawn(async move {
            let _ = timeout(PAGE_TIMEOUT, serve_page(socket, &encryption, page)).await;
        });
    }
}

async fn serve_page(
    socket: Socket,
    encryption: &Encryption,
    page: impl Fn(&str, &[u8]) -> (u16, String) + Clone + Send + Sync + 'static,
) -> Option<()> {
    let address = socket.address().map(|address| address.ip());
    let connection: Connection = match (encryption, uses_tls(&socket, encryption).await) {
        (Encryption::Required(tls) | Encryption::Optional(tls), true) => {
            Box::new(tls.accept(socket, address).await.ok()?)
        }
        _ => Box::new(socket),
    };
    let respond = service_fn(move |request: Request<Incoming>| {
        let page = page.clone();
        async move {
            let (head, body) = request.into_parts();
            let body = Limited::new(body, BODY_BYTES_MAX).collect().await.ok();
            let body = body.map(http_body_util::Collected::to_bytes).unwrap_or_default();
            let (status, text) =
                page(head.uri.path_and_query().map_or("", |it| it.as_str()), &body);
            Response::builder().status(status).body(Full::new(Bytes::from(text)))
        }
    });
    let mut builder = http1::Builder::new();
    builder.keep_alive(false).serve_connection(TokioIo::new(connection), respond).await.ok()
}

async fn accept(
    port: &ClientPort,
    connections: &mut JoinSet<()>,
    connections_max: usize,
) -> Socket {
    loop {
        while connections.try_join_next().is_some() {}
        if connections.len() >= connections_max {
            connections.join_next().await;
        } else if let Ok(socket) = port.listener.accept().await {
            socket.set_up();
            return socket;
        } else {
            // There are no file descriptors left, or the client has closed the connection.
            sleep(Duration::from_millis(50)).await;
        }
    }
}

async fn uses_tls(socket: &Socket, encryption: &Encryption) -> bool {
    match encryption {
        Encryption::None => false,
        Encryption::Required(_) => true,
        Encryption::Optional(_) => {
            let mut first = [0];
            socket.peek(&mut first).await.is_ok() && first[0] == TLS_FIRST_BYTE
        }
    }
}
