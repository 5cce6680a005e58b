//! The client at the other end of a connection.

use crate::metrics::load::Label;
use std::net::SocketAddr;

/// A client, as far as it is known.
#[derive(Debug)]
pub(crate) struct Client {
    /// `None` for a Unix socket.
    pub(crate) address: Option<SocketAddr>,
    /// The common name in its certificate.
    pub(crate) common_name: Option<Box<str>>,
    /// The common name, or else the IP address.
    pub(crate) label: Label,
}

impl Client {
    pub(crate) fn new(address: Option<SocketAddr>, common_name: Option<String>) -> Self {
        let label = match (&common_name, address) {
            (Some(name), _) => Label::new(name.as_bytes()),
            (None, Some(address)) => Label::new(address.ip().to_string().as_bytes()),
            (None, None) => Label::new(b"unix"),
        };
        Self { address, common_name: common_name.map(Into::into), label }
    }
}
