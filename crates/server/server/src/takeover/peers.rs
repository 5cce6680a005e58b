//! The questions of a member to the peer ports of the others, and its answers at its own.
//!
//! The question is etcd's own probe, with a [`PeerReport`] as its body. etcd ignores the body, and a
//! migrated member answers with its report. A handshake with the frames of Driftless follows, because a
//! path that carries HTTP may not carry those.

use super::hashes::{HASH_PATH, Hashes};
use super::requests::{at_any_url, get, open, request};
use super::sockets::{Opened, serve_connections, serve_page};
use crate::edge::ClientPort;
use driftless::internal::{LookupResult, lookup_with_tls};
use driftless::{MemberKind, Tls};
use driftless_etcd_files::schema::Member;
use driftless_server_data::data_dir::Record;
use driftless_server_data::handshake;
use driftless_takeover::{Offer, Report};
use http::Request;
use serde::{Deserialize, Serialize};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

const PROBE_PATH: &str = "/raft/probing";
/// A member that waits has its [`PeerReport`] at this path.
const REPORT_PATH: &str = "/driftless/takeover";
/// A running member has its [`OriginPage`] at this path.
pub(crate) const ORIGIN_PATH: &str = "/driftless/origin";
/// The answer of a member that waits to a probe without a report. etcd has the first field too.
const WAITING: &str = r#"{"OK":true,"driftless":"waiting"}"#;
/// How the HTTP server of etcd answers bytes that are no request.
const REFUSAL_OF_ETCD: &str =
    "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\n";

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const ASK_INTERVAL: Duration = Duration::from_millis(500);
/// The least time between two questions to one member.
const ASK_PAUSE: Duration = Duration::from_millis(10);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The report of a migrated member about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PeerReport {
    pub(super) cluster_id: u64,
    pub(super) id: u64,
    pub(crate) report: Report,
    /// The members at the end of its log.
    pub(super) members: Vec<Member>,
}

/// The report of a running member about its takeover.
#[derive(Serialize, Deserialize)]
pub(crate) struct OriginPage {
    #[serde(flatten)]
    pub(crate) record: Record,
    /// The term of its last entry.
    pub(crate) last_term: u64,
    /// The members that its cluster has removed.
    pub(crate) removed: Vec<u64>,
}

/// News about a member.
pub(super) enum PeerEvent {
    Report(Box<PeerReport>),
    /// It runs etcd, with these client URLs. The own log may lack them.
    Etcd(u64, Vec<String>),
    /// It runs a node, which knows these members.
    Running {
        id: u64,
        offer: Option<Offer>,
        members: Vec<Member>,
        removed: Vec<u64>,
    },
    /// It does not answer, for this reason.
    Silent(u64, String),
    /// The result of a handshake with it.
    Reached(u64, Result<(), String>),
    /// Whether it has the same keys as this member. `None`: they could not be compared.
    Compared(u64, Option<bool>),
    /// It has begun a handshake with this member.
    ReachedBy {
        id: u64,
        has_node: bool,
    },
}

/// The program that runs at the peer URLs of a member.
pub(crate) enum Peer {
    Etcd,
    /// Driftless, which waits with the data of etcd.
    Waiting,
    /// A node of Driftless, which knows these members.
    Running(Vec<Member>),
    /// It does not answer, for this reason.
    Silent(String),
}

/// Asks a member once, with a short timeout, because all members may be starting.
pub(crate) async fn probe(peer_urls: &[String], tls: &Tls) -> Peer {
    let asked = at_any_url(peer_urls, PROBE_TIMEOUT, |url| async move {
        if let Some(body) = get(url, tls, PROBE_PATH).await? {
            return Ok(if body == WAITING { Peer::Waiting } else { Peer::Etcd });
        }
        let members = get(url, tls, "/members").await?;
        let members = members.ok_or_else(|| io::Error::other("it refuses the request"))?;
        Ok(Peer::Running(serde_json::from_str(&members)?))
    });
    asked.await.unwrap_or_else(Peer::Silent)
}

