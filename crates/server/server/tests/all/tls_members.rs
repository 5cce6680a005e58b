//! Three members with etcd's TLS options, and a real `etcdctl` if one is installed.

use crate::support::RunningMember;
use driftless_harness::reserve_port;
use driftless_tls::testing::{Authority, Issued};
use driftless_tls::{Tls, TlsOptions};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

struct Member {
    client: u16,
    peer: u16,
    metrics: u16,
}

fn free_ports() -> Vec<Member> {
    (0..3)
        .map(|_| Member { client: reserve_port(), peer: reserve_port(), metrics: reserve_port() })
        .collect()
}

fn start(at: usize, members: &[Member], home: &Path, tls: &[String]) -> RunningMember {
    let Member { client, peer, metrics } = members[at];
    let initial: Vec<String> =
        (0..).zip(members).map(|(n, m)| format!("m{n}=https://127.0.0.1:{}", m.peer)).collect();
    let mut arguments = vec![
        format!("--name=m{at}"),
        format!("--data-dir={}", home.join(format!("m{at}")).display()),
        format!("--listen-client-urls=https://127.0.0.1:{client}"),
        format!("--advertise-client-urls=https://127.0.0.1:{client}"),
        format!("--listen-peer-urls=https://127.0.0.1:{peer}"),
        format!("--initial-advertise-peer-urls=https://127.0.0.1:{peer}"),
        format!("--listen-metrics-urls=http://127.0.0.1:{metrics}"),
        format!("--initial-cluster={}", initial.join(",")),
    ];
    arguments.extend_from_slice(tls);
    RunningMember::start(arguments)
}

async fn get(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    path: &str,
) -> std::io::Result<String> {
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response)
}

