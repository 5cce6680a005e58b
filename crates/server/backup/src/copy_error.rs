//! [`CopyError`]: why copying from a running cluster failed.

use crate::BackupError;
use bytes::Bytes;
use driftless_etcd_api::escape::readable;
use std::io;
use std::path::PathBuf;

/// Why saving a snapshot, a continuous backup or following failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages show what the fields are")]
pub enum CopyError {
    /// A request failed.
    #[error(transparent)]
    Cluster(#[from] driftless_etcd_client::Error),
    /// No member sent a snapshot.
    #[error("{0}\nIf a majority is lost for good, stop a survivor and run `driftless recover`.")]
    NoMajority(driftless_etcd_client::Error),
    /// A snapshot file cannot be written.
    #[error("cannot write {}: {error}", path.display())]
    WriteFile { path: PathBuf, error: io::Error },
    /// The directory of a continuous backup cannot be used.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The directory is a backup of another cluster.
    #[error(
        "{} is a backup of cluster {recorded:x}, and the endpoints belong to cluster {found:x}: \
         check the endpoints. After a restore, run `driftless backup set-aside`, or choose another directory",
        path.display()
    )]
    BackupOfOtherCluster { path: PathBuf, recorded: u64, found: u64 },
    /// The watch of a continuous backup did not deliver a revision.
    #[error(
        "backup: revision {revision} was not received {}",
        if *is_compacted { "before it was compacted" } else { "in time" }
    )]
    NotReceived { revision: i64, is_compacted: bool },
    /// The source is the standby.
    #[error(
        "follow: the source and --endpoints are the same cluster: follow copies the changes of the \
         source to another one"
    )]
    SameCluster,
    /// The new cluster has data, and is no standby.
    #[error(
        "follow: the cluster in --endpoints has data (revision {revision}) and accepts writes\n\
         If it was switched with --block-source, nothing is left to do. Otherwise, also after a rehearsal, start its \
         members with empty data directories."
    )]
    NotEmpty { revision: i64 },
    /// The source is behind the standby.
    #[error(
        "follow: the new cluster has revision {copied}, and the source only {latest}: it was restored \
         to an earlier state\n\
         Start the members of the new cluster with empty data directories, and repeat this command."
    )]
    SourceRestored { copied: i64, latest: i64 },
    /// The source and the standby have different keys at one revision.
    #[error(
        "follow: the clusters differ at revision {revision}: the first different key is {}\n\
         Do not switch. The source may have been restored. Start the members of the new cluster with \
         empty data directories, and repeat this command.",
        readable(key)
    )]
    Different { revision: i64, key: Bytes },
    /// The source accepted a write during the switch.
    #[error(
        "follow: not switched, because the source still changes: it was at revision {from}, and is \
         now at {to}\n\
         Stop its clients, and repeat this command. A lease that expires changes it too."
    )]
    StillWriting { from: i64, to: i64 },
    /// The source compacted revisions that the standby lacks.
    #[error(
        "follow: the source has compacted the revisions from {first} to {last} before they were \
         copied\n\
         Stop the members of the new cluster, delete their data directories, start them again, and \
         repeat this command. If that happens again, compact the source less often."
    )]
    Overtaken { first: i64, last: i64 },
    /// The source skipped revisions.
    #[error(
        "follow: the source sent revision {sent} instead of {expected}: changes are missing. Stop the \
         new cluster, and begin again with empty data directories"
    )]
    Gap { sent: i64, expected: i64 },
    /// Another process changes the standby.
    #[error("follow: another `driftless follow` changes this cluster: run only one of them")]
    OtherFollower,
    /// There is no place for the snapshot of the source.
    #[error("cannot create a temporary directory: {0}")]
    TemporaryDirectory(io::Error),
    /// The snapshot of the source cannot be read.
    #[error("cannot read the snapshot of the source: {0}")]
    SourceSnapshot(Box<dyn std::error::Error + Send + Sync>),
    /// The progress cannot be reported.
    #[error("cannot write the output: {0}")]
    Output(io::Error),
}

impl CopyError {
    /// Whether a cluster gave no answer, so that a later attempt may succeed.
    pub fn is_unanswered(&self) -> bool {
        matches!(self, Self::Cluster(error) | Self::NoMajority(error) if error.is_unanswered())
    }
}
