//! Reads a member's `/metrics`.

use crate::connector::dial;
use crate::http1::fetch_body;
use bytes::Bytes;
use http::Request;
use http::header::{CONNECTION, HOST};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;

/// The text of `/metrics`.
#[derive(Clone, Debug)]
pub struct Metrics(String);

impl Metrics {
    /// The value of a metric without labels; 0 if the member does not have it.
    pub fn get(&self, name: &str) -> u64 {
        let mut values =
            self.0.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        values.next().and_then(|value| value.parse().ok()).unwrap_or(0)
    }
}

/// The metrics of the member at `host:port`, if it answers within `max_wait`.
pub async fn scrape(endpoint: &str, max_wait: Duration) -> Option<Metrics> {
    let fetching = async { fetch(dial(endpoint).await.ok()?, endpoint).await };
    timeout(max_wait, fetching).await.ok()?
}

/// The metrics of the member to which `stream` is connected.
pub async fn fetch(stream: impl AsyncRead + AsyncWrite + Unpin, endpoint: &str) -> Option<Metrics> {
    let request = Request::get("/metrics").header(HOST, endpoint).header(CONNECTION, "close");
    let body = fetch_body(stream, request.body(Bytes::new()).ok()?, usize::MAX, |_| false).await?;
    String::from_utf8(body).ok().map(Metrics)
}

#[cfg(test)]
mod tests {
    use super::Metrics;

    #[test]
    fn a_metric_is_found_by_its_full_name() {
        let text =
            "# HELP a_total 7\n# TYPE a_total counter\na_total_more 1\na_total 23\nb{c=\"d\"} 4\n";
        let metrics = Metrics(text.to_owned());
        assert_eq!(metrics.get("a_total"), 23);
        assert_eq!((metrics.get("b"), metrics.get("c")), (0, 0));
    }
}
