//! etcd's pages on the peer port: `/version` and `/members`. Another one tells a member with the data of
//! etcd whether this cluster continues its log.

use crate::takeover::peers::{ORIGIN_PATH, OriginPage};
use crate::version::version_page;
use driftless::Builder;
use driftless_api as pb;
use driftless_etcd_files::schema::Member;
use driftless_kv::Store;
use driftless_member::data_dir::Record;
use std::sync::{Arc, OnceLock};

const TEXT: &str = "Content-Type: text/plain; charset=utf-8\r\n";
const JSON: &str = "Content-Type: application/json\r\n";

/// The parts of the pages that change.
pub(super) struct Sources {
    pub(super) members: Box<dyn Fn() -> Vec<pb::Member> + Send + Sync>,
    /// The term of the last entry.
    pub(super) last_term: Box<dyn Fn() -> u64 + Send + Sync>,
}

/// Answers HTTP requests on the peer port.
#[derive(Clone)]
pub(super) struct PeerPages {
    cluster_id: u64,
    record: Arc<Record>,
    /// Set after the start of the node, because the services need the node.
    sources: Arc<OnceLock<Sources>>,
}

impl PeerPages {
    pub(super) fn new(cluster_id: u64, record: Record) -> Self {
        Self { cluster_id, record: Arc::new(record), sources: Arc::default() }
    }

    pub(super) fn serve_on(&self, builder: Builder<Store>) -> Builder<Store> {
        let pages = self.clone();
        builder.answer_http(move |line| pages.clone().respond(line))
    }

    pub(super) fn set_sources(&self, sources: Sources) {
        self.sources.get_or_init(|| sources);
    }

    /// During a rollback, etcd raises its cluster version to the lowest one that the members show here.
    /// An older etcd would then no longer start.
    fn version_page(&self) -> String {
        let version = self.record.cluster_version.as_ref().filter(|it| *it != "3.0.0");
        let page = |it| serde_json::json!({ "etcdserver": it, "etcdcluster": it }).to_string();
        version.map_or_else(version_page, page)
    }

    async fn respond(self, request_line: String) -> String {
        let mut words = request_line.split([' ', '?']);
        let (method, path) = (words.next().unwrap_or(""), words.next().unwrap_or(""));
        let (status, headers, body) = match (method, path) {
            ("GET", "/version") => ("200 OK", JSON.to_owned(), self.version_page()),
            ("GET", ORIGIN_PATH) if self.record.cluster.is_some() => {
                let last_term = self.sources.get().map_or(0, |sources| (sources.last_term)());
                let page = serde_json::to_string(&OriginPage { record: &self.record, last_term });
                ("200 OK", JSON.to_owned(), page.expect("it has only text and numbers"))
            }
            ("GET", "/members") => {
                let headers = format!("{JSON}X-Etcd-Cluster-Id: {:x}\r\n", self.cluster_id);
                // The store may be locked, and this is the consensus thread.
                match tokio::task::spawn_blocking(move || self.members_page()).await {
                    Ok(Some(page)) => ("200 OK", headers, page),
                    _ => ("503 Service Unavailable", TEXT.to_owned(), String::new()),
                }
            }
            (_, "/version" | "/members") => {
                let headers = format!("{TEXT}Allow: GET\r\n");
                ("405 Method Not Allowed", headers, "Method Not Allowed\n".to_owned())
            }
            _ => ("404 Not Found", TEXT.to_owned(), "404 page not found\n".to_owned()),
        };
        let length = body.len();
        let body = if method == "HEAD" { "" } else { &body };
        format!(
            "HTTP/1.1 {status}\r\n{headers}Content-Length: {length}\r\nConnection: close\r\n\r\n{body}"
        )
    }

    fn members_page(&self) -> Option<String> {
        let member = |pb::Member { id, peer_urls, is_learner, name, client_urls, .. }| Member {
            id,
            peer_urls,
            is_learner,
            name,
            client_urls,
        };
        let members: Vec<Member> =
            (self.sources.get()?.members)().into_iter().map(member).collect();
        serde_json::to_string(&members).ok().map(|page| page + "\n")
    }
}