/// The members that ran etcd before the takeover of the running member with these URLs.
pub(crate) async fn members_of_etcd(peer_urls: &[String], tls: &Tls) -> Vec<u64> {
    let page = at_any_url(peer_urls, PROBE_TIMEOUT, |url| get(url, tls, ORIGIN_PATH)).await;
    let record = page.ok().flatten().and_then(|page| Record::parse(&page));
    record.map_or_default(|record| record.etcd_members)
}

/// The report of a member that waits, after a handshake with it. This tells that member nothing.
pub(crate) async fn report_of(peer_urls: &[String], tls: &Tls) -> Result<PeerReport, String> {
    at_any_url(peer_urls, ANSWER_TIMEOUT, |url| async move {
        let body = get(url, tls, REPORT_PATH).await?;
        let report: PeerReport = serde_json::from_str(&body.unwrap_or_default())?;
        shake_hands(url, tls, report.cluster_id, 0).await.map(|_| report)
    })
    .await
}

/// Whether an HTTP server other than etcd reads the connections to this peer URL of etcd.
pub(crate) async fn has_http_proxy(url: &str, tls: &Tls) -> bool {
    let answer = timeout(PROBE_TIMEOUT, async {
        let mut connection = open(url, tls).await?;
        connection.write_all(b"driftless-preflight-is-no-request\r\n\r\n").await?;
        connection.flush().await?;
        let mut answer = vec![0; REFUSAL_OF_ETCD.len()];
        connection.read_exact(&mut answer).await.map(|_| answer)
    });
    matches!(answer.await, Ok(Ok(answer)) if answer.starts_with(b"HTTP/") && answer != REFUSAL_OF_ETCD.as_bytes())
}

/// Answers the questions and the handshakes of other members.
pub(super) async fn answer(
    port: ClientPort,
    own: watch::Receiver<PeerReport>,
    hashes: Arc<Hashes>,
    news: mpsc::Sender<PeerEvent>,
) {
    serve_connections(&port, move |mut connection| {
        let (own, hashes, news) = (own.clone(), hashes.clone(), news.clone());
        async move {
            // A frame begins with its length, whose highest byte is zero.
            if connection.fill_buf().await.ok()?.iter().take(4).any(|byte| *byte == 0) {
                let (cluster_id, id) = (own.borrow().cluster_id, own.borrow().id);
                return answer_handshake(connection, cluster_id, id, &news).await;
            }
            let page = move |path: String, body: bytes::Bytes| {
                let (own, hashes, news) = (own.clone(), hashes.clone(), news.clone());
                async move {
                    if path == HASH_PATH
                        && let Some(reply) = hashes.answer(&body).await
                    {
                        return (200, reply);
                    }
                    answer_question(&own.borrow(), &news, &path, &body)
                }
            };
            serve_page(connection, false, page).await
        }
    })
    .await;
}

fn answer_question(
    own: &PeerReport,
    news: &mpsc::Sender<PeerEvent>,
    path: &str,
    body: &[u8],
) -> (u16, String) {
    match (path, serde_json::from_slice::<Box<PeerReport>>(body)) {
        (PROBE_PATH, Ok(other)) if other.cluster_id == own.cluster_id => {
            // If the queue is full, the next question of this member brings the news.
            let _ = news.try_send(PeerEvent::Report(other));
            (200, encode(own))
        }
        (PROBE_PATH, Err(_)) if body.is_empty() => (200, WAITING.to_owned()),
        (REPORT_PATH, _) => (200, encode(own)),
        _ => (503, "this member waits to take over from etcd\n".to_owned()),
    }
}

