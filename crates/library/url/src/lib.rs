//! Part of the library: the parser of addresses, which the server's options and the client use too.
//!
//! This crate is internal: its items may change in any version.
//!
//! An address is `host:port`, `http://host:port`, `https://host:port`, `unix://path` or
//! `unixs://path`. Each caller decides which of these it accepts, and has its own error messages.
//! `http::Uri` refuses `unix:///path`, and host names that members may advertise.

#![forbid(unsafe_code)]

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};

/// The scheme of an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    /// `http`, or `https` with TLS.
    Tcp {
        /// Whether connections are encrypted.
        tls: bool,
    },
    /// `unix`, or `unixs` with TLS.
    Unix {
        /// Whether connections are encrypted.
        tls: bool,
    },
    /// Any other scheme.
    Unknown,
    /// The address has no scheme.
    Missing,
}

/// The scheme, whose case is ignored, and the text after it.
pub fn split_scheme(address: &str) -> (Scheme, &str) {
    let (name, rest) = address.split_once(':').unwrap_or_default();
    let scheme = match name.to_ascii_lowercase().as_str() {
        "http" => Scheme::Tcp { tls: false },
        "https" => Scheme::Tcp { tls: true },
        "unix" => Scheme::Unix { tls: false },
        "unixs" => Scheme::Unix { tls: true },
        _ => Scheme::Unknown,
    };
    match (scheme, rest.strip_prefix("//")) {
        (_, Some(rest)) => (scheme, rest),
        // `unix:/path` is a URL without an authority, and equivalent to `unix:///path`.
        (Scheme::Unix { .. }, None) => (scheme, rest),
        (_, None) => (Scheme::Missing, address),
    }
}

/// Why a text is not `host:port`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Malformed<'a> {
    /// There is no colon.
    NoPort,
    /// The host is missing or invalid.
    Host,
    /// This port is not a number up to 65535.
    Port(&'a str),
}

/// Parses `host:port`. An IPv6 address, with or without a zone, keeps its brackets.
pub fn host_and_port(text: &str) -> Result<(&str, u16), Malformed<'_>> {
    let (host, port) = text.rsplit_once(':').ok_or(Malformed::NoPort)?;
    // Other characters are accepted: a URL that is only advertised needs no valid name.
    let is_bracketed = host.starts_with('[') && host.ends_with(']');
    if host.is_empty() || host.contains('/') || (host.contains(':') && !is_bracketed) {
        return Err(Malformed::Host);
    }
    Ok((host, port.parse().map_err(|_| Malformed::Port(port))?))
}

/// The IP address that a host is, and its zone. `None` for a host name.
///
/// `[::ffff:10.0.0.1]` is `10.0.0.1`. A zone follows `%25`, as in a URL (RFC 6874), or `%`. Only a
/// link-local address has one.
pub fn ip_address(host: &str) -> Option<(IpAddr, Option<&str>)> {
    let host = host.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(host);
    let (ip, zone) = host.split_once('%').map_or((host, None), |(ip, zone)| (ip, Some(zone)));
    let ip = ip.parse::<IpAddr>().ok()?.to_canonical();
    let zone = zone.filter(|_| matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local()));
    Some((ip, zone.map(|it| it.strip_prefix("25").filter(|it| !it.is_empty()).unwrap_or(it))))
}

/// `host:port` in the form that the system's resolver takes.
pub fn socket_name(text: &str) -> io::Result<(String, u16)> {
    let parts = text.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let invalid = || io::Error::new(io::ErrorKind::InvalidInput, "invalid socket address");
    let (host, port) = parts.ok_or_else(invalid)?;
    let host = match ip_address(host) {
        Some((ip, Some(zone))) => format!("{ip}%{zone}"),
        Some((ip, None)) => ip.to_string(),
        None => host.to_owned(),
    };
    Ok((host, port))
}

/// The addresses of `host:port`. The lookup of a host name blocks the thread.
pub fn socket_addresses(text: &str) -> io::Result<Vec<SocketAddr>> {
    Ok(socket_name(text)?.to_socket_addrs()?.collect())
}

