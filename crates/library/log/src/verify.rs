//! Checks a data directory offline.

use crate::api::Recovered;
use crate::disk::Disk;
use crate::error::OpenError;
use crate::group::COPY;
use crate::identity;
use crate::open::{find_identity, load};
use crate::segment::segment_name;
use crate::snapshot::{DIRECTORY, FileKind, FileName, HAS_CHECKPOINTS, SnapshotReader};
use driftless_raft::{GroupId, NodeId, Position};
use std::fmt;

/// The result of [`verify`].
#[derive(Debug, Default)]
pub struct VerifyReport {
    /// Cluster and member that the directory belongs to.
    pub owner: Option<(u64, NodeId)>,
    /// Number of segments that belong to the log.
    pub segments: usize,
    /// Number of records in them.
    pub records: u64,
    /// The number of entries in the records, including truncated and compacted entries.
    pub entries: u64,
    /// The end of the log.
    pub end: Option<LogEnd>,
    /// The recovered state of each group.
    pub groups: Vec<Recovered>,
    /// All complete snapshots, each with the damage that was found.
    pub snapshots: Vec<(GroupId, Position, Option<String>)>,
    /// All damage that was found. If the log itself is damaged, it cannot be opened.
    pub problems: Vec<String>,
}

/// The end of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEnd {
    /// The segment file.
    pub file: String,
    /// The offset of the next record.
    pub offset: u64,
    /// Whether there is an incomplete write, which is discarded when the log is opened.
    pub is_torn: bool,
}

impl VerifyReport {
    /// Whether no damage was found.
    pub fn is_whole(&self) -> bool {
        self.problems.is_empty()
    }
}

/// Reads the directory on `disk` without changing it. The member must not be running.
pub fn verify<D: Disk>(disk: &D) -> VerifyReport {
    let mut report = VerifyReport::default();
    if let Err(error) = read_log(disk, &mut report) {
        report.problems.push(error.to_string());
    }
    let damaged = report.groups.iter().flat_map(|group| {
        let entry = |position| {
            format!("group {}: the payload of entry {position} is damaged", group.group.0)
        };
        group.damaged.iter().map(entry)
    });
    report.problems.extend(damaged.collect::<Vec<_>>());
    if let Err(error) = read_snapshots(disk, &mut report) {
        report.problems.push(error.to_string());
    }
    report
}

fn read_log<D: Disk>(disk: &D, report: &mut VerifyReport) -> Result<(), OpenError> {
    let identity = find_identity(disk)?;
    report.owner = Some((identity.cluster_id, identity.node_id));
    if let Err(error) = identity::read_peers(disk) {
        report.problems.push(error.to_string());
    }
    let loaded = load(disk, identity.incarnation, true)?;
    report.segments = loaded.end.segment_at + 1;
    report.records = loaded.records;
    report.entries = loaded.entries;
    report.end = Some(LogEnd {
        file: segment_name(loaded.segments[loaded.end.segment_at].id),
        offset: loaded.end.offset,
        is_torn: loaded.end.torn,
    });
    for (id, group) in loaded.groups.iter().filter(|(id, _)| **id != COPY) {
        match group.recovered(*id) {
            Some(group) => report.groups.push(group),
            None => report.problems.push(format!(
                "group {}: there is a gap between its snapshot and its entries",
                id.0
            )),
        }
    }
    Ok(())
}

fn read_snapshots<D: Disk>(disk: &D, report: &mut VerifyReport) -> std::io::Result<()> {
    for listed in disk.list(DIRECTORY)? {
        let Some(name) = FileName::parse(&listed).filter(|name| name.kind == FileKind::Whole)
        else {
            continue;
        };
        let verdict = SnapshotReader::open(disk, name).and_then(|mut reader| reader.verify());
        let wrong = verdict.err().map(|error| error.to_string());
        report.problems.extend(wrong.clone());
        report.snapshots.push((name.group, name.last, wrong));
    }
    if disk.list("")?.iter().any(|name| name == HAS_CHECKPOINTS) {
        return Ok(());
    }
    for group in &report.groups {
        let Some(meta) = &group.snapshot else { continue };
        // A witness records the position of snapshots, but has no snapshot files.
        let owner = report.owner.map(|(_, owner)| owner);
        if owner.is_some_and(|owner| group.membership.is_witness(owner)) {
            continue;
        }
        let is_there =
            report.snapshots.iter().any(|(of, last, _)| *of == group.group && *last == meta.last);
        if !is_there {
            let (group, last) = (group.group.0, meta.last);
            report.problems.push(format!("group {group}: the snapshot at {last} is missing"));
        }
    }
    Ok(())
}

impl fmt::Display for VerifyReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((cluster_id, node_id)) = self.owner {
            writeln!(f, "member {node_id} of cluster {cluster_id:x}")?;
        }
        let Self { segments, records, entries, .. } = self;
        writeln!(f, "{segments} segments, {records} records, {entries} entries")?;
        if let Some(LogEnd { file, offset, is_torn }) = &self.end {
            let torn = if *is_torn {
                ", after which there is an incomplete write (harmless: it was never acknowledged)"
            } else {
                ""
            };
            writeln!(f, "the log ends in {file} at byte {offset}{torn}")?;
        }
        for group in &self.groups {
            let hard_state = &group.hard_state;
            write!(
                f,
                "group {}: last election in term {}, entries {} to {}, committed {}",
                group.group.0,
                hard_state.current_term,
                group.trail.first_index(),
                group.trail.last().index,
                hard_state.commit_index,
            )?;
            match &group.snapshot {
                Some(meta) => writeln!(f, ", after a snapshot at {}", meta.last)?,
                None => writeln!(f)?,
            }
            let last = group.trail.last();
            writeln!(f, "  its last entry has term {} and index {}", last.term, last.index)?;
        }
        for (group, last, wrong) in &self.snapshots {
            let verdict = if wrong.is_some() { "damaged" } else { "intact" };
            writeln!(f, "snapshot of group {} at {last}: {verdict}", group.0)?;
        }
        for problem in &self.problems {
            writeln!(f, "PROBLEM: {problem}")?;
        }
        if self.is_whole() { f.write_str("no damage found") } else { Ok(()) }
    }
}
