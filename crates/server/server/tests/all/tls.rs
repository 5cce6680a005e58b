//! Clients that use TLS.

use crate::support::{Server, range_request, start};
use driftless_etcd_api::client::KvClient;
use driftless_server::config::AllowList;
use driftless_server::{ClientPort, ConnectionLimits, Encryption, HttpAccess, serve_connections};
use driftless_tls::testing::Authority;
use driftless_tls::{Stream, Tls, TlsOptions};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};

/// A server with an additional port.
struct Encrypted {
    server: Server,
    address: SocketAddr,
    client: Tls,
    _stop: watch::Sender<bool>,
    _directory: tempfile::TempDir,
}

async fn start_encrypted(encryption: fn(Tls) -> Encryption) -> Encrypted {
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::new(directory.path());
    let tls = |name, hosts: &[&str], protocols: &[&'static str]| {
        let issued = authority.issue(name, hosts);
        let mut options =
            TlsOptions::mutual(issued.certificate, issued.key, authority.certificate());
        options.application_protocols = protocols.to_vec();
        Tls::load(options).unwrap()
    };
    let encryption = encryption(tls("server", &["127.0.0.1"], &["h2", "http/1.1"]));
    let server = start().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let port = ClientPort { listener: listener.into(), encryption };
    let (stop, stopped) = watch::channel(false);
    let access = HttpAccess::new(true, AllowList::All, AllowList::parse("x"));
    let limits = ConnectionLimits { http: Arc::new(access), ..ConnectionLimits::default() };
    let slots = Arc::new(Semaphore::new(10));
    tokio::spawn(serve_connections(port, server.services.clone(), limits, slots, stopped));
    let client = tls("client", &[], &[]);
    Encrypted { server, address, client, _stop: stop, _directory: directory }
}

impl Encrypted {
    async fn connect(&self, uses_tls: bool) -> Stream<TcpStream> {
        let stream = TcpStream::connect(self.address).await.unwrap();
        if !uses_tls {
            return Stream::Plain(stream);
        }
        let stream = self.client.connect(stream, &self.address.to_string()).await.unwrap();
        Stream::Tls(Box::new(stream))
    }
}

/// The response to a request with HTTP/1.1.
async fn get(stream: impl AsyncRead + AsyncWrite + Unpin, path: &str) -> String {
    get_from("x", stream, path).await
}

async fn get_from(
    host: &str,
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    path: &str,
) -> String {
    let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    // A server without TLS closes the connection of a client with TLS.
    let _ = stream.read_to_string(&mut response).await;
    response
}

/// The status of the response to a request with HTTP/2.
async fn get_http2(stream: Stream<TcpStream>, path: &str) -> u16 {
    let (client, connection) = h2::client::handshake(stream).await.unwrap();
    tokio::spawn(connection);
    let request = http::Request::get(format!("https://x{path}")).body(()).unwrap();
    let (response, _) = client.ready().await.unwrap().send_request(request, true).unwrap();
    response.await.unwrap().status().as_u16()
}

#[tokio::test]
async fn both_versions_of_http_are_served_with_tls() {
    let encrypted = start_encrypted(Encryption::Required).await;
    assert!(get(encrypted.connect(true).await, "/livez").await.ends_with("ok\n"));
    assert_eq!(get_http2(encrypted.connect(true).await, "/livez").await, 200);
}

#[tokio::test]
async fn a_client_without_tls_is_told_that_the_port_requires_it() {
    let encrypted = start_encrypted(Encryption::Required).await;
    let response = get(encrypted.connect(false).await, "/livez").await;
    assert!(response.starts_with("HTTP/1.1 400 "), "{response}");
    assert!(response.ends_with("\r\n\r\nthis port requires TLS: use https://\r\n"), "{response}");
}

#[tokio::test]
async fn a_port_can_support_clients_with_and_without_tls() {
    let encrypted = start_encrypted(Encryption::Optional).await;
    for uses_tls in [false, true] {
        assert!(get(encrypted.connect(uses_tls).await, "/livez").await.ends_with("ok\n"));
        assert_eq!(get_http2(encrypted.connect(uses_tls).await, "/livez").await, 200);
    }
}

/// A certificate already protects from web pages whose host name changes to the address of a member.
#[tokio::test]
async fn host_names_are_restricted_only_without_tls() {
    let encrypted = start_encrypted(Encryption::Optional).await;
    for (uses_tls, status) in [(false, "421"), (true, "200")] {
        let response = get_from("other", encrypted.connect(uses_tls).await, "/livez").await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{response}");
    }
}

#[tokio::test]
async fn a_client_with_tls_is_refused_at_a_port_without_it() {
    let encrypted = start_encrypted(|_| Encryption::None).await;
    let stream = TcpStream::connect(encrypted.address).await.unwrap();
    assert!(encrypted.client.connect(stream, "127.0.0.1:1").await.is_err());
    assert!(get(encrypted.connect(false).await, "/livez").await.ends_with("ok\n"));
}

/// More data than a socket accepts at once. The rest must be sent without further input.
#[tokio::test]
async fn large_responses_are_sent_completely() {
    let encrypted = start_encrypted(Encryption::Required).await;
    let value = "v".repeat(1 << 20);
    for key in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        encrypted.server.put(key, &value).await;
    }
    let (address, client) = (encrypted.address, encrypted.client.clone());
    let connector = tower::service_fn(move |_| {
        let client = client.clone();
        async move {
            let stream = TcpStream::connect(address).await?;
            let stream = client.connect(stream, "127.0.0.1:1").await?;
            Ok::<_, std::io::Error>(hyper_util::rt::TokioIo::new(stream))
        }
    });
    let endpoint = tonic::transport::Endpoint::from_static("http://x");
    let channel = endpoint.connect_with_connector(connector).await.unwrap();
    let mut kv = KvClient::new(channel).max_decoding_message_size(64 << 20);
    for _ in 0..3 {
        let response = kv.range(range_request("a", "z")).await.unwrap().into_inner();
        assert_eq!(response.kvs.iter().map(|kv| kv.value.len()).sum::<usize>(), 8 << 20);
    }
}
