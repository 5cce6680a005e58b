//! Addresses of members: `host:port` or a URL, or several separated by commas. Only the scheme, the
//! host name and the port of a URL are used.

use crate::net::unix_socket::unix_path;
use driftless_url::{Scheme, host_and_port, ip_address, split_scheme};

/// One of the addresses of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Address<'a> {
    /// The address as it was given.
    pub(crate) text: &'a str,
    /// `host:port`, or the URL of a Unix socket.
    pub(crate) endpoint: &'a str,
    /// Whether the scheme of the URL requires TLS. `None` without a scheme.
    requires_tls: Option<bool>,
}

/// All addresses in `addresses`, in their order.
pub(crate) fn parse(addresses: &str) -> impl Iterator<Item = Address<'_>> {
    addresses.split(',').map(Address::new).filter(|address| !address.endpoint.is_empty())
}

impl<'a> Address<'a> {
    fn new(text: &'a str) -> Self {
        let text = text.trim();
        let (scheme, rest) = split_scheme(text);
        let endpoint = rest.split('/').next().unwrap_or(rest);
        let (endpoint, requires_tls) = match scheme {
            Scheme::Unix { tls } => (text, Some(tls)),
            Scheme::Tcp { tls } => (endpoint, Some(tls)),
            Scheme::Unknown => (endpoint, Some(false)),
            Scheme::Missing => (endpoint, None),
        };
        Self { text, endpoint, requires_tls }
    }

    /// Whether connections to this address are encrypted. Without a scheme, they are if this member
    /// has a certificate.
    pub(crate) fn uses_tls(&self, has_certificate: bool) -> bool {
        self.requires_tls.unwrap_or(has_certificate)
    }

    /// Whether it has a host name and a port, or is a Unix socket.
    pub(crate) fn is_complete(&self) -> bool {
        let is_one = !self.endpoint.contains([' ', ';']);
        unix_path(self.endpoint).is_some() || is_one && host_and_port(self.endpoint).is_ok()
    }

    /// Whether it has a name that must be resolved.
    pub(crate) fn has_host_name(&self) -> bool {
        unix_path(self.endpoint).is_none()
            && host_and_port(self.endpoint).is_ok_and(|(host, _)| ip_address(host).is_none())
    }

    /// The name that the certificate of the member must have: `host:port`, or the path of a Unix
    /// socket.
    pub(crate) fn authority(&self) -> &'a str {
        unix_path(self.endpoint).unwrap_or(self.endpoint)
    }
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn only_scheme_host_and_port_of_a_url_are_used() {
        let all = |addresses| {
            parse(addresses)
                .map(|address| (address.endpoint, address.uses_tls(false)))
                .collect::<Vec<_>>()
        };
        assert_eq!(all("10.0.0.1:7000"), [("10.0.0.1:7000", false)]);
        assert_eq!(all("http://a:1, HTTPS://b:2/"), [("a:1", false), ("b:2", true)]);
        assert_eq!(all("[::1]:2380,"), [("[::1]:2380", false)]);
        assert_eq!(
            all("unix:///run/n1,unixs:///run/n2,b:2"),
            [("unix:///run/n1", false), ("unixs:///run/n2", true), ("b:2", false)]
        );
        assert!(all("").is_empty());
        assert_eq!(parse("unixs:///run/n2").next().unwrap().authority(), "/run/n2");
    }
}
