//! The options of the port for clients.

use crate::cluster_id::ClusterId;
use crate::net::security::Security;
use driftless_typed::Limits;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The address and the limits of the port for [`Client`](crate::Client)s. An address converts to a port
/// with the default limits.
#[derive(Clone)]
#[must_use]
pub struct ClientPort {
    pub(crate) address: String,
    pub(crate) advertised: Option<String>,
    pub(crate) security: Option<Arc<dyn Security>>,
    session_timeout: Duration,
    sessions_max: u64,
    pending_max: u32,
    pub(crate) connections_max: usize,
}

impl ClientPort {
    /// Listens on `host:port`. Clients learn this address from the other members. For `0.0.0.0`, they
    /// learn the host name of the member's peer address.
    pub fn new(address: impl Into<String>) -> Self {
        Self {
            address: address.into(),
            advertised: None,
            security: None,
            session_timeout: Duration::from_secs(3_600),
            sessions_max: 100_000,
            pending_max: 16_384,
            connections_max: 10_000,
        }
    }

    /// Lets clients learn this address instead, for example that of a container's machine. Write `host:port`,
    /// or a URL.
    pub fn advertise(self, address: impl Into<String>) -> Self {
        Self { advertised: Some(address.into()), ..self }
    }

    /// Encrypts the port. By default, it has the certificates of the peer port, if that has any. Clients
    /// should have another authority than members, because a peer may vote.
    #[cfg(feature = "tls")]
    pub fn tls(self, tls: driftless_tls::Tls) -> Self {
        Self { security: Some(Arc::new(tls)), ..self }
    }

    /// Sets how long an unused session lasts, and with it how long a request can be repeated. The default
    /// is an hour, and the minimum a second.
    pub fn session_timeout(self, timeout: Duration) -> Self {
        Self { session_timeout: timeout.max(Duration::from_secs(1)), ..self }
    }

    /// Sets the most sessions in the cluster, 100,000 by default. A client has a session for its
    /// calls, and a second session for its request IDs. At the limit, a session of calls that is
    /// idle for two seconds makes room.
    pub fn sessions_max(self, sessions_max: u64) -> Self {
        Self { sessions_max, ..self }
    }

    /// Sets the most requests that wait at this member, 16,384 by default. A large request counts
    /// once for every 4 KiB.
    pub fn pending_max(self, pending_max: u32) -> Self {
        Self { pending_max: pending_max.max(1), ..self }
    }

    /// Sets the most connections to this member, 10,000 by default. They never get more than half of the
    /// files that the process may open.
    pub fn connections_max(self, connections_max: usize) -> Self {
        Self { connections_max, ..self }
    }

    pub(crate) fn limits(&self, cluster: ClusterId, command_bytes_max: usize) -> Limits {
        let &Self { session_timeout, sessions_max, pending_max, connections_max, .. } = self;
        let cluster = cluster.0;
        Limits {
            cluster,
            command_bytes_max,
            session_timeout,
            sessions_max,
            pending_max,
            connections_max,
        }
    }
}

impl<T: AsRef<str>> From<T> for ClientPort {
    fn from(address: T) -> Self {
        Self::new(address.as_ref())
    }
}

impl fmt::Debug for ClientPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientPort").field("address", &self.address).finish_non_exhaustive()
    }
}
