//! Turns the data directory of a stopped member into that of an etcd member.
//!
//! The state of Raft is translated one to one: term, vote, and the term and index of each entry. For
//! Raft, the cluster is then only partitioned into members of etcd and members of Driftless, and the
//! side with a majority has every committed entry. So the order and the pace do not matter.
//!
//! etcd's database gets the state at the last entry that this member knows to be committed. Each later
//! entry becomes a request with the same effect (`translate.rs`), which etcd's leader commits or
//! replaces. The effect depends only on the log up to the entry, so all members translate it alike.
//!
//! A member that does not know yet whether its takeover is committed returns to etcd's own files instead
//! (`reopen.rs`).

mod quota;
mod reopen;
mod translate;
mod version;

pub use version::ClusterVersion;

use crate::snapshot_stream::{SnapshotPlan, StreamError};
use driftless::raft::Position;
use driftless::{MemberKind, OpenError};
use driftless_etcd_files::schema::Member;
use driftless_etcd_files::snapshot::CHECKSUM_BYTES;
use driftless_etcd_files::wal::writer::{FIRST_FILE, Snapshot, Writer};
use driftless_etcd_files::wal::{HardState, LogEntry, Metadata};
use driftless_kv::History;
use driftless_server_data::data_dir::{DataDirError, HandBack, Refusal, ResumeError, Resumed};
use driftless_server_data::stopped::{StoppedError, StoppedMember};
use driftless_takeover as takeover;
use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// How etcd will be started.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct HandBackOptions {
    /// etcd's `--wal-dir`; by default, that of the member.
    pub wal_directory: Option<PathBuf>,
    /// By default, the version before the takeover. For a member that was added later, 3.5.
    pub cluster_version: Option<ClusterVersion>,
    /// etcd's `--max-learners`; by default, the number of members that were added as learners, or 1.
    pub learners_max: Option<usize>,
    /// etcd's `--quota-backend-bytes`; by default, that of the member.
    pub quota_bytes: Option<i64>,
}

/// The result of [`hand_back`].
#[derive(Debug)]
pub struct HandedBack {
    /// `None` if an earlier call has written etcd's files.
    pub written: Option<Written>,
    /// The folders with the files of Driftless.
    pub kept: Vec<PathBuf>,
}

/// The content of etcd's files.
#[derive(Debug)]
pub struct Written {
    /// The IDs of the member and the cluster.
    pub owner: Metadata,
    /// The revision of the database.
    pub revision: i64,
    /// The last entry that the database contains.
    pub committed: Position,
    /// The last entry of the log.
    pub last: Position,
}

const RETRY: &str = "Start the member with Driftless, wait until it is healthy, stop it, and repeat \
                     the command. If etcd already runs on a majority, replace this member instead: \
                     `etcdctl member remove`, `etcdctl member add`, and an empty data directory. If neither \
                     program can have a majority, see \"Rollback\" in docs/operators/migration.md";

/// Why a hand-back failed. Driftless still starts after each error except `Interrupted`.
#[derive(Debug, thiserror::Error)]
pub enum HandBackError {
    /// The member cannot be translated as it is, but can once it has run in its cluster.
    #[error("{0}. {RETRY}")]
    Unsettled(String),
    /// The log or the store is damaged.
    #[error(
        "{0}. If this is the only member, restore a backup. Otherwise, the others can repair it. {RETRY}"
    )]
    Damaged(String),
    /// etcd has nothing like this member or cluster. The text has the remedy.
    #[error("{0}")]
    Unsupported(&'static str),
    /// The files of Driftless cannot be opened.
    #[error("{0}")]
    Open(OpenError),
    /// etcd's files cannot be written.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// etcd's files are written, but not in their place.
    #[error("the hand-back is incomplete: {0}. Remove the cause, and repeat the command")]
    Interrupted(io::Error),
}

impl From<ResumeError> for HandBackError {
    fn from(error: ResumeError) -> Self {
        match error {
            ResumeError::Unusable(DataDirError::Open(error)) => Self::Open(error),
            ResumeError::Unusable(_) => Self::Unsupported(
                "Driftless does not start in this directory: `driftless serve` names the remedy",
            ),
            ResumeError::Io(error) => Self::Io(error),
            ResumeError::Interrupted(error) => Self::Interrupted(error),
        }
    }
}

