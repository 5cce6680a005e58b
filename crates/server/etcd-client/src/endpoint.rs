//! [`Endpoint`]: the address of a member.

use driftless_url::{Malformed, Scheme, host_and_port, split_scheme};
use std::fmt;
use std::str::FromStr;

/// The address of a member for clients: `HOST:PORT`, `http://HOST:PORT` or `https://HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// `HOST:PORT`.
    address: String,
    /// Whether the scheme requires TLS. `None` without a scheme.
    requires_tls: Option<bool>,
}

/// Why a text is no [`Endpoint`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidEndpoint {
    /// The host or the port is missing, or there is more.
    #[error("specify a member as HOST:PORT, such as 127.0.0.1:2379")]
    Form,
    /// The port is invalid.
    #[error("{0:?} is not a port (1 to 65535)")]
    Port(String),
}

impl Endpoint {
    /// A port of this machine.
    pub fn local(port: u16) -> Self {
        Self { address: format!("127.0.0.1:{port}"), requires_tls: None }
    }

    /// `HOST:PORT`.
    pub fn as_str(&self) -> &str {
        &self.address
    }

    /// Whether the scheme requires TLS. `None` without a scheme.
    pub(crate) fn requires_tls(&self) -> Option<bool> {
        self.requires_tls
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}

impl FromStr for Endpoint {
    type Err = InvalidEndpoint;

    fn from_str(text: &str) -> Result<Self, InvalidEndpoint> {
        let text = text.trim();
        let (authority, requires_tls) = match split_scheme(text) {
            (Scheme::Tcp { tls }, rest) => (rest, Some(tls)),
            _ => (text, None),
        };
        let authority = authority.trim_end_matches('/');
        match host_and_port(authority) {
            Ok((host, _)) if host.contains('@') => Err(InvalidEndpoint::Form),
            Ok((_, 1..)) => Ok(Self { address: authority.to_owned(), requires_tls }),
            Ok((_, 0)) => Err(InvalidEndpoint::Port("0".to_owned())),
            Err(Malformed::Port(port)) => Err(InvalidEndpoint::Port(port.to_owned())),
            Err(Malformed::NoPort | Malformed::Host) => Err(InvalidEndpoint::Form),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Endpoint;

    #[test]
    fn an_endpoint_is_a_host_and_a_port() {
        let name = |text: &str| text.parse::<Endpoint>().map(|endpoint| endpoint.to_string());
        assert_eq!(name("127.0.0.1:2379"), Ok("127.0.0.1:2379".to_owned()));
        assert_eq!(name(" http://node-1:80/ "), Ok("node-1:80".to_owned()));
        assert_eq!(name("[::1]:2379"), Ok("[::1]:2379".to_owned()));
        for wrong in ["", "node", ":2379", "node:", "node:0", "node:70000", "::1:2379", "a/b:1"] {
            assert!(name(wrong).is_err(), "{wrong:?} is no endpoint");
        }
        let requires_tls = |text: &str| text.parse::<Endpoint>().unwrap().requires_tls();
        let all = ["https://node:2379", "http://node:2379", "node:2379"].map(requires_tls);
        assert_eq!(all, [Some(true), Some(false), None]);
    }
}
