//! The cluster version in etcd's files. etcd refuses to start if it is older than this version, and its
//! leader raises the version only while all members answer.

use crate::database::{CLUSTER_VERSION, DatabaseFile};
use driftless_etcd_files::bbolt::Entry;
use std::path::Path;

/// A version of etcd that can continue a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterVersion(&'static str);

impl ClusterVersion {
    const ALL: [Self; 3] = [Self("3.5.0"), Self("3.6.0"), Self("3.7.0")];

    /// The version that the takeover has recorded; after one by release 0.1.2, that in the database
    /// which it has kept. Without either, the version with which every supported etcd starts.
    pub(super) fn of_takeover(recorded: Option<String>, database: &Path) -> Self {
        let stored =
            recorded.or_else(|| DatabaseFile::unverified(database).ok()?.cluster_version());
        stored.and_then(|text| text.parse().ok()).unwrap_or(Self::ALL[0])
    }

    /// As etcd stores it, such as `3.6.0`.
    pub(super) fn text(self) -> &'static str {
        self.0
    }

    pub(super) fn entry(self) -> Entry {
        Entry { key: CLUSTER_VERSION.into(), value: self.0.into() }
    }
}

impl std::str::FromStr for ClusterVersion {
    type Err = &'static str;

    /// Ignores a third number.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_named = |it: &Self| it.0.split('.').take(2).eq(text.split('.').take(2));
        Self::ALL.into_iter().find(is_named).ok_or("it must be 3.5, 3.6 or 3.7")
    }
}
