//! etcd's pages on the peer port: `/version` and `/members`. Another one tells a member with the data of
//! etcd whether this cluster continues its log.

use crate::service::Services;
use crate::takeover::peers::{ORIGIN_PATH, OriginPage};
use crate::version::version_page;
use driftless::{Builder, Handle};
use driftless_etcd_api as pb;
use driftless_etcd_files::schema::Member;
use driftless_kv::Store;
use driftless_server_data::data_dir::{DataDir, Record};
use http::header::{ALLOW, CONTENT_TYPE};
use http::{Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::sync::{Arc, OnceLock};

/// The parts of the pages that change.
struct Sources {
    members: Box<dyn Fn() -> Vec<pb::Member> + Send + Sync>,
    /// The term of the last entry.
    last_term: Box<dyn Fn() -> u64 + Send + Sync>,
    removed: Box<dyn Fn() -> Vec<u64> + Send + Sync>,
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
    pub(super) fn new(cluster_id: u64, data_dir: &DataDir) -> Self {
        // A member whose takeover has ended can serve without its record.
        let record =
            data_dir.record().inspect_err(|error| log::warn!("{error}")).unwrap_or_default();
        Self { cluster_id, record: Arc::new(record), sources: Arc::default() }
    }

    pub(super) fn serve_on(&self, builder: Builder<Store>) -> Builder<Store> {
        let pages = self.clone();
        builder.answer_http(move |line| pages.clone().answer(line))
    }

    pub(super) fn read_from(&self, services: &Services<Handle<Store>>) {
        let services = services.clone();
        let (for_term, for_removed) = (services.backend().clone(), services.backend().clone());
        self.sources.get_or_init(|| Sources {
            members: Box::new(move || services.member().members()),
            last_term: Box::new(move || for_term.status().last.term.0),
            removed: Box::new(move || {
                for_removed.members().removed.iter().map(|id| id.0).collect()
            }),
        });
    }

    /// During a rollback, etcd raises its cluster version to the lowest one that the members show here.
    /// An older etcd would then no longer start.
    fn version_page(&self) -> String {
        let version = self.record.cluster_version.as_ref().filter(|it| *it != "3.0.0");
        let page = |it| serde_json::json!({ "etcdserver": it, "etcdcluster": it }).to_string();
        version.map_or_else(version_page, page)
    }

    /// Returns the complete response to a request line. The node owns the connection and discards the
    /// rest of the request, so `hyper` reads from and writes to memory.
    async fn answer(self, request_line: String) -> String {
        // The response has version 1.1 for every client.
        let request = request_line.trim_end().replace(" HTTP/1.0", " HTTP/1.1") + "\r\n\r\n";
        let mut response = Vec::new();
        let connection = TokioIo::new(tokio::io::join(request.as_bytes(), &mut response));
        // After an invalid request, the response is an error page.
        let _ = http1::Builder::new()
            .keep_alive(false)
            .half_close(true)
            .title_case_headers(true)
            .auto_date_header(false)
            .serve_connection(connection, service_fn(move |request| self.clone().respond(request)))
            .await;
        String::from_utf8_lossy(&response).into_owned()
    }

    async fn respond(self, request: Request<Incoming>) -> http::Result<Response<String>> {
        let json = || Response::builder().header(CONTENT_TYPE, "application/json");
        let text = |status: StatusCode| {
            Response::builder().status(status).header(CONTENT_TYPE, "text/plain; charset=utf-8")
        };
        match (request.method(), request.uri().path()) {
            (&Method::GET, "/version") => json().body(self.version_page()),
            (&Method::GET, ORIGIN_PATH) if self.record.cluster.is_some() => {
                let last_term = self.sources.get().map_or(0, |sources| (sources.last_term)());
                let removed = self.sources.get().map_or_default(|sources| (sources.removed)());
                let page = serde_json::to_string(&OriginPage {
                    record: Record::clone(&self.record),
                    last_term,
                    removed,
                });
                json().body(page.expect("it has only text and numbers"))
            }
            (&Method::GET, "/members") => {
                let cluster_id = format!("{:x}", self.cluster_id);
                // The store may be locked, and this is the consensus thread.
                match tokio::task::spawn_blocking(move || self.members_page()).await {
                    Ok(Some(page)) => json().header("x-etcd-cluster-id", cluster_id).body(page),
                    _ => text(StatusCode::SERVICE_UNAVAILABLE).body(String::new()),
                }
            }
            (_, "/version" | "/members") => text(StatusCode::METHOD_NOT_ALLOWED)
                .header(ALLOW, "GET")
                .body("Method Not Allowed\n".to_owned()),
            _ => text(StatusCode::NOT_FOUND).body("404 page not found\n".to_owned()),
        }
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
