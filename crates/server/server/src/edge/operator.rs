//! Pages for operators and their tools: health, version, metrics and the verdict.

use super::page::{JSON, Page};
use crate::backend::Backend;
use crate::grpc::Method;
use crate::service::render_metrics;
use crate::service::{Call, Services};
use crate::version::version_page;
use bytes::Bytes;
use std::fmt::Write;
use std::time::Duration;
use tokio::time::Instant;

const OK: u16 = 200;
const NOT_FOUND: u16 = 404;
const METHOD_NOT_ALLOWED: u16 = 405;
const SERVICE_UNAVAILABLE: u16 = 503;

const TEXT: &str = "text/plain; charset=utf-8";
/// The content type of Prometheus' text format.
const METRICS: &str = "text/plain; version=0.0.4; charset=utf-8";

/// How long a health check may take.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// Responds to a request that is not gRPC; `is_read` for GET and HEAD. `sees_load`: the caller may see
/// clients and key prefixes.
pub(super) async fn page<B: Backend>(
    services: &Services<B>,
    is_read: bool,
    path_and_query: &str,
    sees_load: bool,
) -> Page {
    if !is_read {
        let page = plain(METHOD_NOT_ALLOWED, TEXT, "Method Not Allowed\n");
        return Page { allow: Some("GET"), ..page };
    }
    let (path, query) = path_and_query.split_once('?').unwrap_or((path_and_query, ""));
    let query = Query(query);
    match path {
        "/health" => health(services, &query).await,
        "/livez" => checks(services, "livez", &LIVE, None, &query).await,
        "/readyz" => checks(services, "readyz", &READY, None, &query).await,
        "/version" => plain(OK, JSON, version_page()),
        "/metrics" => plain(OK, METRICS, render_metrics(services)),
        "/status" => {
            let since = query.pairs().find(|(key, _)| *key == "since");
            let since = since.map(|(_, ms)| ms.parse().unwrap_or(0));
            let report = services.diagnosis().report(sees_load, since);
            plain(OK, JSON, serde_json::to_vec(&report).unwrap_or_default())
        }
        path => {
            if let Some(name) = path.strip_prefix("/livez/") {
                checks(services, "livez", &LIVE, Some(name), &query).await
            } else if let Some(name) = path.strip_prefix("/readyz/") {
                checks(services, "readyz", &READY, Some(name), &query).await
            } else if let Some(file) = super::status_page::file(path) {
                file
            } else {
                plain(NOT_FOUND, TEXT, "404 page not found\n")
            }
        }
    }
}

fn plain(status: u16, content_type: &'static str, text: impl Into<Bytes>) -> Page {
    Page { status, content_type, text: text.into(), ..Page::default() }
}

/// A query string. It is not decoded, because the names and values that are evaluated need no escaping.
struct Query<'a>(&'a str);

impl Query<'_> {
    fn has(&self, name: &str) -> bool {
        self.pairs().any(|(key, _)| key == name)
    }

    fn is_true(&self, name: &str) -> bool {
        self.pairs().any(|(key, value)| key == name && value == "true")
    }

    fn excludes(&self, check: &str) -> bool {
        self.pairs().any(|(key, value)| key == "exclude" && value == check)
    }

    fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")))
    }
}