async fn answer_handshake(
    mut connection: Opened,
    cluster_id: u64,
    own: u64,
    news: &mpsc::Sender<PeerEvent>,
) -> Option<()> {
    let mut frame = vec![0; handshake::HEADER_BYTES];
    connection.read_exact(&mut frame).await.ok()?;
    frame.resize(handshake::length(&frame)?, 0);
    connection.read_exact(&mut frame[handshake::HEADER_BYTES..]).await.ok()?;
    let (id, reply) = handshake::answer(&frame.into(), cluster_id, own)?;
    if let Some(reply) = &reply {
        connection.write_all(reply).await.ok()?;
        connection.flush().await.ok()?;
    }
    news.send(PeerEvent::ReachedBy { id, has_node: reply.is_none() }).await.ok()
}

/// Asks a member regularly, and whenever `own` announces a change.
pub(super) async fn ask(
    member: Member,
    tls: Tls,
    mut own: watch::Receiver<PeerReport>,
    news: mpsc::Sender<PeerEvent>,
) {
    let (id, urls, tls) = (member.id, &member.peer_urls, &tls);
    while !news.is_closed() {
        let report = own.borrow_and_update().clone();
        let asked = at_any_url(urls, ANSWER_TIMEOUT, |url| ask_once(id, url, tls, &report)).await;
        let found = asked.unwrap_or_else(|why| PeerEvent::Silent(id, why));
        if matches!(found, PeerEvent::Report(_)) {
            let shake = |url| shake_hands(url, tls, report.cluster_id, report.id);
            let reached = at_any_url(urls, ANSWER_TIMEOUT, shake).await.map(drop);
            let _ = news.send(PeerEvent::Reached(id, reached)).await;
        }
        let _ = news.send(found).await;
        sleep(ASK_PAUSE).await;
        let _ = timeout(ASK_INTERVAL, own.changed()).await;
    }
}

async fn ask_once(id: u64, url: &str, tls: &Tls, own: &PeerReport) -> io::Result<PeerEvent> {
    if let Some(body) = request(url, tls, Request::post(PROBE_PATH), encode(own)).await? {
        return match serde_json::from_str::<Box<PeerReport>>(&body) {
            Ok(report) if (report.cluster_id, report.id) == (own.cluster_id, id) => {
                Ok(PeerEvent::Report(report))
            }
            Ok(_) => Err(io::Error::other("another member answers there")),
            Err(_) => {
                let members = get(url, tls, "/members").await?.unwrap_or_default();
                let members: Vec<Member> = serde_json::from_str(&members)?;
                let member = members.into_iter().find(|member| member.id == id);
                Ok(PeerEvent::Etcd(id, member.map_or_default(|member| member.client_urls)))
            }
        };
    }
    let found = shake_hands(url, tls, own.cluster_id, own.id).await?;
    let mut offer = None;
    let mut removed = Vec::new();
    // A member that has not taken over from etcd has no such page.
    if let Some(page) = get(url, tls, ORIGIN_PATH).await? {
        let page: OriginPage = serde_json::from_str(&page)?;
        offer = page.record.cluster.map(|cluster| Offer { last_term: page.last_term, cluster });
        removed = page.removed;
    }
    let members = found.members.members.into_iter().map(|(id, member)| Member {
        id: id.0,
        peer_urls: member.address.as_deref().map_or_default(crate::service::urls_of),
        is_learner: member.kind == MemberKind::Learner,
        name: String::new(),
        client_urls: Vec::new(),
    });
    Ok(PeerEvent::Running { id, offer, members: members.collect(), removed })
}

/// Exchanges the first frames of a peer connection, with the code with which a node opens one.
async fn shake_hands(url: &str, tls: &Tls, cluster_id: u64, own: u64) -> io::Result<LookupResult> {
    match lookup_with_tls(&[url.to_owned()], &handshake::address(cluster_id, own), tls).await {
        Ok(found) if found.cluster_id.0 == cluster_id => Ok(found),
        Ok(_) => Err(io::Error::other("a member of another cluster answers there")),
        Err(_) => Err(io::Error::other(
            "it answers HTTP, but not the handshake of Driftless, as an HTTP proxy does",
        )),
    }
}

fn encode(report: &PeerReport) -> String {
    serde_json::to_string(report).expect("a report has only text and numbers")
}