/// One spelling for all spellings of an address, to compare them. IDs are derived from the given one.
pub fn canonical(address: &str) -> String {
    let address = address.trim().trim_end_matches('/');
    let (scheme, rest) = match split_scheme(address) {
        (Scheme::Tcp { tls }, rest) => (if tls { "https://" } else { "http://" }, rest),
        (Scheme::Missing, rest) => ("", rest),
        _ => return address.to_owned(),
    };
    match socket_name(rest) {
        Ok((host, port)) if host.contains(':') => format!("{scheme}[{host}]:{port}"),
        Ok((host, port)) => format!("{scheme}{}:{port}", host.to_ascii_lowercase()),
        Err(_) => address.to_owned(),
    }
}

/// Whether two lists have an address in common, in any spelling.
pub fn share_address(
    some: impl IntoIterator<Item: AsRef<str>>,
    others: impl IntoIterator<Item: AsRef<str>>,
) -> bool {
    let some: Vec<String> = some.into_iter().map(|it| canonical(it.as_ref())).collect();
    others
        .into_iter()
        .map(|it| canonical(it.as_ref()))
        .any(|it| !it.is_empty() && some.contains(&it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_forms_of_etcd_are_parsed() {
        for (address, scheme, rest) in [
            ("HTTPS://h:1", Scheme::Tcp { tls: true }, "h:1"),
            ("unix:///run/s", Scheme::Unix { tls: false }, "/run/s"),
            ("unix:/run/s", Scheme::Unix { tls: false }, "/run/s"),
            ("unixs://localhost:2379", Scheme::Unix { tls: true }, "localhost:2379"),
            ("ftp://h:1", Scheme::Unknown, "h:1"),
            ("http:80", Scheme::Missing, "http:80"),
            ("", Scheme::Missing, ""),
        ] {
            assert_eq!(split_scheme(address), (scheme, rest));
        }
        for host in [
            "etcd_0.Example.",
            "${HOST}",
            "[::]",
            "[fe80::1%eth0]",
            "[fe80:0:0:0:0:0:0:1%25eth0.5]",
        ] {
            assert_eq!(host_and_port(&format!("{host}:1")), Ok((host, 1)));
        }
        for wrong in [":1", "::1:1", "[::1]", "[::1:1", "]:[:1", "a/b:1"] {
            assert_eq!(host_and_port(wrong), Err(Malformed::Host), "{wrong}");
        }
        assert_eq!(host_and_port("h"), Err(Malformed::NoPort));
        assert_eq!(host_and_port("h:65536"), Err(Malformed::Port("65536")));
    }

    #[test]
    fn all_spellings_of_an_address_are_the_same_and_no_others() {
        let groups: [&[&str]; 10] = [
            &["http://[::1]:1", "HTTP://[0:0:0:0:0:0:0:1]:01/", "http://[::0001%25lo]:1"],
            &["https://[::1]:1"],
            &["http://[::1]:2"],
            &["[2001:db8::a]:1", "[2001:0DB8:0::A]:1", "[2001:db8::0.0.0.10]:1"],
            &["127.0.0.1:1", "[::ffff:127.0.0.1]:1", "[::FFFF:7f00:1]:1"],
            &["[fe80::1%eth0]:1", "[FE80:0::1%25eth0]:1"],
            &["[fe80::1%25]:1", "[fe80::1%2525]:1"],
            &["http://node:1", "http://Node:1"],
            &["unix://node:1"],
            &["unix://Node:1"],
        ];
        let all = || (0..).zip(groups).flat_map(|(n, all)| all.iter().map(move |it| (n, it)));
        for (group, one) in all() {
            for (other_group, other) in all() {
                assert_eq!(share_address([one], [other]), group == other_group, "{one} {other}");
            }
        }
        assert!(!share_address([""], [""]));
    }

    #[test]
    fn a_zone_is_the_name_or_the_number_of_an_interface() {
        if driftless_harness::skip_without_linux("the first interface must be `lo`") {
            return;
        }
        for zone in ["%25lo", "%lo", "%251", "%1"] {
            let found = socket_addresses(&format!("[fe80::1{zone}]:7")).unwrap();
            assert_eq!(found, ["[fe80::1%1]:7".parse().unwrap()], "{zone}");
        }
    }
}