/// Waits until the member is healthy.
async fn is_healthy(port: u16, tls: Option<&Tls>) {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let health = async {
            let stream = TcpStream::connect(("127.0.0.1", port)).await?;
            match tls {
                Some(tls) => get(tls.connect(stream, "127.0.0.1:1").await?, "/health").await,
                None => get(stream, "/health").await,
            }
        };
        match health.await {
            Ok(response) if response.contains("\"health\":\"true\"") => return,
            health => assert!(Instant::now() < deadline, "{health:?}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Runs `$ETCDCTL` or `etcdctl`. `None` if it is not installed.
fn etcdctl(port: u16, files: &[(&str, &Path)], arguments: &[&str]) -> Option<(bool, String)> {
    let program = std::env::var_os("ETCDCTL").unwrap_or_else(|| "etcdctl".into());
    let mut command = Command::new(program);
    command.env("ETCDCTL_API", "3").arg(format!("--endpoints=https://127.0.0.1:{port}"));
    for (option, path) in files {
        command.arg(format!("--{option}={}", path.display()));
    }
    let Ok(output) = command.arg("--command-timeout=5s").args(arguments).output() else {
        driftless_harness::report_skipped(
            "there is no etcdctl on this machine (Debian: etcd-client)",
        );
        return None;
    };
    let is_accepted = output.status.success();
    let text = if is_accepted { output.stdout } else { output.stderr };
    Some((is_accepted, String::from_utf8_lossy(&text).into_owned()))
}

#[tokio::test]
async fn members_and_clients_are_authenticated() {
    let home = tempfile::tempdir().unwrap();
    let authority = Authority::new(&home.path().join("clients"));
    let peers = Authority::new(&home.path().join("peers"));
    let option = |name, path: &Path| format!("--{name}={}", path.display());
    let members = free_ports();
    let running: Vec<RunningMember> = (0..3)
        .map(|at| {
            let name = format!("m{at}");
            let (server, peer) =
                (authority.issue(&name, &["127.0.0.1"]), peers.issue(&name, &["127.0.0.1"]));
            let tls = [
                option("cert-file", &server.certificate),
                option("key-file", &server.key),
                option("trusted-ca-file", &authority.certificate()),
                "--client-cert-auth".to_owned(),
                option("peer-cert-file", &peer.certificate),
                option("peer-key-file", &peer.key),
                option("peer-trusted-ca-file", &peers.certificate()),
                "--peer-client-cert-auth".to_owned(),
            ];
            start(at, &members, home.path(), &tls)
        })
        .collect();
    let Issued { certificate, key, .. } = authority.issue("client", &[]);
    let trusted = authority.certificate();
    let tls = Tls::load(TlsOptions::mutual(&certificate, &key, &trusted)).unwrap();
    for member in &members {
        is_healthy(member.client, Some(&tls)).await;
        is_healthy(member.metrics, None).await;
    }

    let files = [("cacert", &*trusted), ("cert", &*certificate), ("key", &*key)];
    let port = members[0].client;
    if let Some(put) = etcdctl(port, &files, &["put", "greeting", "hello"]) {
        assert_eq!(put, (true, "OK\n".to_owned()));
        let got = etcdctl(members[1].client, &files, &["get", "greeting"]);
        assert_eq!(got, Some((true, "greeting\nhello\n".to_owned())));
        let (is_accepted, text) = etcdctl(port, &files[..1], &["get", "greeting"]).unwrap();
        assert!(!is_accepted, "a client without a certificate is accepted: {text}");
    }
    for member in running {
        member.stop();
    }
}

#[tokio::test]
async fn self_signed_certificates_are_created_once() {
    let home = tempfile::tempdir().unwrap();
    let members = &free_ports()[..1];
    let certificate = home.path().join("m0/fixtures/client/cert.pem");
    let mut created = None;
    for _ in 0..2 {
        let options = ["--auto-tls".to_owned(), "--peer-auto-tls".to_owned()];
        let member = start(0, members, home.path(), &options);
        is_healthy(members[0].metrics, None).await;
        let mut options = TlsOptions::default();
        options.trusted_ca_file = Some(certificate.clone());
        is_healthy(members[0].client, Some(&Tls::load(options).unwrap())).await;
        let content = std::fs::read(&certificate).unwrap();
        assert_eq!(*created.get_or_insert_with(|| content.clone()), content);
        if let Some(put) =
            etcdctl(members[0].client, &[("cacert", &certificate)], &["put", "k", "v"])
        {
            assert_eq!(put, (true, "OK\n".to_owned()));
        }
        member.stop();
    }
}

/// Sends a request to the peer port, and reads until the connection ends.
async fn ask_peer_port(port: u16, tls: Option<&Tls>, request: &str) -> String {
    async fn ask(mut stream: impl AsyncRead + AsyncWrite + Unpin, request: &str) -> String {
        stream.write_all(request.as_bytes()).await.unwrap();
        stream.flush().await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }
    let stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    match tls {
        Some(tls) => ask(tls.connect(stream, "127.0.0.1:1").await.unwrap(), request).await,
        None => ask(stream, request).await,
    }
}

#[tokio::test]
async fn the_peer_port_has_the_pages_of_etcd() {
    let (home, members, plain) = (tempfile::tempdir().unwrap(), free_ports(), reserve_port());
    let peer = members[0].peer;
    let listen = format!("--listen-peer-urls=https://127.0.0.1:{peer},http://127.0.0.1:{plain}");
    let options = ["--auto-tls".to_owned(), "--peer-auto-tls".to_owned(), listen];
    let member = start(0, &members[..1], home.path(), &options);
    is_healthy(members[0].metrics, None).await;
    let mut options = TlsOptions::default();
    options.accept_any_server = true;
    let tls = Tls::load(options).unwrap();
    let body = "x".repeat(100_000);
    let probe = format!("POST /raft/probing HTTP/1.0\r\nContent-Length: 100000\r\n\r\n{body}");
    let listed = format!(r#","peerURLs":["https://127.0.0.1:{peer}"],"name":"m0""#);
    for (port, tls) in [(peer, Some(&tls)), (plain, None)] {
        for (request, status, text) in [
            ("GET /version HTTP/1.1\r\n\r\n", "200", r#"{"etcdserver":"3."#),
            ("GET /members HTTP/1.1\r\n\r\n", "200", &listed),
            ("PUT /members HTTP/1.1\r\n\r\n", "405", "Allow: GET"),
            (&probe, "404", "not found"),
        ] {
            let response = ask_peer_port(port, tls, request).await;
            assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{response}");
            assert!(response.contains(text), "{response}");
        }
    }
    member.stop();
}

#[tokio::test]
async fn slow_applies_are_counted_and_ports_can_be_shared() {
    let (home, members) = (tempfile::tempdir().unwrap(), free_ports());
    let options =
        ["--auto-tls", "--peer-auto-tls", "--warning-apply-duration=1ns", "--socket-reuse-port"];
    let member = start(0, &members[..1], home.path(), &options.map(str::to_owned));
    let Member { client, peer, metrics } = members[0];
    is_healthy(metrics, None).await;
    // The member publishes its name with a command.
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let stream = TcpStream::connect(("127.0.0.1", metrics)).await.unwrap();
        let page = get(stream, "/metrics").await.unwrap();
        let mut counts =
            page.lines().filter_map(|it| it.strip_prefix("etcd_server_slow_apply_total "));
        if counts.any(|count| count != "0") {
            break;
        }
        assert!(Instant::now() < deadline, "{page}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    for port in [client, peer] {
        let mut binder = driftless::internal::Binder::default().reuse_port(true);
        binder.bind(&format!("127.0.0.1:{port}")).unwrap();
    }
    member.stop();
}

/// Only `MemberAdd` checks the permission to add a member.
#[tokio::test]
async fn a_node_cannot_add_itself_through_the_peer_port() {
    let (home, members) = (tempfile::tempdir().unwrap(), free_ports());
    let options = ["--auto-tls".to_owned(), "--peer-auto-tls".to_owned()];
    let running: Vec<_> = (0..3).map(|at| start(at, &members, home.path(), &options)).collect();
    for member in &members {
        is_healthy(member.metrics, None).await;
    }
    let mut options = TlsOptions::default();
    options.accept_any_server = true;
    let tls = Tls::load(options).unwrap();
    let seed = [format!("https://127.0.0.1:{}", members[0].peer)];
    let own = format!("http://127.0.0.1:{}", reserve_port());
    let lookup = async || driftless::internal::lookup_with_tls(&seed, &own, &tls).await.unwrap();
    let (id, store) = (driftless::NodeId(7), driftless_kv::Store::new());
    let node = driftless::Builder::new(id, lookup().await.cluster_id, home.path().join("x"), store);
    let node = node.member(id, &own).tls(tls.clone()).join_through(&seed[0]).start().unwrap();
    // The node asks again after each refusal.
    let has_asked = async || (node.handle().metrics().frames_out >= 20).then_some(());
    driftless_harness::eventually_async("the node has asked several times", has_asked).await;
    assert_eq!(lookup().await.members.members.len(), 3);
    node.stop().await;
    for member in running {
        member.stop();
    }
}