impl From<StoppedError> for HandBackError {
    fn from(error: StoppedError) -> Self {
        match error {
            StoppedError::Open(error) => Self::Open(error),
            StoppedError::Damaged(why) => Self::Damaged(why),
        }
    }
}

/// Replaces the files in the data directory `root` by those of etcd, or completes an interrupted call.
pub fn hand_back(root: &Path, options: &HandBackOptions) -> Result<HandedBack, HandBackError> {
    let change =
        HandBack::new(root, options.wal_directory.as_deref()).map_err(|error| match error {
            Refusal::Io(error) => error,
            refusal => io::Error::other(refusal),
        })?;
    let directory = match change.resume()? {
        Resumed::Node(directory) => directory,
        resumed => {
            if let Resumed::Takeover(directory, _lock) = resumed {
                reopen::reopen(&directory, &change)?;
            }
            return Ok(HandedBack { written: None, kept: change.kept() });
        }
    };
    if directory.has_released_layout() {
        return Err(HandBackError::Unsupported(
            "the files have the layout of an earlier release: upgrade all members, and then restart \
             this one (docs/operators/upgrades.md)",
        ));
    }
    let mut member = StoppedMember::open_and_verify(&directory.files())?;
    let stopped_at = Instant::now();
    check_log(&member)?;
    member.apply_committed()?;
    check_state(&member)?;
    check_learners(&member, options.learners_max)?;
    let (version, recorded) = (options.cluster_version, directory.record()?.cluster_version);
    let version =
        version.unwrap_or_else(|| ClusterVersion::of_takeover(recorded, &change.old_database()));
    change.begin()?;
    let fits = |file_bytes| quota::check(&directory, options.quota_bytes, file_bytes);
    let written = write(&mut member, &change, version, fits)?;
    let last = takeover::Position { term: written.last.term.0, index: written.last.index.0 };
    change.record(written.committed.index.0, last, member.identity().cluster.founding.0)?;
    // A leader may serve reads by a lease that this member has granted. etcd would vote at once.
    let promise = Duration::from_micros(member.identity().lease_promise_us);
    std::thread::sleep(promise.saturating_sub(stopped_at.elapsed()));
    change.commit()?;
    change.finish().map_err(HandBackError::Interrupted)?;
    Ok(HandedBack { written: Some(written), kept: change.kept() })
}

fn check_log(member: &StoppedMember) -> Result<(), HandBackError> {
    let (identity, membership) = (member.identity(), member.last_membership());
    let id = identity.node_id;
    if !membership.witnesses.is_empty() {
        return Err(HandBackError::Unsupported(
            "the cluster has a witness, and etcd has none: remove it with `driftless member remove` \
             while this member runs",
        ));
    }
    if !membership.contains(id) {
        return Err(unsettled("the member was removed, or has not received its cluster's log"));
    }
    // etcd would let it vote, although it has forgotten its votes and acknowledgements.
    let is_readmitted = membership.readmitted.get(&id) == Some(&identity.incarnation);
    if identity.replacement && (!is_readmitted || membership.returning.contains(&id)) {
        return Err(unsettled("the member has lost its disk, and is not re-admitted yet"));
    }
    Ok(())
}

fn check_state(member: &StoppedMember) -> Result<(), HandBackError> {
    if member.reader().standby_status().source.is_some() {
        return Err(HandBackError::Unsupported(
            "the cluster is a standby as far as this member knows: keep using its source, or \
             complete `driftless follow --switch` and restart this member",
        ));
    }
    if member.differs() {
        return Err(unsettled("the state of the member differs from that of the others"));
    }
    if member.applied() == Position::ZERO {
        return Err(unsettled("the member knows of no committed entry"));
    }
    // etcd uses a membership once it is applied, and Driftless once it is in the log.
    if member.membership().is_joint() || member.membership() != member.last_membership() {
        return Err(unsettled("a change of members is not known to be complete"));
    }
    Ok(())
}

/// A member that does not vote yet becomes a learner: as a voter, it would change the majority.
fn check_learners(member: &StoppedMember, limit: Option<usize>) -> Result<(), HandBackError> {
    let (members, declared) = (member.members().members, member.reader().declared_learners());
    let learners = || members.iter().filter(|(_, it)| it.kind == MemberKind::Learner);
    let allowed = learners().filter(|(id, _)| declared.contains(&id.0)).count().max(1);
    if learners().count() > limit.unwrap_or(allowed) {
        return Err(HandBackError::Unsupported(
            "etcd would not start with more learners than its --max-learners, and each member that \
             has not caught up counts as one. Start this member with Driftless, and let those members \
             catch up or remove them (`driftless member list`). If etcd has a higher --max-learners, \
             give this command the same option",
        ));
    }
    Ok(())
}

