//! The URLs in etcd's options: `http://host:port`, or `unix:///path` for a Unix socket. With TLS, the
//! schemes are `https` and `unixs`.

use crate::ConfigError;
use driftless_url::{Malformed, Scheme, host_and_port, ip_address, share_address, split_scheme};
use std::fmt;

/// The schemes of Unix sockets.
const UNIX: &str = "unix://";
const UNIXS: &str = "unixs://";
/// The scheme of TLS.
const HTTPS: &str = "https://";

/// `http://host:port` or `https://host:port`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Url {
    /// The host name or IP address, with brackets around an IPv6 address. If the scheme is not
    /// `http`, it is in front: `https://host`. For a Unix socket, this is its URL `unix:///path`; the
    /// port is then 0.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// An endpoint for clients: a TCP port or a Unix socket.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Endpoint {
    /// `http://host:port` or `https://host:port`.
    Tcp(Url),
    /// `unix:///path`.
    Unix(String),
    /// `unixs:///path`: a Unix socket with TLS.
    UnixTls(String),
}

impl Url {
    /// Reads one URL given for the option `name`.
    pub fn parse(name: &'static str, text: &str) -> Result<Self, ConfigError> {
        match Endpoint::parse(name, text)? {
            Endpoint::Tcp(url) => Ok(url),
            Endpoint::Unix(path) => Ok(Self { host: format!("{UNIX}{path}"), port: 0 }),
            Endpoint::UnixTls(path) => Ok(Self { host: format!("{UNIXS}{path}"), port: 0 }),
        }
    }

    /// Parses a comma-separated list of at least one URL. Spaces, empty elements and duplicates are
    /// ignored.
    pub fn parse_list(name: &'static str, text: &str) -> Result<Vec<Self>, ConfigError> {
        list(name, text, Self::parse)
    }

    /// `host:port`.
    pub fn address(&self) -> String {
        if self.is_unix() {
            return self.host.clone();
        }
        format!("{}:{}", self.host_name(), self.port)
    }

    /// Whether connections are encrypted.
    pub fn is_tls(&self) -> bool {
        self.host.starts_with(HTTPS) || self.host.starts_with(UNIXS)
    }

    /// The host name or IP address, with brackets around an IPv6 address.
    pub fn host_name(&self) -> &str {
        self.host.strip_prefix(HTTPS).unwrap_or(&self.host)
    }

    /// A copy of this URL with another host name.
    #[must_use]
    pub fn with_host_name(&self, name: &str) -> Self {
        let scheme = if self.is_tls() { HTTPS } else { "" };
        Self { host: format!("{scheme}{name}"), port: self.port }
    }

    fn is_unix(&self) -> bool {
        self.host.starts_with(UNIX) || self.host.starts_with(UNIXS)
    }

    /// Whether both URLs have the same scheme, host and port. Their spelling is ignored.
    pub fn is_same(&self, other: &Self) -> bool {
        share_address([self.to_string()], [other.to_string()])
    }

    /// Whether the host is `0.0.0.0` or `[::]`, which means all addresses of a machine. Other
    /// machines cannot connect to it.
    pub fn is_unspecified(&self) -> bool {
        ip_address(self.host_name()).is_some_and(|(ip, _)| ip.is_unspecified())
    }

    /// Whether only this machine can connect to the address.
    pub fn is_loopback(&self) -> bool {
        let host = self.host_name();
        ip_address(host).map_or(host.eq_ignore_ascii_case("localhost"), |(ip, _)| ip.is_loopback())
    }
}

impl Endpoint {
    /// Reads one URL given for the option `name`.
    pub fn parse(name: &'static str, text: &str) -> Result<Self, ConfigError> {
        let text = text.trim();
        let bad = |why: &'static str| ConfigError::BadUrl { name, url: text.to_owned(), why };
        let (scheme, rest) = match split_scheme(text) {
            (Scheme::Tcp { tls }, rest) => (if tls { HTTPS } else { "" }, rest),
            (Scheme::Unix { .. }, path) if path.trim_matches('/').is_empty() => {
                return Err(bad("the path is missing: write it as unix:///path"));
            }
            (Scheme::Unix { tls: false }, path) => return Ok(Self::Unix(path.to_owned())),
            (Scheme::Unix { tls: true }, path) => return Ok(Self::UnixTls(path.to_owned())),
            (Scheme::Missing, _) => return Err(bad("write it as http://host:port")),
            _ => return Err(bad("only http://, https://, unix:// and unixs:// are supported")),
        };
        let rest = rest.strip_suffix('/').unwrap_or(rest);
        if rest.contains('/') {
            return Err(bad("remove everything after the port"));
        }
        let (host, port) = host_and_port(rest).map_err(|error| match error {
            Malformed::NoPort => bad("the port is missing: write it as http://host:port"),
            Malformed::Host => {
                bad("the host is missing or malformed: write it as http://host:port")
            }
            Malformed::Port(_) => bad("the port must be a number up to 65535"),
        })?;
        Ok(Self::Tcp(Url { host: format!("{scheme}{host}"), port }))
    }

    /// Whether connections are encrypted.
    pub fn is_tls(&self) -> bool {
        match self {
            Self::Tcp(url) => url.is_tls(),
            Self::Unix(_) => false,
            Self::UnixTls(_) => true,
        }
    }

    /// Parses a list in the same way as [`Url::parse_list`].
    pub fn parse_list(name: &'static str, text: &str) -> Result<Vec<Self>, ConfigError> {
        list(name, text, Self::parse)
    }
}

impl From<Url> for Endpoint {
    fn from(url: Url) -> Self {
        Self::Tcp(url)
    }
}

/// Parses the elements of a comma-separated list. Empty elements are ignored, because templates
/// often write a comma after the last one.
fn list<T: PartialEq>(
    name: &'static str,
    text: &str,
    parse: impl Fn(&'static str, &str) -> Result<T, ConfigError>,
) -> Result<Vec<T>, ConfigError> {
    let mut all = Vec::new();
    for part in elements(text) {
        let parsed = parse(name, part)?;
        if !all.contains(&parsed) {
            all.push(parsed);
        }
    }
    if all.is_empty() {
        let why = "it is empty: write it as http://host:port";
        return Err(ConfigError::BadUrl { name, url: text.to_owned(), why });
    }
    Ok(all)
}

/// The non-empty elements of a comma-separated list, without the spaces around them.
pub fn elements(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|part| !part.is_empty())
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_unix() {
            return f.write_str(&self.host);
        }
        let scheme = if self.is_tls() { HTTPS } else { "http://" };
        write!(f, "{scheme}{}:{}", self.host_name(), self.port)
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(url) => url.fmt(f),
            Self::Unix(path) => write!(f, "{UNIX}{path}"),
            Self::UnixTls(path) => write!(f, "{UNIXS}{path}"),
        }
    }
}
