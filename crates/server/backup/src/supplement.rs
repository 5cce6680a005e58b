//! [`Supplement`]: the state of Driftless for which etcd's format has no place. It is one entry in the
//! bucket `cluster`, which etcd ignores.

use crate::Backup;
use driftless_etcd_api::MemberRole;
use driftless_etcd_files::bbolt::{Database, Entry, ReadAt};
use driftless_etcd_files::schema::{CLUSTER, Meta, SchemaError};
use driftless_kv::History;
use driftless_kv::auth::TokenKey;
use prost::Message;
use std::collections::BTreeMap;

/// The content of a snapshot besides the store.
pub struct ClusterData {
    /// The cluster ID.
    pub cluster_id: u64,
    /// The members.
    pub members: Vec<driftless_etcd_api::Member>,
    /// The last log entry that the store contains.
    pub applied_index: u64,
    /// The current term.
    pub term: u64,
    /// A new random number. The key for tokens of a restored cluster is derived from it.
    pub token_seed: TokenKey,
    /// The bootstrap ID, which tells this history from others with the same cluster ID; 0 if it is unknown.
    pub bootstrap_id: u64,
}

const KEY: &str = "driftlessSupplement";

#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Supplement {
    /// The position of the snapshot in the log.
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
    /// The members that vote and store no data.
    #[prost(uint64, repeated, tag = "3")]
    pub(crate) witnesses: Vec<u64>,
    /// The members that do not vote. Those that are no learners for etcd vote once they have caught up.
    #[prost(uint64, repeated, tag = "4")]
    pub(crate) non_voters: Vec<u64>,
    /// The seconds until each lease expires, if they are recorded.
    #[prost(btree_map = "int64, int64", tag = "5")]
    pub(crate) remaining_ttls: BTreeMap<i64, i64>,
    /// See [`ClusterData::bootstrap_id`].
    #[prost(fixed64, tag = "6")]
    pub(crate) bootstrap_id: u64,
}

impl Supplement {
    pub(crate) fn new(history: &History, cluster: &ClusterData) -> Self {
        let with_role = |role: MemberRole| {
            let members = cluster.members.iter().filter(|member| member.role == role as i32);
            members.map(|member| member.id).collect()
        };
        let (leases, clock_ms) = history.leases();
        let remaining_ttls = leases.iter().filter_map(|lease| {
            let remaining_ms = lease.expiry_ms?.saturating_sub(clock_ms);
            Some((lease.grant.id, remaining_ms.div_ceil(1000).max(1) as i64))
        });
        Self {
            index: cluster.applied_index,
            term: cluster.term,
            witnesses: with_role(MemberRole::Witness),
            non_voters: with_role(MemberRole::Learner),
            remaining_ttls: remaining_ttls.collect(),
            bootstrap_id: cluster.bootstrap_id,
        }
    }

    /// Its leases have their whole TTL.
    pub(crate) fn of_backup(backup: &Backup) -> Self {
        Self {
            index: backup.last_entry,
            term: backup.last_term,
            witnesses: backup.witnesses.clone(),
            non_voters: backup.non_voters.clone(),
            remaining_ttls: BTreeMap::new(),
            bootstrap_id: backup.bootstrap_id,
        }
    }

    pub(crate) fn entry(&self) -> Entry {
        Entry { key: KEY.into(), value: self.encode_to_vec().into() }
    }

    /// Empty if Driftless has not written the database. etcd keeps the entry of a snapshot that it
    /// restores, so the entry counts only at its own position in the log.
    pub(crate) fn read(database: &Database<impl ReadAt>) -> Result<Self, SchemaError> {
        let bucket = database.bucket(CLUSTER)?;
        let found = bucket.map(|bucket| bucket.get(KEY.as_bytes())).transpose()?.flatten();
        let invalid = |_| SchemaError::Invalid { bucket: CLUSTER, what: "the supplement" };
        let found = Self::decode(found.unwrap_or_default()).map_err(invalid)?;
        let Meta { consistent_index, term, .. } = Meta::read(database)?;
        let is_current = (found.index, found.term) == (consistent_index, term);
        Ok(if is_current { found } else { Self::default() })
    }
}