fn unsettled(why: &str) -> HandBackError {
    HandBackError::Unsettled(why.to_owned())
}

fn write(
    member: &mut StoppedMember,
    change: &HandBack,
    version: ClusterVersion,
    fits: impl Fn(u64) -> io::Result<()>,
) -> Result<Written, HandBackError> {
    let (committed, last, identity) = (member.applied(), member.last(), member.identity());
    let owner = Metadata { node_id: identity.node_id.0, cluster_id: identity.cluster_id };
    // It stays at the committed state while the later entries are applied.
    let history = member.reader().history();
    let snapshot = snapshot(member, &history)?;
    let mut log =
        Writer::new(BufWriter::new(change.create_wal_file(FIRST_FILE)?), owner, &snapshot)?;
    translate_entries(member, |entry| log.entry(&entry))?;
    let state = member.hard_state();
    let vote = state.voted_for.map_or(0, |id| id.0);
    log.finish(HardState { term: state.current_term.0, vote, commit: committed.index.0 })?;
    let file = snapshot.file_with_version(Some(version.text()));
    change.create_snap_file(&snapshot.file_name())?.write_all(&file)?;
    let revision = history.revision();
    write_database(history, &snapshot, version, change.create_snap_file("db")?, fits)?;
    Ok(Written { owner, revision, committed, last })
}

/// Applies the remaining entries, and passes each to `add` as an entry of etcd.
fn translate_entries(
    member: &mut StoppedMember,
    mut add: impl FnMut(LogEntry) -> io::Result<()>,
) -> Result<(), HandBackError> {
    let last = member.last();
    while member.applied() < last {
        for entry in member.read(last.index)? {
            let command = StoppedMember::command_in(&entry);
            let data = translate::request(member, command, |member| {
                member.apply(std::slice::from_ref(&entry))
            })?;
            add(log_entry(entry.position, data))?;
        }
    }
    Ok(())
}

fn log_entry(Position { term, index }: Position, data: Vec<u8>) -> LogEntry {
    LogEntry { kind: 0, term: term.0, index: index.0, data: data.into() }
}

/// The position and the members. A member that does not vote yet becomes a learner.
fn snapshot(member: &StoppedMember, history: &History) -> Result<Snapshot, HandBackError> {
    let text = |bytes: &bytes::Bytes| String::from_utf8_lossy(bytes).into_owned();
    let url = |part: &str| {
        if part.contains("://") { part.to_owned() } else { format!("http://{part}") }
    };
    let (known, mut members) = (member.members(), Vec::new());
    for (id, member) in known.members {
        let address = member.address.ok_or_else(|| unsettled("a peer URL is not known"))?;
        let published = history.members().iter().find(|published| published.id == id.0);
        members.push(Member {
            id: id.0,
            peer_urls: address.split(',').map(str::trim).map(url).collect(),
            is_learner: member.kind == MemberKind::Learner,
            name: published.map_or_default(|published| text(&published.name)),
            client_urls: published.iter().flat_map(|it| &it.client_urls).map(text).collect(),
        });
    }
    let (Position { term, index }, removed) = (member.applied(), known.removed.iter());
    Ok(Snapshot {
        term: term.0,
        index: index.0,
        members,
        removed: removed.map(|id| id.0).collect(),
    })
}

fn write_database(
    history: History,
    snapshot: &Snapshot,
    version: ClusterVersion,
    mut file: File,
    fits: impl Fn(u64) -> io::Result<()>,
) -> io::Result<()> {
    let failed = |error: StreamError| io::Error::other(error);
    let mut plan =
        SnapshotPlan::for_etcd_member(history, snapshot, version.entry()).map_err(failed)?;
    let mut stream = loop {
        match plan.step().map_err(failed)? {
            ControlFlow::Continue(next) => plan = next,
            ControlFlow::Break(stream) => break stream,
        }
    };
    fits(stream.file_bytes())?;
    while let Some(part) = stream.next_part().map_err(failed)? {
        file.write_all(&part)?;
    }
    // Only snapshot files end with a checksum.
    file.set_len(stream.file_bytes() - CHECKSUM_BYTES as u64)
}
