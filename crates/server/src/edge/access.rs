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

impl Default for HttpAccess {
    fn default() -> Self {
        Self::new(true, AllowList::All, AllowList::All)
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
        Some(Page {
            status: 421,
            content_type: "text/plain; charset=utf-8",
            text: text.into(),
            ..Page::default()
        })
    }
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
    fn origins_are_repeated_only_if_they_are_listed() {
        let access = HttpAccess::default();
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
