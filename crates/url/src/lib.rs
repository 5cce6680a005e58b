//! The one parser of addresses, for the library, the server's options and the client.
//!
//! An address is `host:port`, `http://host:port`, `https://host:port`, `unix://path` or
//! `unixs://path`. Each caller decides which of these it accepts, and has its own error messages.
//! `http::Uri` refuses `unix:///path`, and hosts that members may advertise.

#![forbid(unsafe_code)]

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
}
