//! Reads the durable state of the takeover protocol from a data directory, and carries out its steps.

use super::disk::remove;
use super::etcd::EtcdDir;
use super::fence::{PROMISE, StoredPromise, read_promise};
use super::{FILES, RestoreTarget, checked};
use driftless::internal::{RealDisk, Restoring, owner_of};
use driftless::raft::{self, GroupId, HardState, Index, Membership, Term};
use driftless::{NodeId, OpenError, RestoreMemberError};
use driftless_node::codec::{BootstrapId, Entries};
use driftless_node::log::{Identity, KnownCluster, Log, Opened, Options, Record, Recovered};
use driftless_takeover::{EtcdLog, Files, KeptLog, NodeLog, Position, Promise, Successor};
use std::io;
use std::path::Path;

/// The only group of a server.
const GROUP: GroupId = GroupId(1);

/// The cluster that a member creates or joins, and what it must know of etcd afterwards.
pub struct ClusterEntry {
    /// The cluster.
    pub cluster: Successor,
    /// The members that have run etcd.
    pub etcd_members: Vec<u64>,
    /// The version on which they have agreed.
    pub cluster_version: Option<String>,
}

/// The ID of the cluster that these members begin from a state with this checksum. It is the bootstrap ID
/// of its nodes.
pub fn successor_id(members: &Membership, checksum: u32) -> u64 {
    BootstrapId::by(members).completed(checksum.into()).0
}

impl EtcdDir {
    /// Reads the state of the protocol. `log` is the content of [`EtcdDir::log`].
    pub fn files(&self, log: EtcdLog) -> Result<Files, OpenError> {
        let (record, node) = (self.record_with_kept()?, self.node_log(log.last)?);
        let mut stored = read_promise(&self.0.at(PROMISE))?.map_or_default(|it| it.promise);
        let mut kept: Vec<_> = (record.kept.iter())
            .map(|kept| {
                let exists = kept.number.is_some_and(|number| self.0.is_kept(number));
                KeptLog { cluster: kept.cluster, last: exists.then_some(kept.last) }
            })
            .collect();
        if let Some(cluster) = record.cluster.as_ref().filter(|_| record.is_released) {
            stored.needs_all_voters |= node.is_some();
            if stored.needs_all_voters {
                stored.term = stored.term.max(cluster.first.term);
            }
            if cluster.first <= log.last && kept.is_empty() {
                kept.push(KeptLog { cluster: cluster.id, last: None });
            }
        }
        Ok(Files { log, is_fenced: self.is_fenced(), stored, node, kept })
    }

    /// The record, with the log that a hand-back by release 0.1.3 has kept without a note.
    fn record_with_kept(&self) -> io::Result<super::Record> {
        let mut record = self.0.record()?;
        if let (true, Some(cluster)) = (record.is_released, &record.cluster)
            && let Some((number, folder)) = self.0.last_kept_folder()
            && let Ok((_, Recovered { trail, .. })) = open_log(&folder)
            && position(trail.last()) >= cluster.first
        {
            record.note_kept(cluster.id, number, position(trail.last()));
        }
        Ok(record)
    }

    /// The log of the node, if the member has one from a takeover. `etcd_last` ends etcd's log.
    pub(super) fn node_log(&self, etcd_last: Position) -> Result<Option<NodeLog>, OpenError> {
        let (true, Some(cluster)) = (self.has_node()?, self.0.record()?.cluster) else {
            return Ok(None);
        };
        let (_, Recovered { hard_state, trail, .. }) = open_log(&self.0.files())?;
        let in_trail = raft::Position { term: Term(etcd_last.term), index: Index(etcd_last.index) };
        Ok(Some(NodeLog {
            cluster,
            term: hard_state.current_term.0,
            last: position(trail.last()),
            commit_index: hard_state.commit_index.0,
            has_last_of_etcd: trail.contains(in_trail),
        }))
    }

    /// Whether the member has complete files of a node.
    pub fn has_node(&self) -> Result<bool, OpenError> {
        let files = self.0.files();
        Ok(!Restoring::is_incomplete(&files) && owner_of(files)?.is_some())
    }

    /// Whether the member has promised anything that etcd's files do not contain.
    pub fn has_promised(&self) -> Result<bool, OpenError> {
        Ok(self.0.at(PROMISE).exists() || self.has_node()?)
    }

