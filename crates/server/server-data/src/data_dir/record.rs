//! The record of a member's takeovers and hand-backs, in `member/origin`.

use super::disk::{remove, sync};
use super::{DataDir, MEMBER, checked};
use driftless::internal::write_durably;
use driftless_takeover::{History, Position, Successor};
use serde::{Deserialize, Serialize};
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::{fs, io};

const RECORD: &str = "member/origin";
const QUOTA: &str = "member/driftless/quota";

/// The content of the file. It outlives a hand-back, and ends with the folder `member`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// The cluster that the member has last created or joined with etcd's files.
    pub cluster: Option<Successor>,
    /// The members that had run etcd before that.
    pub etcd_members: Vec<u64>,
    /// The version on which the members of etcd had agreed.
    pub cluster_version: Option<String>,
    /// The logs of nodes that were moved aside.
    pub(super) kept: Vec<Kept>,
    /// The last entry of the log that a hand-back has written, and the marks of the log before it.
    pub(super) handed_back: Option<(Position, History)>,
    /// Whether release 0.1.3 has written the file.
    #[serde(skip)]
    pub(super) is_released: bool,
}

/// The log of a node in `member/driftless.old.NUMBER`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Kept {
    pub(super) cluster: u64,
    /// `None` once another log has this number.
    pub(super) number: Option<u64>,
    pub(super) last: Position,
}

/// The fields of release 0.1.3: the end of the donor's log.
#[derive(Deserialize)]
struct Released {
    term: u64,
    index: u64,
    revision: i64,
    #[serde(default)]
    members: Vec<ReleasedMember>,
}

#[derive(Deserialize)]
struct ReleasedMember {
    id: u64,
    #[serde(default)]
    name: String,
}

impl Record {
    /// Reads the file of this release or of release 0.1.3. A member shows the same at its peer port.
    pub fn parse(text: &str) -> Option<Self> {
        let mut record: Self = serde_json::from_str(text).ok()?;
        if let Ok(Released { term, index, revision, members }) = serde_json::from_str(text) {
            // Without a lower half, it is not taken for a bootstrap ID.
            let id =
                u64::from(crc32c::crc32c(format!("{term} {index} {revision}").as_bytes())) << 32;
            let first = Position { term: term.checked_add(1)?, index: index.checked_add(1)? };
            let (origin, history) = Default::default();
            record.cluster = Some(Successor { id, first, origin, history });
            let started = members.iter().filter(|member| !member.name.is_empty());
            record.etcd_members = started.map(|member| member.id).collect();
            let mut earlier = History::default();
            earlier.add_cluster(id);
            (record.handed_back, record.is_released) = (Some((Position::default(), earlier)), true);
        }
        Some(record)
    }

    /// Adds what the member knows of the history before etcd's log, which ends with `last`.
    pub fn add_earlier_history(&self, last: Position, history: &mut History) {
        // A lower position is that of a restore into the same folder.
        if let Some((_, earlier)) = self.handed_back.as_ref().filter(|(end, _)| *end <= last) {
            history.inherit(earlier);
        }
    }

    /// Whether release 0.1.3 may have handed the member back. It has stored no marks of the earlier log.
    pub fn lacks_earlier_marks(&self) -> bool {
        self.handed_back.as_ref().is_some_and(|(last, _)| *last == Position::default())
    }

    /// Notes that the log of this cluster, which ends with `last`, is moved to the folder with this number.
    pub(super) fn note_kept(&mut self, cluster: u64, number: u64, last: Position) {
        for kept in self.kept.iter_mut().filter(|kept| kept.number == Some(number)) {
            kept.number = None;
        }
        self.kept.retain(|kept| kept.cluster != cluster);
        self.kept.push(Kept { cluster, number: Some(number), last });
    }
}

impl DataDir {
    /// The record of this member. It is empty unless the member has taken part in a migration.
    pub fn record(&self) -> io::Result<Record> {
        let record = checked::read_with(&self.at(RECORD), Record::parse).map_err(|error| {
            io::Error::other(format!(
                "{error}, and a migration or a rollback needs it: see `driftless member replace`"
            ))
        })?;
        Ok(record.unwrap_or_default())
    }

    pub(super) fn set_record(&self, record: &Record) -> io::Result<()> {
        checked::write(&self.at(RECORD), record)?;
        // A hand-back by root may be killed long before it gives its files to the member's user.
        let owner = self.at(MEMBER).metadata()?;
        let _ = lchown(self.at(RECORD), Some(owner.uid()), Some(owner.gid()));
        sync(&self.at(MEMBER))
    }

    /// The `--quota-backend-bytes` with which the member has last run; negative for no limit.
    pub fn quota(&self) -> Option<i64> {
        fs::read_to_string(self.at(QUOTA)).ok()?.trim().parse().ok()
    }

    /// Stores that option for a hand-back, if it has changed.
    pub fn set_quota(&self, bytes: i64) -> io::Result<()> {
        if self.has_released_layout || self.quota() == Some(bytes) {
            return Ok(());
        }
        write_durably(&self.at(QUOTA), format!("{bytes}\n").as_bytes())
    }

    /// To be called for a member without data, whose cluster may be another one.
    pub fn forget_origin(&self) -> io::Result<()> {
        if self.at(RECORD).exists() {
            remove(&self.at(RECORD))?;
            sync(&self.at(MEMBER))?;
        }
        Ok(())
    }
}
