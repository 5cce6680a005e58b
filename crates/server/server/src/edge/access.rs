//! The origins and host names for which requests that are not gRPC are served.

use super::page::{AllowedOrigin, Page};
use crate::config::AllowList;
use std::borrow::Cow;
use std::net::IpAddr;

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
    /// The host names in the URLs of this member.
    own_names: Vec<String>,
}

/// The header fields that tell for which web page a browser sends a request.
#[derive(Debug, Default)]
pub(super) struct Sender {
    /// `origin`. Other clients send none.
    pub(super) origin: Option<Box<str>>,
    /// Whether a field proves that the page has the origin of the request, whatever a proxy has made of the host name.
    is_same_origin: bool,
    /// Whether there is a field that browsers always send, but some other clients too.
    may_be_browser: bool,
}

impl Sender {
    /// Notes a field, whose name is in lower case. Returns whether it is one of these.
    pub(super) fn heed(&mut self, name: &[u8], value: &[u8]) -> bool {
        match name {
            b"origin" => self.origin = Some(String::from_utf8_lossy(value).into()),
            b"sec-fetch-site" => self.is_same_origin |= value == b"same-origin",
            // Another page could send this field of the dashboard only after a preflight, which is refused.
            b"x-driftless-dashboard" => self.is_same_origin = true,
            b"accept-language" => self.may_be_browser = true,
            b"user-agent" => {
                self.may_be_browser |= value.starts_with(b"Mozilla/");
                return false;
            }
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
        Self { gateway, origins, hosts, own_names: Vec::new() }
    }

    /// Trusts the web pages under these host names too.
    #[must_use]
    pub fn with_own_names(self, own_names: Vec<String>) -> Self {
        Self { own_names, ..self }
    }

    /// Whether a web page may have sent a request without TLS, after it has pointed its own name `host` to this member.
    pub(super) fn may_be_rebound(&self, sender: &Sender, host: &str) -> bool {
        let may_be_page = sender.may_be_browser || sender.is_same_origin || sender.origin.is_some();
        may_be_page && !self.trusts_name(host_name(host))
    }

    /// The response to such a request, if a web page has certainly sent it. The request of a page lacks an origin only if
    /// it reads, and the caller must then leave out all keys.
    pub(super) fn refused_name(&self, sender: &Sender, host: &str) -> Option<Page> {
        let is_page = sender.is_same_origin || sender.origin.is_some();
        let is_listed = sender.origin.as_deref().is_some_and(|origin| self.origins.allows(origin));
        (is_page && !is_listed && self.may_be_rebound(sender, host)).then(|| {
            let text = format!(
                "This member does not serve web pages under the name {host:?}. If it is yours, add the origin of \
                 the page to --cors.\n"
            );
            refusal(403, text)
        })
    }

    /// Whether an attacker cannot control the DNS record of `name`, or the options name it.
    fn trusts_name(&self, name: &str) -> bool {
        let name = name.to_ascii_lowercase();
        let is_name = |other: &str| other.eq_ignore_ascii_case(&name);
        let is_local = !name.contains('.') || name.ends_with(".localhost");
        let is_origin = match &self.origins {
            AllowList::All => true,
            AllowList::Only(origins) => {
                let hosts = origins.iter().filter_map(|origin| origin.split_once("://"));
                hosts.map(|(_, host)| host_name(host)).any(is_name)
            }
        };
        is_local
            || is_origin
            || name.parse::<IpAddr>().is_ok()
            || self.own_names.iter().any(|own| is_name(own))
            || self.hosts != AllowList::All && self.hosts.allows(&name)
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
    fn only_a_page_under_an_unknown_name_is_refused() {
        let access =
            HttpAccess::new(true, AllowList::parse("https://proxy.example"), AllowList::All)
                .with_own_names(vec!["member.example".into()]);
        let sender = |name: &str, value: &str| {
            let mut sender = Sender::default();
            sender.heed(name.as_bytes(), value.as_bytes());
            sender
        };
        for (host, is_trusted) in [
            ("page.example:2379", false),
            ("member.example.page.example", false),
            ("127.0.0.1.page.example", false),
            ("Member.example:2379", true),
            ("proxy.example", true),
            ("localhost:2379", true),
            ("etcd:2379", true),
            ("10.0.0.1:2379", true),
            ("[::1]:2379", true),
        ] {
            for page in
                [sender("origin", &format!("http://{host}")), sender("x-driftless-dashboard", "1")]
            {
                assert_eq!(access.refused_name(&page, host).is_none(), is_trusted, "{host}");
            }
            let reader = sender("user-agent", "Mozilla/5.0");
            assert!(access.refused_name(&reader, host).is_none(), "{host}");
            assert_eq!(access.may_be_rebound(&reader, host), !is_trusted, "{host}");
            assert!(!access.may_be_rebound(&sender("user-agent", "curl/8"), host), "{host}");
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