    /// Stores the promise durably. `wal_dir` is etcd's option.
    pub fn store(&self, promise: Promise, wal_dir: Option<&Path>) -> io::Result<()> {
        assert!(self.is_fenced(), "only a member that cannot run as etcd may promise");
        let wal_dir = wal_dir.filter(|_| self.log(wal_dir) != self.log(None));
        let wal_dir = wal_dir.map(std::path::absolute).transpose()?;
        checked::write(&self.0.at(PROMISE), &StoredPromise { promise, wal_dir })?;
        self.sync()
    }

    /// Moves the files of the node aside. `last` ends its log.
    pub fn leave_cluster(&self, last: Option<Position>) -> io::Result<()> {
        match last {
            Some(last) => {
                let mut record = self.0.record()?;
                let cluster =
                    record.cluster.as_ref().expect("a node's log is read with its cluster").id;
                record.note_kept(cluster, self.0.next_kept_number(), last);
                self.0.set_record(&record)?;
            }
            // Left by a start that ended before the member had an identity.
            None => remove(&self.0.at(FILES))?,
        }
        self.0.keep_node()
    }

    /// Records the cluster to which the node belongs from now on. The files of another cluster are moved
    /// aside, and earlier ones of this cluster are brought back.
    pub fn enter_cluster(&self, entry: ClusterEntry, node: Option<&NodeLog>) -> io::Result<()> {
        let id = entry.cluster.id;
        let is_member = node.is_some_and(|node| node.cluster.id == id);
        if !is_member {
            self.leave_cluster(node.map(|node| node.last))?;
        }
        let mut record = self.record_with_kept()?;
        record.cluster = Some(entry.cluster);
        (record.etcd_members, record.cluster_version) = (entry.etcd_members, entry.cluster_version);
        self.0.set_record(&record)?;
        let kept = record.kept.iter().find(|kept| kept.cluster == id).and_then(|kept| kept.number);
        let kept = kept.filter(|number| !is_member && self.0.is_kept(*number));
        kept.map_or(Ok(()), |number| self.0.bring_back_node(number))
    }

    /// Reserves the directory for the state that the donor creates.
    pub fn reserve(&self) -> Result<RestoreTarget, RestoreMemberError> {
        let files = self.0.files();
        let restoring = Restoring::begin(&files)?;
        Ok(RestoreTarget::new(restoring, super::Created { files, paths: Vec::new() }))
    }

    /// Lets the node start in this term, without a further vote in it. Creates an empty log for the member
    /// `id` if there is none.
    pub fn prepare_node(&self, cluster_id: u64, id: u64, term: u64) -> Result<(), OpenError> {
        let (files, id) = (self.0.files(), NodeId(id));
        if !self.has_node()? {
            let identity = Identity::new(cluster_id, id, random()?);
            let options = Options { drawn: random()?, ..Options::default() };
            Log::create(
                RealDisk::open(&files)?,
                &identity,
                &[(GROUP, Membership::default())],
                options,
            )?;
        }
        let (mut log, Recovered { hard_state, trail, .. }) = open_log(&files)?;
        // With this ID, the node refuses the members of an earlier or a later takeover.
        let founding = BootstrapId(self.0.record()?.cluster.map_or(0, |cluster| cluster.id));
        if trail.last().index == Index(0) && founding.is_complete() {
            log.know_cluster(KnownCluster { founding, ..KnownCluster::default() })?;
        }
        if hard_state.current_term < Term(term) {
            let hard_state =
                HardState { current_term: Term(term), voted_for: Some(id), ..hard_state };
            let entries = Entries::default();
            let record =
                Record { group: GROUP, hard_state, truncate_from: None, snapshot: None, entries };
            log.append(&[record]).and_then(|()| log.idle()).map_err(io::Error::other)?;
        }
        Ok(())
    }
}

fn open_log(files: &Path) -> Result<(Log<RealDisk>, Recovered), OpenError> {
    let options = Options { drawn: random()?, ..Options::default() };
    let Opened { log, groups, .. } = Log::open(RealDisk::open(files)?, None, options)?;
    Ok((log, groups.into_iter().next().ok_or(OpenError::NotFound)?))
}

fn position(position: raft::Position) -> Position {
    Position { term: position.term.0, index: position.index.0 }
}

fn random() -> io::Result<u64> {
    Ok(getrandom::u64()?)
}
