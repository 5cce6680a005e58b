//! The cluster version in etcd's files. etcd refuses to start if it is older than this version, and its
//! leader raises the version only while all members answer.

use crate::database::DatabaseFile;
use driftless_etcd_files::bbolt::Entry;
use driftless_etcd_files::schema::CLUSTER;
use std::path::Path;

const KEY: &str = "clusterVersion";

/// A version of etcd that can continue a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterVersion(&'static str);

impl ClusterVersion {
    const ALL: [Self; 3] = [Self("3.5.0"), Self("3.6.0"), Self("3.7.0")];

    /// The version in the database that a takeover has kept. Without it, the version with which every
    /// supported etcd starts.
    pub(super) fn of_takeover(database: &Path) -> Self {
        let stored = DatabaseFile::unverified(database).and_then(|file| {
            file.read(|database| {
                let bucket = database.bucket(CLUSTER)?.map(|it| it.entries()).transpose()?;
                let mut entries = bucket.into_iter().flatten().map_while(Result::ok);
                Ok(entries.find(|entry| *entry.key == *KEY.as_bytes()))
            })
        });
        let stored = stored.ok().flatten();
        let stored = stored.and_then(|entry| String::from_utf8_lossy(&entry.value).parse().ok());
        stored.unwrap_or(Self::ALL[0])
    }

    /// As etcd stores it, such as `3.6.0`.
    pub(super) fn text(self) -> &'static str {
        self.0
    }

    pub(super) fn entry(self) -> Entry {
        Entry { key: KEY.into(), value: self.0.into() }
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
