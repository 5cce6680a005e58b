//! etcd's pages on the peer port: `/version` and `/members`. Another one tells a member with the data of
//! etcd whether this cluster continues its log.

use crate::takeover::{ORIGIN_PATH, Record};
use crate::version::version_page;
use driftless::Builder;
use driftless_api as pb;
use driftless_etcd_files::schema::Member;
use driftless_kv::Store;
use std::sync::{Arc, OnceLock};

const TEXT: &str = "Content-Type: text/plain; charset=utf-8\r\n";
const JSON: &str = "Content-Type: application/json\r\n";

type ListMembers = Box<dyn Fn() -> Vec<pb::Member> + Send + Sync>;

/// Answers HTTP requests on the peer port.
#[derive(Clone)]
pub(super) struct PeerPages {
    cluster_id: u64,
    origin: Option<String>,
    /// Set after the start of the node, because the services need the node.
    members: Arc<OnceLock<ListMembers>>,
}

impl PeerPages {
    pub(super) fn new(cluster_id: u64, origin: Option<String>) -> Self {
        Self { cluster_id, origin, members: Arc::default() }
    }

    pub(super) fn serve_on(&self, builder: Builder<Store>) -> Builder<Store> {
        let pages = self.clone();
        builder.answer_http(move |line| pages.clone().respond(line))
    }

    pub(super) fn list_members_with(
        &self,
        list: impl Fn() -> Vec<pb::Member> + Send + Sync + 'static,
    ) {
        self.members.get_or_init(|| Box::new(list));
    }

    /// During a rollback, etcd raises its cluster version to the lowest one that the members show here.
    /// An older etcd would then no longer start.
    fn version_page(&self) -> String {
        let record = self.origin.as_deref().and_then(Record::parse);
        let version = record.and_then(|it| it.cluster_version).filter(|it| it != "3.0.0");
        let page = |it| serde_json::json!({ "etcdserver": it, "etcdcluster": it }).to_string();
        version.map_or_else(version_page, page)
    }

    async fn respond(self, request_line: String) -> String {
        let mut words = request_line.split([' ', '?']);
        let (method, path) = (words.next().unwrap_or(""), words.next().unwrap_or(""));
        let (status, headers, body) = match (method, path) {
            ("GET", "/version") => ("200 OK", JSON.to_owned(), self.version_page()),
            ("GET", ORIGIN_PATH) if self.origin.is_some() => {
                ("200 OK", JSON.to_owned(), self.origin.unwrap_or_default())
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
        let members: Vec<Member> = self.members.get()?().into_iter().map(member).collect();
        serde_json::to_string(&members).ok().map(|page| page + "\n")
    }
}