/// etcd's `/health`: there is space for writes, a leader, and a read succeeds (a linearizable one by
/// default). A witness, which cannot read, is healthy if it knows a leader. With `serializable=true` a
/// missing leader is no failure: a liveness probe would otherwise restart the remaining members. Nor
/// is the alarm CORRUPT, because a restart would interrupt the recovery.
async fn health<B: Backend>(services: &Services<B>, query: &Query<'_>) -> Page {
    let is_serializable = query.is_true("serializable");
    let is_out_of_space = !query.excludes("NOSPACE")
        && (services.member().refuses_writes().is_some()
            || services.member().has_alarm_of_client(driftless_kv::AlarmKind::NoSpace));
    let reason = if is_out_of_space {
        Some("ALARM NOSPACE".to_owned())
    } else if !is_serializable && !query.excludes("CORRUPT") && services.member().may_be_corrupt() {
        Some("ALARM CORRUPT".to_owned())
    } else if !is_serializable && services.backend().status().leader.is_none() {
        Some("RAFT NO LEADER".to_owned())
    } else if services.member().is_witness() {
        let text = "{\"health\":\"true\",\"reason\":\"witness: it votes, and holds no data\"}";
        return plain(OK, JSON, text);
    } else if is_serializable {
        None
    } else {
        linearizable_read(services).await.err().map(|why| format!("RANGE ERROR:{why}"))
    };
    match reason {
        None => plain(OK, JSON, "{\"health\":\"true\",\"reason\":\"\"}"),
        Some(reason) => plain(
            SERVICE_UNAVAILABLE,
            JSON,
            // None of the reasons needs escaping.
            format!("{{\"health\":\"false\",\"reason\":\"{reason}\"}}"),
        ),
    }
}

async fn linearizable_read<B: Backend>(services: &Services<B>) -> Result<(), String> {
    let deadline = Instant::now() + CHECK_TIMEOUT;
    services.backend().read_barrier(deadline).await.map_err(|error| error.to_string())?;
    // A member that starts is ready a moment after its first read.
    let call = Call { deadline, ..services.member().message_call() };
    let ready = services.member().wait_until_ready(Method::Range, call).await;
    ready.map_err(|_| "this member is checking its data".to_owned())
}

/// A health check.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Check {
    SerializableRead,
    LinearizableRead,
    DataCorruption,
    NonLearner,
}

impl Check {
    fn name(self) -> &'static str {
        match self {
            Self::SerializableRead => "serializable_read",
            Self::LinearizableRead => "linearizable_read",
            Self::DataCorruption => "data_corruption",
            Self::NonLearner => "non_learner",
        }
    }

    async fn run<B: Backend>(self, services: &Services<B>) -> Result<(), String> {
        match self {
            // The store is in this process: if the page is served, so is the store.
            Self::SerializableRead => {
                services.backend().reader().revision();
                Ok(())
            }
            Self::LinearizableRead => linearizable_read(services).await,
            Self::NonLearner if services.member().is_learner() => {
                Err("not supported for learner".into())
            }
            Self::DataCorruption if services.member().may_be_corrupt() => {
                Err("alarm activated: CORRUPT".into())
            }
            Self::NonLearner | Self::DataCorruption => Ok(()),
        }
    }
}

const LIVE: [Check; 1] = [Check::SerializableRead];
const READY: [Check; 4] =
    [Check::DataCorruption, Check::SerializableRead, Check::LinearizableRead, Check::NonLearner];

/// etcd's `/livez` and `/readyz`: all checks or the named one, in the format of Kubernetes'
/// components.
async fn checks<B: Backend>(
    services: &Services<B>,
    kind: &'static str,
    all: &[Check],
    only: Option<&str>,
    query: &Query<'_>,
) -> Page {
    if let Some(name) = only
        && !all.iter().any(|check| check.name() == name)
    {
        return plain(NOT_FOUND, TEXT, "404 page not found\n");
    }
    let mut report = String::new();
    let mut failed = false;
    for check in all.iter().filter(|check| only.is_none_or(|name| check.name() == name)) {
        let name = check.name();
        if query.excludes(name) {
            let _ = writeln!(report, "[+]{name} excluded: ok");
            continue;
        }
        let result = check.run(services).await;
        services.member().metrics().health_checks.add(kind, name, result.is_ok());
        match result {
            Ok(()) => {
                let _ = writeln!(report, "[+]{name} ok");
            }
            Err(why) => {
                failed = true;
                let _ = writeln!(report, "[-]{name} failed: {why}");
            }
        }
    }
    if failed {
        let _ = writeln!(report, "{kind} check failed");
        plain(SERVICE_UNAVAILABLE, TEXT, report)
    } else if query.has("verbose") {
        let _ = writeln!(report, "{kind} check passed");
        plain(OK, TEXT, report)
    } else {
        plain(OK, TEXT, "ok\n")
    }
}
