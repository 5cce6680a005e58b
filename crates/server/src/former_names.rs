//! Public names of earlier releases that an embedding program does not need. They keep compiling, and
//! rustdoc does not show them.

#[doc(hidden)]
pub use crate::backend::{Backend, LeaderRequestHandler};
#[doc(hidden)]
pub use crate::edge::{
    ClientPort, ConnectionLimits, Encryption, HttpAccess, Listener, UnixSocket, serve_connections,
};
#[doc(hidden)]
pub use crate::metrics::Metrics;
#[doc(hidden)]
pub use crate::service::{
    AuthOptions, Identity, JwtKeys, Limits, ParentToken, Services, TokenType, render_metrics,
};
#[doc(hidden)]
pub use crate::status::{Code, Status};
#[doc(hidden)]
pub use driftless::RealDisk;
#[doc(hidden)]
pub use driftless_api as pb;
#[doc(hidden)]
pub use driftless_client::internal::Wire;
#[doc(hidden)]
pub use driftless_etcd_files as etcd_files;
#[doc(hidden)]
pub use driftless_tls as tls;

impl<B: Backend> Services<B> {
    /// Now [`Self::reclaim_compacted`].
    #[doc(hidden)]
    pub async fn tidy(&self) {
        self.reclaim_compacted().await;
    }
}

/// Now the package `driftless-backup`.
#[doc(hidden)]
pub mod backup {
    pub use driftless_backup::{Backup, BackupError, LoadOptions, NewCluster, continuous};
}
