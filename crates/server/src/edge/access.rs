//! The origins and host names for which requests that are not gRPC are served.

use super::page::{AllowedOrigin, Page};
use crate::config::AllowList;
use std::borrow::Cow;

/// The rules for requests that are not gRPC.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct HttpAccess {
    /// Whether the JSON gateway is served.
    pub gateway: bool,
    /// The origins of web pages that may send requests (CORS).
    pub origins: AllowList,
    /// The host names under which HTTP/1.1 without TLS is served. This protects members on the
    /// machine of a user from web pages whose host name changes to an address of this machine
    /// (CVE-2018-5702).
    pub hosts: AllowList,
}

/// The header fields that tell for which web page a browser sends a request.
#[derive(Debug, Default)]
pub(super) struct Sender {
    /// `origin`. Other clients send none.
    pub(super) origin: Option<Box<str>>,
    /// Whether a field proves that the page has the origin of the request, whatever a proxy has made of the host name.
    is_same_origin: bool,
}

impl Sender {
    /// Notes a field, whose name is in lower case. Returns whether it is one of these.
    pub(super) fn heed(&mut self, name: &[u8], value: &[u8]) -> bool {
        match name {
            b"origin" => self.origin = Some(String::from_utf8_lossy(value).into()),
            b"sec-fetch-site" => self.is_same_origin |= value == b"same-origin",
            // Another page could send this field of the dashboard only after a preflight, which is refused.
            b"x-driftless-dashboard" => self.is_same_origin = true,
            _ => return false,
        }
        true
    }
}

impl Default for HttpAccess {
    fn default() -> Self {
        Self::new(true, AllowList::NONE, AllowList::All)
    }
}

impl HttpAccess {
    /// Rules with these lists.
    pub fn new(gateway: bool, origins: AllowList, hosts: AllowList) -> Self {
        Self { gateway, origins, hosts }
    }

    /// The value of `access-control-allow-origin` for a request with this `origin`.
    pub(super) fn allowed_origin(&self, origin: Option<&str>) -> AllowedOrigin {
        match (&self.origins, origin) {
            (AllowList::All, _) => Some(Cow::Borrowed("*")),
            (origins, Some(origin)) if origins.allows(origin) => {
                Some(Cow::Owned(origin.to_owned()))
            }
            _ => None,
        }
    }

    /// The response to a request for `host`, if a foreign web page has sent it. A browser hides the response from such a
    /// page, but sends its writes.
    pub(super) fn refused_origin(&self, sender: &Sender, host: Option<&str>) -> Option<Page> {
        let origin = sender.origin.as_deref()?;
        let is_own = origin
            .split_once("://")
            .zip(host)
            .is_some_and(|((_, of_page), host)| of_page.eq_ignore_ascii_case(host));
        if is_own || sender.is_same_origin || self.origins.allows(origin) {
            return None;
        }
        let text = format!(
            "This member does not serve web pages from {origin:?}. If you trust that origin, add it to --cors.\n"
        );
        Some(refusal(403, text))
    }

    /// The response to a request with this `host` (and perhaps a port), if the name is not allowed.
    pub(super) fn refused_host(&self, host: &str) -> Option<Page> {
        let name = host_name(host);
        if self.hosts.allows(name) {
            return None;
        }
        let text = format!(
            "This member does not serve requests for the host name {name:?}. If you trust the name, \
             add it to --host-whitelist.\n"
        );
        Some(refusal(421, text))
    }
}

fn refusal(status: u16, text: String) -> Page {
    Page { status, content_type: "text/plain; charset=utf-8", text: text.into(), ..Page::default() }
}

/// The host name in `host:port`. IPv6 addresses have brackets, which are removed.
fn host_name(host: &str) -> &str {
    if let Some((address, _)) = host.strip_prefix('[').and_then(|host| host.split_once(']')) {
        return address;
    }
    match host.split_once(':') {
        Some((name, port)) if !port.contains(':') => name,
        _ => host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_and_brackets_are_not_part_of_a_host_name() {
        for (host, name) in [
            ("a.example:2379", "a.example"),
            ("a.example", "a.example"),
            ("[::1]:2379", "::1"),
            ("[::1]", "::1"),
            ("::1", "::1"),
            ("", ""),
        ] {
            assert_eq!(host_name(host), name);
        }
    }

    #[test]
    fn only_foreign_web_pages_are_refused_by_default() {
        let is_refused = |fields: &[(&str, &str)]| {
            let mut sender = Sender::default();
            for (name, value) in fields {
                sender.heed(name.as_bytes(), value.as_bytes());
            }
            HttpAccess::default().refused_origin(&sender, Some("localhost:2379")).is_some()
        };
        for origin in [
            "https://other.example",
            "http://localhost:3000",
            "http://localhost:2379.example",
            "null",
            "",
        ] {
            assert!(is_refused(&[("origin", origin)]), "{origin}");
            assert!(is_refused(&[("origin", origin), ("sec-fetch-site", "same-site")]), "{origin}");
        }
        assert!(!is_refused(&[]) && !is_refused(&[("origin", "http://LocalHost:2379")]));
        for proof in [("sec-fetch-site", "same-origin"), ("x-driftless-dashboard", "1")] {
            assert!(!is_refused(&[("origin", "https://proxy.example"), proof]));
        }
    }

    #[test]
    fn origins_are_repeated_only_if_they_are_listed() {
        let access = HttpAccess::new(true, AllowList::All, AllowList::All);
        assert_eq!(access.allowed_origin(None), Some("*".into()));
        let origins = AllowList::parse("https://a.example");
        let access = HttpAccess::new(true, origins, AllowList::All);
        assert_eq!(
            access.allowed_origin(Some("https://a.example")),
            Some("https://a.example".into())
        );
        assert_eq!(access.allowed_origin(Some("https://b.example")), None);
        assert_eq!(access.allowed_origin(None), None);
    }
}
