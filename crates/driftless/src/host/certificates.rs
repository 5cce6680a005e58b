//! The expiry of a host's certificates. Open connections outlast it, so nothing else shows it before a restart.

use crate::net::security::Security;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

/// The certificates for peers and for clients.
#[derive(Clone)]
pub(super) struct Certificates(pub(super) Arc<[Arc<dyn Security>]>);

impl Certificates {
    /// When the first of them expires, in seconds since 1970.
    pub(super) fn expire_at(&self) -> Option<i64> {
        self.0.iter().filter_map(|security| security.expires_at()).min()
    }

    /// The text for the verdict, once a certificate has expired.
    pub(super) fn problem(&self) -> Option<String> {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() as i64;
        (self.expire_at()? < now).then(|| "has an expired certificate: replace it".to_owned())
    }
}
