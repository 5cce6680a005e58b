//! The limits for the connections of a port.

use super::access::HttpAccess;
use std::sync::Arc;
use std::time::Duration;

/// Limits for client connections.
#[derive(Clone, Debug)]
pub struct ConnectionLimits {
    /// Concurrent connections of all listeners; others wait to be accepted.
    pub connections_max: usize,
    /// Concurrent streams of an HTTP/2 connection; `u32::MAX` is no limit.
    pub streams_max: u32,
    /// The size of the headers of a request, in bytes.
    pub header_bytes_max: u32,
    /// How long a client may take for its first bytes, including the TLS handshake. With HTTP/2, this
    /// is also the timeout for its preface and settings, and for each header block. In JSON, 64 KiB of
    /// a request must arrive within this time.
    #[doc(alias = "header_timeout")]
    pub first_word: Duration,
    /// How long a client may accept no data while some wait for it. [`Duration::MAX`] is no limit.
    pub write_timeout: Duration,
    /// An HTTP/2 client that is silent for this long gets a ping ...
    pub ping_interval: Duration,
    /// ... and must answer it within this time.
    pub ping_timeout: Duration,
    /// Serve only health, version and metrics.
    pub operator_only: bool,
    /// The rules for requests that are not gRPC.
    pub http: Arc<HttpAccess>,
    /// How long calls may continue after the server has started to stop.
    pub grace: Duration,
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        Self {
            connections_max: 10_000,
            streams_max: u32::MAX,
            header_bytes_max: 16 << 10,
            first_word: Duration::from_secs(10),
            write_timeout: Duration::from_secs(60),
            ping_interval: Duration::from_secs(30),
            ping_timeout: Duration::from_secs(20),
            operator_only: false,
            http: Arc::default(),
            grace: Duration::from_secs(2),
        }
    }
}
