//! The connections of a member that waits: it forwards those of clients, and serves small pages.

use crate::config::Endpoint;
use crate::edge::{ClientPort, Encryption, Socket};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, Version};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::io;
use std::sync::{Arc, Once};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, BufReader, copy_bidirectional};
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
const HTTP2_FIRST_BYTES: &[u8] = b"PRI ";

pub(super) trait Duplex: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Duplex for S {}

pub(super) type Connection = Box<dyn Duplex>;
/// An accepted connection after its TLS handshake, if it has one.
pub(super) type Opened = BufReader<Connection>;

/// Opens a connection without TLS. Also returns the name that a certificate there must have.
pub(super) async fn connect(url: &str) -> io::Result<(Connection, String)> {
    Ok(match Endpoint::parse("initial-cluster", url).map_err(io::Error::other)? {
        Endpoint::Tcp(url) => {
            let stream =
                TcpStream::connect(driftless_server_data::socket_name(&url.address())?).await?;
            stream.set_nodelay(true)?;
            (Box::new(stream), url.address())
        }
        Endpoint::Unix(path) | Endpoint::UnixTls(path) => {
            (Box::new(UnixStream::connect(&path).await?), path)
        }
    })
}

/// The treatment of the connections of clients.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Clients {
    /// They wait in the queue of the port, where the server finds them later.
    Queue,
    /// They get pages, and their calls wait.
    Answer,
    /// Their bytes are forwarded to one of these members of etcd, as long as it is listed.
    Forward(Vec<Endpoint>),
}

/// Serves a port for clients. A connection that no member of etcd would understand, because only one
/// side uses TLS, gets a `page`.
pub(super) async fn forward(
    port: &ClientPort,
    mut clients: watch::Receiver<Clients>,
    connections_max: usize,
    page: impl Fn(String, Bytes) -> std::future::Ready<(u16, String)> + Clone + Send + Sync + 'static,
) {
    let (mut connections, has_warned) = (JoinSet::new(), Arc::new(Once::new()));
    loop {
        let is_open = *clients.borrow_and_update() != Clients::Queue;
        let socket = tokio::select! {
            socket = accept(port, &mut connections, connections_max), if is_open => socket,
            Ok(()) = clients.changed() => continue,
            else => return,
        };
        let (encryption, mut clients) = (port.encryption.clone(), clients.clone());
        let (page, has_warned) = (page.clone(), has_warned.clone());
        connections.spawn(async move {
            let mut socket = socket;
            let pages = async |socket, allows_http2| {
                let served = async { serve_page(open(socket, &encryption).await?, allows_http2, page).await };
                let _ = timeout(PAGE_TIMEOUT, served).await;
            };
            let is_tls = uses_tls(&socket, &encryption).await;
            let now = clients.borrow().clone();
            let Clients::Forward(candidates) = now else {
                tokio::select! {
                    () = pages(socket, true) => {}
                    _ = clients.wait_for(|it| *it != Clients::Answer) => {}
                }
                return;
            };
            if candidates.iter().all(|it| it.is_tls() != is_tls) {
                has_warned.call_once(|| {
                    log::warn!(
                        "a client {} TLS cannot be forwarded, because etcd advertises no such URL. Until \
                         a majority is migrated, it gets only the pages for probes here",
                        if is_tls { "with" } else { "without" }
                    );
                });
                // Without HTTP/2, a client of gRPC turns to its other endpoints.
                return pages(socket, false).await;
            }
            for target in candidates.iter().filter(|target| target.is_tls() == is_tls) {
                let connected = timeout(CONNECT_TIMEOUT, connect(&target.to_string())).await;
                let Ok(Ok((mut etcd, _))) = connected else { continue };
                let is_listed = |it: &Clients| matches!(it, Clients::Forward(all) if all.contains(target));
                tokio::select! {
                    _ = copy_bidirectional(&mut socket, &mut etcd) => {}
                    _ = clients.wait_for(|it| !is_listed(it)) => {}
                }
                return;
            }
        });
    }
}

/// Passes each connection to `serve`, and closes it after a few seconds.
pub(super) async fn serve_connections<F: Future<Output = Option<()>> + Send>(
    port: &ClientPort,
    serve: impl Fn(Opened) -> F + Clone + Send + 'static,
) {
    let mut connections = JoinSet::new();
    loop {
        let socket = accept(port, &mut connections, PAGE_CONNECTIONS_MAX).await;
        let (encryption, serve) = (port.encryption.clone(), serve.clone());
        connections.spawn(async move {
            let served = async move {
                let connection = open(socket, &encryption).await?;
                serve(connection).await
            };
            let _ = timeout(PAGE_TIMEOUT, served).await;
        });
    }
}

async fn open(socket: Socket, encryption: &Encryption) -> Option<Opened> {
    let address = socket.address().map(|address| address.ip());
    Some(BufReader::new(match (encryption, uses_tls(&socket, encryption).await) {
        (Encryption::Required(tls) | Encryption::Optional(tls), true) => {
            Box::new(tls.accept(socket, address).await.ok()?)
        }
        _ => Box::new(socket),
    }))
}

/// Serves one HTTP request. `page` gets its path with the query, and its body, and returns the status and
/// the text of the response.
pub(super) async fn serve_page<F: Future<Output = (u16, String)> + Send + 'static>(
    mut connection: Opened,
    allows_http2: bool,
    page: impl Fn(String, Bytes) -> F + Clone + Send + Sync + 'static,
) -> Option<()> {
    let respond = service_fn(move |request: Request<Incoming>| {
        let page = page.clone();
        async move {
            let (head, body) = request.into_parts();
            if head.version == Version::HTTP_2 && head.method != Method::GET {
                // A call of gRPC. Its task may outlive the connection.
                sleep(PAGE_TIMEOUT).await;
            }
            let body = Limited::new(body, BODY_BYTES_MAX).collect().await.ok();
            let body = body.map_or_default(http_body_util::Collected::to_bytes);
            let path = head.uri.path_and_query().map_or_default(ToString::to_string);
            let (status, text) = page(path, body).await;
            Response::builder().status(status).body(Full::new(Bytes::from(text)))
        }
    });
    if allows_http2 && connection.fill_buf().await.ok()?.starts_with(HTTP2_FIRST_BYTES) {
        let builder = http2::Builder::new(TokioExecutor::new());
        return builder.serve_connection(TokioIo::new(connection), respond).await.ok();
    }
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
