//! Names of earlier releases. They keep compiling, and rustdoc does not show them.

use crate::backend::Backend;
use crate::service::Services;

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
