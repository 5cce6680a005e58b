//! Warnings about slow requests (`--warning-unary-request-duration`) and slow applies
//! (`--warning-apply-duration`).

use super::client::Client;
use super::phases::Phases;
use crate::grpc::Method;
use crate::logger::etcd_messages;
use crate::status::Code;
use driftless::internal::WaitHistory;
use driftless_kv::auth::Caller;
use parking_lot::Mutex;
use std::fmt::{self, Write as _};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// An overloaded member must not be slowed down further by its log.
const WARNING_INTERVAL: Duration = Duration::from_secs(1);

/// Longer keys and names of users are cut.
const TEXT_BYTES_MAX: usize = 96;

/// Logs requests that exceed a duration, at a limited rate.
#[derive(Debug)]
pub(super) struct SlowRequests {
    pub(super) threshold: Duration,
    pub(super) history: OnceLock<WaitHistory>,
    rate: Mutex<Rate>,
}

#[derive(Debug, Default)]
struct Rate {
    /// The time of the last warning, and the duration in it.
    last: Option<(Instant, Duration)>,
    /// The number of slow requests since then.
    omitted: u64,
}

/// A unary call that may have been slow.
pub(super) struct Request {
    pub(super) method: Method,
    pub(super) key: Option<Text>,
    pub(super) is_range: bool,
    /// The user of the token.
    pub(super) caller: Option<Arc<Caller>>,
    pub(super) code: Code,
    pub(super) received_bytes: u64,
    pub(super) sent_bytes: u64,
    pub(super) begun: Instant,
    pub(super) phases: Phases,
}

/// The beginning of a text from a client. It needs no allocation, and is shown quoted and escaped.
#[derive(Clone, Copy)]
pub(super) struct Text {
    bytes: [u8; TEXT_BYTES_MAX],
    /// Of the whole text.
    length: usize,
}

impl Text {
    pub(super) fn new(text: &[u8]) -> Self {
        let (mut bytes, kept) = ([0; TEXT_BYTES_MAX], text.len().min(TEXT_BYTES_MAX));
        bytes[..kept].copy_from_slice(&text[..kept]);
        Self { bytes, length: text.len() }
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kept = &self.bytes[..self.length.min(TEXT_BYTES_MAX)];
        let rest = if kept.len() < self.length { "..." } else { "" };
        write!(f, "\"{}\"{rest}", kept.escape_ascii())
    }
}

impl SlowRequests {
    pub(super) fn new(threshold: Duration) -> Self {
        Self { threshold, history: OnceLock::new(), rate: Mutex::default() }
    }

    /// Logs a request that has ended `now`, and has exceeded the threshold.
    #[cold]
    pub(super) fn warn(&self, request: &Request, client: &Client, now: Instant) {
        let Some(omitted) = self.admit(now, now - request.begun) else { return };
        log::warn!(label = etcd_messages::SLOW_REQUEST; "{} ({omitted} others since the last warning)", self.line(request, client, now));
    }

    fn line(&self, request: &Request, client: &Client, now: Instant) -> String {
        let from = client.address.map_or_else(String::new, |address| format!(" from {address}"));
        let mut line = format!(
            "slow request: {}/{}{from} took {:.1?}, more than {:?}: {}; status {}",
            request.method.service(),
            request.method.name(),
            now - request.begun,
            self.threshold,
            request.phases.explain(now, self.history.get()),
            request.code.name(),
        );
        if let Some(key) = &request.key {
            let _ = write!(line, ", {} {key}", if request.is_range { "keys from" } else { "key" });
        }
        // The token decides before the certificate, as for permissions.
        let caller = request.caller.as_ref().map(|caller| &*caller.user);
        if let Some(user) = caller.or(client.common_name.as_deref()) {
            let _ = write!(line, ", user {}", Text::new(user.as_bytes()));
        }
        let (received, sent) = (request.received_bytes, request.sent_bytes);
        let _ = write!(line, ", request {received} bytes, response {sent} bytes");
        line
    }

    #[cold]
    pub(super) fn warn_of_apply(&self, took: Duration, commands: usize) {
        let Some(omitted) = self.admit(Instant::now(), took) else { return };
        log::warn!(
            label = etcd_messages::SLOW_APPLY; "apply request took too long: a batch of size {commands} took {took:.1?}, more than \
             {:?} ({omitted} others since the last warning)",
            self.threshold
        );
    }

    /// If a warning is allowed now, returns how many were omitted since the last one. A request that
    /// took twice as long as the last one is allowed at once, so that the worst are not hidden.
    fn admit(&self, now: Instant, took: Duration) -> Option<u64> {
        let mut rate = self.rate.lock();
        if rate.last.is_some_and(|(at, last)| now < at + WARNING_INTERVAL && took <= 2 * last) {
            rate.omitted += 1;
            return None;
        }
        rate.last = Some((now, took));
        Some(std::mem::take(&mut rate.omitted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn the_rate_is_limited_without_hiding_much_slower_requests() {
        let (slow, now) = (SlowRequests::new(300 * MS), Instant::now());
        let admitted = [(0, 400), (1, 800), (2, 5000), (3, 5000), (4, 400), (1002, 400)]
            .map(|(at_ms, took_ms)| slow.admit(now + at_ms * MS, took_ms * MS));
        assert_eq!(admitted, [Some(0), None, Some(1), None, None, Some(2)]);
    }

    #[test]
    fn text_of_clients_is_escaped_and_cut() {
        let begun = Instant::now();
        let request = Request {
            method: Method::Range,
            key: Some(Text::new(&[&b"a\"\n\x1b\xff"[..], &[b'x'; 1000]].concat())),
            is_range: true,
            caller: None,
            code: Code::Ok,
            received_bytes: 1,
            sent_bytes: 2,
            begun,
            phases: Phases::new(begun),
        };
        let client = Client::new(Some(([10, 0, 0, 7], 5_000).into()), Some("ann\r".into()));
        let expected = format!(
            r#"slow request: etcdserverpb.KV/Range from 10.0.0.7:5000 took 400.0ms, more than 300ms: receive 400.0ms; status OK, keys from "a\"\n\x1b\xff{}"..., user "ann\r", request 1 bytes, response 2 bytes"#,
            "x".repeat(91)
        );
        assert_eq!(SlowRequests::new(300 * MS).line(&request, &client, begun + 400 * MS), expected);
    }
}
