//! [`Backup`]: the content of a backup, whatever its source.

use bytes::Bytes;
use driftless::machine::StateMachine as _;
use driftless_etcd_api as pb;
use driftless_etcd_files::schema::Member;
use driftless_kv::{KeyValue, RangeRequest, Reader, Store};

/// The content of a backup. Its keys are in memory, and most of its values in a file.
#[derive(Debug)]
pub struct Backup {
    pub(crate) store: Store,
    /// The ID of the cluster, if the backup contains it.
    pub cluster_id: Option<u64>,
    /// The members of the cluster.
    pub members: Vec<Member>,
    /// The last log entry that is included.
    pub last_entry: u64,
    /// The term of that entry.
    pub last_term: u64,
    /// The number of entries at the end of the write-ahead log that this member did not know to be
    /// committed. They are included, because they may have been acknowledged by others.
    pub uncommitted_entries: u64,
    /// Whether the users are those of an earlier snapshot, and the log does not say if they changed.
    pub has_unchecked_users: bool,
    /// The members that vote and store no data.
    pub(crate) witnesses: Vec<u64>,
    /// The members of Driftless that do not vote, among them future voters.
    pub(crate) non_voters: Vec<u64>,
    /// The members that the cluster has removed, if this is the data directory of etcd.
    pub(crate) removed: Vec<u64>,
    /// The bootstrap ID of the cluster, or 0 if the backup lacks it.
    pub(crate) bootstrap_id: u64,
    /// See [`auth::token_seed`](super::auth::token_seed).
    pub(crate) token_seed: Bytes,
    /// The active alarms.
    pub(crate) alarms: Vec<pb::AlarmMember>,
}

impl Backup {
    /// Reads the keys.
    pub fn reader(&self) -> Reader {
        self.store.reader()
    }

    /// The first `limit` keys of a range, with their values.
    pub fn keys(&self, key: Bytes, range_end: Bytes, limit: i64) -> Vec<pb::KeyValue> {
        let range = RangeRequest { key, range_end, limit, ..RangeRequest::default() };
        let found =
            self.reader().range(&range).expect("the last revision can be read without a user");
        let convert = |kv: KeyValue| {
            let KeyValue { key, create_revision, mod_revision, version, value, lease } = kv;
            pb::KeyValue { key, create_revision, mod_revision, version, value, lease }
        };
        found.kvs.into_iter().map(convert).collect()
    }

    /// The revision of the last write.
    pub fn revision(&self) -> i64 {
        self.store.reader().revision()
    }

    /// The number of keys.
    pub fn key_count(&self) -> u64 {
        self.store.reader().key_count()
    }

    /// The approximate size of a snapshot of Driftless with this content.
    pub fn snapshot_bytes(&self) -> u64 {
        self.store.snapshot_bytes()
    }

    /// The number of leases.
    pub fn lease_count(&self) -> usize {
        self.store.reader().history().leases().0.len()
    }

    /// The number of users.
    pub fn user_count(&self) -> usize {
        self.store.reader().auth().users().count()
    }

    /// Whether clients of the restored cluster must authenticate.
    pub fn is_authentication_enabled(&self) -> bool {
        self.store.reader().auth().is_enabled()
    }

    /// The users that may write keys which they may not read.
    pub fn users_with_write_only_keys(&self) -> Vec<String> {
        let auth = self.store.reader().auth();
        let users = auth.users().filter(|(_, user)| auth.has_write_only_keys(user));
        users.map(|(name, _)| name.to_owned()).collect()
    }
}
