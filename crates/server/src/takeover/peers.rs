//! What a member finds out at the peer ports of the others, and how it answers at its own.
//!
//! The question is etcd's own probe, with a [`PeerReport`] as its body. etcd ignores the body, and an
//! migrated member answers with its report.

use super::agreement::{Origin, TakeoverState};
use super::sockets::{connect, serve_pages};
use crate::config::Url;
use crate::edge::ClientPort;
use driftless::{Tls, lookup_with_tls};
use driftless_etcd_files::schema::Member;
use serde::{Deserialize, Serialize};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

const PATH: &str = "/raft/probing";
/// A running member has its [`Origin`] at this path.
pub(crate) const ORIGIN_PATH: &str = "/driftless/origin";
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const ASK_INTERVAL: Duration = Duration::from_millis(500);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
const ANSWER_BYTES_MAX: u64 = 1 << 20;

/// What a migrated member says about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PeerReport {
    pub(super) cluster_id: u64,
    pub(super) id: u64,
    /// Its current term in etcd.
    pub(super) term: u64,
    pub(super) standing: TakeoverState,
    /// The members at the end of its log.
    pub(super) members: Vec<Member>,
}

/// PeerEvent about another member.
pub(super) enum PeerEvent {
    Report(PeerReport),
    /// It runs etcd, with these client URLs. The own log may lack them.
    Etcd(u64, Vec<String>),
    Running(u64, Option<Origin>),
    /// It does not answer, for this reason.
    Silent(u64, String),
}

/// What runs at the peer URLs of a member.
pub(crate) enum Peer {
    /// etcd, or a member that waits with the data of etcd.
    Etcd,
    /// A node of Driftless, which knows these members.
    Running(Vec<Member>),
    /// It does not answer, for this reason.
    Silent(String),
}

/// Asks a member once, with a short timeout, because all members may be starting.
pub(crate) async fn probe(peer_urls: &[String], tls: &Tls) -> Peer {
    let mut why = "it has no peer URL".to_owned();
    for url in peer_urls {
        let asked = timeout(PROBE_TIMEOUT, async {
            if request(url, tls, &format!("GET {PATH}"), "").await?.is_some() {
                return Ok(Peer::Etcd);
            }
            let members = request(url, tls, "GET /members", "").await?;
            let members = members.ok_or_else(|| io::Error::other("it refuses the request"))?;
            io::Result::Ok(Peer::Running(serde_json::from_str(&members)?))
        });
        match asked.await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(peer) => return peer,
            Err(error) => why = format!("{url}: {error}"),
        }
    }
    Peer::Silent(why)
}

/// Answers the questions of other members.
pub(super) async fn answer(
    port: ClientPort,
    own: watch::Receiver<PeerReport>,
    news: mpsc::Sender<PeerEvent>,
) {
    serve_pages(&port, move |path, body| {
        let own = own.borrow();
        match serde_json::from_slice::<PeerReport>(body) {
            Ok(other) if path == PATH && other.cluster_id == own.cluster_id => {
                // If the queue is full, the next question of this member brings the news.
                let _ = news.try_send(PeerEvent::Report(other));
                (200, encode(&own))
            }
            // As etcd does, for a member without data that asks whether the cluster exists.
            Err(_) if path == PATH && body.is_empty() => (200, r#"{"OK":true}"#.to_owned()),
            _ => (503, "this member waits to take over from etcd\n".to_owned()),
        }
    })
    .await;
}

/// Asks a member regularly, and whenever the own report changes.
pub(super) async fn ask(
    member: Member,
    tls: Tls,
    mut own: watch::Receiver<PeerReport>,
    news: mpsc::Sender<PeerEvent>,
) {
    loop {
        let report = own.borrow_and_update().clone();
        let mut found = PeerEvent::Silent(member.id, "it has no peer URL".to_owned());
        for url in &member.peer_urls {
            let asked = timeout(ANSWER_TIMEOUT, ask_once(member.id, url, &tls, &report)).await;
            match asked.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                Ok(answer) => {
                    found = answer;
                    break;
                }
                Err(error) => found = PeerEvent::Silent(member.id, format!("{url}: {error}")),
            }
        }
        if news.send(found).await.is_err() {
            return;
        }
        let _ = timeout(ASK_INTERVAL, own.changed()).await;
    }
}

async fn ask_once(id: u64, url: &str, tls: &Tls, own: &PeerReport) -> io::Result<PeerEvent> {
    if let Some(body) = request(url, tls, &format!("POST {PATH}"), &encode(own)).await? {
        return match serde_json::from_str::<PeerReport>(&body) {
            Ok(report) if (report.cluster_id, report.id) == (own.cluster_id, id) => {
                Ok(PeerEvent::Report(report))
            }
            Ok(_) => Err(io::Error::other("another member answers there")),
            Err(_) => {
                let members = request(url, tls, "GET /members", "").await?.unwrap_or_default();
                let members: Vec<Member> = serde_json::from_str(&members)?;
                let member = members.into_iter().find(|member| member.id == id);
                Ok(PeerEvent::Etcd(id, member.map(|member| member.client_urls).unwrap_or_default()))
            }
        };
    }
    match lookup_with_tls(&[url.to_owned()], "", tls).await {
        Ok(found) if found.cluster_id.0 == own.cluster_id => {
            let origin = request(url, tls, &format!("GET {ORIGIN_PATH}"), "").await?;
            Ok(PeerEvent::Running(id, origin.and_then(|origin| serde_json::from_str(&origin).ok())))
        }
        Ok(_) => Err(io::Error::other("a member of another cluster answers there")),
        Err(_) => {
            Err(io::Error::other("it answers neither as etcd nor as a member of this cluster"))
        }
    }
}

/// The body of the response, if that is JSON with the status 200.
async fn request(url: &str, tls: &Tls, target: &str, body: &str) -> io::Result<Option<String>> {
    let parsed = Url::parse("initial-advertise-peer-urls", url).map_err(io::Error::other)?;
    let (mut connection, authority) = connect(url).await?;
    if parsed.is_tls() {
        connection = Box::new(tls.connect(connection, &authority).await?);
    }
    // With this version, the response has no chunks.
    let request = format!("{target} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    connection.write_all(request.as_bytes()).await?;
    connection.flush().await?;
    let (mut connection, mut response) = (connection.take(ANSWER_BYTES_MAX), Vec::new());
    // etcd may keep the connection open.
    while connection.read_buf(&mut response).await.is_ok_and(|read| read > 0) {
        let text = String::from_utf8_lossy(&response);
        let Some((head, body)) = text.split_once("\r\n\r\n") else { continue };
        if head.split(' ').nth(1) != Some("200") {
            break;
        }
        if serde_json::from_str::<serde::de::IgnoredAny>(body).is_ok() {
            return Ok(Some(body.to_owned()));
        }
    }
    Ok(None)
}

fn encode(report: &PeerReport) -> String {
    serde_json::to_string(report).expect("a report has only text and numbers")
}
