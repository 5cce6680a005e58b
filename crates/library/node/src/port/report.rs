//! A node's reports to operators, and its status.

use super::LinkId;
use super::client::RequestError;
use driftless_codec::frame::{FrameError, HelloRefusal};
use driftless_codec::{Version, Versions};
use driftless_raft::{GroupId, Index, Membership, NodeId, Position, Role, Term};
use std::fmt;

/// An event that operators should know of. Its text is a log message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Report {
    /// This member is connected to `peer` and can send to it.
    PeerReached {
        /// The peer.
        peer: NodeId,
    },
    /// The connection to `peer` was lost.
    PeerLost {
        /// The peer.
        peer: NodeId,
    },
    /// A connection from another member was refused.
    CallerRefused {
        /// The member that the caller claims to be.
        caller: NodeId,
        /// The reason.
        refusal: HelloRefusal,
    },
    /// `peer` refused this member.
    RefusedBy {
        /// The peer.
        peer: NodeId,
        /// The reason.
        refusal: HelloRefusal,
    },
    /// Another member answers at the address of `peer`.
    WrongPeer {
        /// The member that was expected.
        peer: NodeId,
        /// The member that answered.
        answered: NodeId,
        /// The cluster of the member that answered.
        cluster_id: u64,
    },
    /// `peer` belongs to a cluster with the same name that was bootstrapped separately. The members
    /// of the two clusters refuse each other.
    FoundedSeparately {
        /// The peer.
        peer: NodeId,
    },
    /// `peer` has another data directory than before.
    PeerLostItsDisk {
        /// The peer.
        peer: NodeId,
        /// The incarnation of the new directory, for
        /// [`Change::Readmit`](driftless_raft::Change::Readmit).
        incarnation: u64,
    },
    /// `peer` has an older copy of its data directory.
    PeerHasAnOlderDisk {
        /// The peer.
        peer: NodeId,
    },
    /// The program of `peer` does not support the version that the members have agreed on.
    PeerIsOlder {
        /// The peer.
        peer: NodeId,
        /// The version that it supports.
        supported: Version,
        /// The version that the members have agreed on.
        agreed: Version,
    },
    /// The release of `peer` is too old to run beside this one. Both members keep running, without a link.
    PeerIsUnsupported {
        /// The peer.
        peer: NodeId,
    },
    /// All members support these versions, and use them from now on.
    Agreed(Versions),
    /// This leader re-admits a member that returned with another disk.
    Readmitting {
        /// The member.
        peer: NodeId,
    },
    /// The disk has stopped responding, or responds again.
    Disk {
        /// Whether it has stopped responding.
        is_stalled: bool,
    },
    /// The disk is nearly full, or has space again.
    DiskSpace {
        /// Whether it is nearly full.
        is_low: bool,
    },
    /// The disk of this leader is nearly full, so it transfers leadership to a member with space.
    HandsOverForSpace {
        /// The next leader.
        to: NodeId,
    },
    /// This member has applied a change of the membership.
    Members(Membership),
    /// A link is closed, because it delivered invalid data or an unexpected frame.
    BadFrame {
        /// The link.
        link: LinkId,
        /// The sender, if it is known.
        peer: Option<NodeId>,
        /// The error.
        error: FrameFault,
    },
    /// A snapshot was saved.
    SnapshotSaved {
        /// The last entry that it covers.
        last: Position,
    },
    /// A snapshot was loaded into the state machine: this member's own snapshot at its start, or a
    /// snapshot from a leader, which replaced the previous state.
    SnapshotInstalled {
        /// The last entry that it covers.
        last: Position,
    },
    /// An entry is damaged on this disk. A snapshot that covers it replaces it.
    EntryDamaged(Position),
    /// Entries are damaged on this disk, and are requested from the other members. A member that
    /// finds the damage at its start takes no part in the cluster until all of it is repaired.
    Mending {
        /// The first damaged entry.
        first: Position,
        /// The number of damaged entries.
        count: usize,
    },
    /// All damage on this disk is repaired.
    Mended,
    /// The newest snapshot cannot be read. Another snapshot will replace it.
    SnapshotLost(String),
    /// A snapshot could not be saved or received. This is retried.
    SnapshotFailed(String),
    /// The initial state is larger than a command may be, so it is not in the log.
    InitialStateNotLogged {
        /// The size of the initial state.
        bytes: usize,
        /// The size of the largest command.
        bytes_max: usize,
    },
    /// This member has sent a snapshot, and the receiver has stored it durably.
    SnapshotSent {
        /// The receiver.
        to: NodeId,
        /// The leader that delegated the transfer to this member, if one did.
        for_leader: Option<NodeId>,
    },
    /// Sending a snapshot failed. The leader decides when it is retried, and by which member.
    SnapshotNotSent {
        /// The receiver.
        to: NodeId,
        /// The leader that delegated the transfer to this member, if one did.
        for_leader: Option<NodeId>,
        /// The cause.
        why: String,
    },
    /// A majority of the members that this member knows belongs to one other cluster.
    MajorityInOtherCluster,
    /// A process has asked to be added as a member, and this member does not allow that.
    JoinRefused {
        /// The ID that the process has chosen.
        peer: NodeId,
        /// Its peer address.
        address: String,
    },
    /// The state of a member differs from that of the majority.
    StateDiffers {
        /// The member, which may be the reporting member.
        member: NodeId,
        /// The entry at which the states were compared.
        at: Index,
    },
    /// A member whose state differed has the state of the majority again.
    StateAgrees {
        /// The member, which may be the reporting member.
        member: NodeId,
    },
    /// The states of voters differ, and no majority of them agrees.
    StatesUndecided {
        /// The entry at which the states were compared.
        at: Index,
    },
    /// No majority agrees on a state, although every connected voter has answered. This member refuses requests.
    ChoiceNeeded,
    /// The state of this member is in doubt, and has come from a snapshot.
    DiffersAfterRestore,
    /// This member has computed another outcome or state than a majority had. It refuses requests.
    ReplayMismatch {
        /// The entry at which they were compared.
        at: Index,
    },
    /// The members have equal states, but no majority had the same replies. The callers of these commands get errors.
    OutcomesDiscarded {
        /// The entry after these commands.
        at: Index,
    },
    /// The state of this member was written to a file, because it differs, or because a snapshot replaces it during a dispute.
    StateSetAside {
        /// The file's name in the directory of the log. The file contains a snapshot of the state
        /// machine.
        file: String,
    },
    /// That file could not be written. The state is replaced all the same.
    StateNotSetAside(String),
    /// A majority has applied other entries than this member, which therefore refuses requests.
    OtherHistory,
    /// The state of this member could not be read for a comparison.
    DigestFailed(String),
    /// The state machine of this leader does not finish a batch, so the leader transfers leadership
    /// to a voter that has applied the batch.
    HandsOverForApply {
        /// The next leader.
        to: NodeId,
        /// How long the batch has taken so far, in microseconds.
        busy_us: u64,
    },
    /// A second process has connected as `peer`, and was refused because the first one still answers.
    CopyRefused {
        /// The peer.
        peer: NodeId,
    },
    /// This member has no data yet. It does not bootstrap a cluster, because `peer` already has one.
    ClusterExists {
        /// The peer, which is in the list of the initial members.
        peer: NodeId,
    },
    /// A member applies the log, but takes no part in the comparisons of the other members.
    NotCompared {
        /// The member, which may be the reporting member.
        member: NodeId,
    },
}

/// Why a received frame was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameFault {
    /// The frame cannot be decoded.
    Malformed(FrameError),
    /// The frame is not allowed at this point of the connection.
    OutOfTurn,
    /// The frame is for a cluster to which this node does not belong.
    WrongGroup(GroupId),
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PeerReached { peer } => write!(f, "connected to member {peer}"),
            Self::PeerLost { peer } => write!(f, "lost the connection to member {peer}"),
            Self::CallerRefused { caller, refusal } => {
                write!(f, "refused a connection from member {caller}: ")?;
                f.write_str(match refusal {
                    HelloRefusal::Cluster => {
                        "it belongs to another cluster (check its peer addresses and cluster token)"
                    }
                    HelloRefusal::NotMe => {
                        "it expects another member at this address (check the peer addresses)"
                    }
                    HelloRefusal::NotAMember => "it is not a member of this cluster",
                    HelloRefusal::Incarnation => {
                        "its data directory is a new one (the old one was lost or replaced)"
                    }
                    HelloRefusal::Removed => "it was removed from the cluster",
                    HelloRefusal::OlderDisk => {
                        "its data directory is an older copy of the one that it used last"
                    }
                    HelloRefusal::Crowded => {
                        "too many callers that are not members have connected already"
                    }
                })
            }
            Self::RefusedBy { peer, refusal } => {
                write!(f, "member {peer} refuses this member: ")?;
                f.write_str(match refusal {
                    HelloRefusal::Cluster => {
                        "it belongs to another cluster (check the peer addresses and cluster token)"
                    }
                    HelloRefusal::NotMe => "another member answers at its address",
                    HelloRefusal::NotAMember => "this member does not belong to its cluster",
                    HelloRefusal::Incarnation => "it knows this member with another data directory",
                    HelloRefusal::Removed => "this member was removed from the cluster",
                    HelloRefusal::OlderDisk => {
                        "it knows a later state of this member's data directory"
                    }
                    HelloRefusal::Crowded => {
                        "it first checks that no other process has this ID, or too many callers that \
                         are not members have connected to it; this member calls again"
                    }
                })
            }
            Self::WrongPeer { peer, answered, cluster_id } => write!(
                f,
                "member {answered} of cluster {cluster_id:x} answers at the address of member \
                 {peer}: check the peer addresses"
            ),
            Self::FoundedSeparately { peer } => write!(
                f,
                "member {peer} belongs to another cluster with the same name, which was bootstrapped \
                 separately, or restored: the two clusters do not mix, and both keep their data"
            ),
            Self::CopyRefused { peer } => write!(
                f,
                "refused a second process of member {peer}, because the first one still answers. Stop \
                 that copy, or it may take over when member {peer} restarts. To test a backup, \
                 restore it as a cluster with another name or token, and other addresses"
            ),
            Self::ClusterExists { peer } => write!(
                f,
                "this member has no data, and does not bootstrap a second cluster, because member \
                 {peer} of its list already has one. To join that cluster, stop this member, and \
                 start it with a new data directory as a joining member. If the list is wrong, \
                 start it with a new data directory and the corrected list"
            ),
            Self::NotCompared { member } => write!(
                f,
                "member {member} applies the log, but takes no part in the comparisons, so its state \
                 may differ. Unless its server log names another cause, save a copy of its state. \
                 Replace the member only if a majority of the data members takes part. Otherwise \
                 no majority agrees, and you must choose the right state"
            ),
            Self::MajorityInOtherCluster => f.write_str(
                "a majority of the members belongs to another cluster than this one, so this member \
                 cannot serve with its data",
            ),
            Self::PeerLostItsDisk { peer, .. } => write!(
                f,
                "member {peer} has another data directory than before, so the connection to it is \
                 closed: if the old directory is lost for good, restart member {peer} with an \
                 empty one, as a replacement for a lost disk, or remove it and add another member"
            ),
            Self::PeerHasAnOlderDisk { peer } => write!(
                f,
                "member {peer} has an older copy of its data directory, so the connection to it is \
                 closed. Keep that directory: if other members were restored too, it may be the \
                 newest copy. Otherwise, re-admit member {peer} as a replacement for a lost disk, \
                 or remove it and add another member"
            ),
            Self::PeerIsOlder { peer, supported, agreed } => write!(
                f,
                "member {peer} supports version {supported}, but the members have agreed on \
                 version {agreed}: upgrade member {peer}"
            ),
            Self::PeerIsUnsupported { peer } => write!(
                f,
                "member {peer} runs a release that cannot run beside this one: upgrade all members \
                 to 0.2.0 first, or stop all of them and start them with this release"
            ),
            Self::Agreed(versions) => write!(
                f,
                "all members support version {versions}, and use it from now on; members that do \
                 not support it are refused"
            ),
            Self::Readmitting { peer } => write!(
                f,
                "member {peer} lost its disk and is re-admitted: it is a learner until it has \
                 caught up, and then has its previous role again"
            ),
            Self::DiskSpace { is_low: true } => f.write_str(
                "the disk is nearly full: only commands that free space are accepted (free space \
                 on the disk, or delete data; for keys, also compact their history)",
            ),
            Self::DiskSpace { is_low: false } => f.write_str("the disk has space again"),
            Self::HandsOverForSpace { to } => write!(
                f,
                "the disk is nearly full: transferring leadership to member {to}, which has space"
            ),
            Self::HandsOverForApply { to, busy_us } => write!(
                f,
                "the state machine has not finished a batch for {} ms: transferring leadership to \
                 member {to}, which has applied it; check for long reads, and the CPU and the disk",
                busy_us / 1000
            ),
            Self::Disk { is_stalled: true } => f.write_str(
                "the disk does not respond: this member avoids leading until it does; check the disk",
            ),
            Self::Disk { is_stalled: false } => f.write_str("the disk responds again"),
            Self::Members(membership) => {
                let is_witness = |id: &NodeId| membership.is_witness(*id);
                let voters = &membership.voters;
                list(f, "voters: ", voters.iter().filter(|id| !is_witness(id)))?;
                list(f, "; witnesses: ", voters.iter().filter(|id| is_witness(id)))?;
                list(f, "; outgoing voters: ", membership.outgoing.iter())?;
                list(f, "; learners: ", membership.learners.iter())
            }
            Self::BadFrame { link: _, peer, error } => {
                match peer {
                    Some(peer) => write!(f, "closing a connection with member {peer}: ")?,
                    None => f.write_str("closing a connection with an unknown peer: ")?,
                }
                match error {
                    FrameFault::Malformed(error) => error.fmt(f),
                    FrameFault::OutOfTurn => f.write_str("received an unexpected frame"),
                    FrameFault::WrongGroup(group) => {
                        write!(
                            f,
                            "received a frame for group {group}, which this node does not host"
                        )
                    }
                }
            }
            Self::SnapshotSaved { last } => write!(f, "saved a snapshot up to entry {last}"),
            Self::SnapshotInstalled { last } => write!(f, "loaded the snapshot up to entry {last}"),
            Self::EntryDamaged(position) => write!(
                f,
                "entry {position} is damaged on this disk; it is removed, because a snapshot \
                 covers it: check the disk"
            ),
            Self::Mending { first, count } => write!(
                f,
                "entries are damaged on this disk ({count} in total, the first is {first}): \
                 requesting them from the other members; check the disk"
            ),
            Self::Mended => f.write_str("all damaged entries on this disk are repaired"),
            Self::SnapshotLost(why) => write!(
                f,
                "the newest snapshot cannot be read ({why}): another one will replace it; check \
                 the disk"
            ),
            Self::SnapshotFailed(why) => write!(f, "saving or receiving a snapshot failed: {why}"),
            Self::InitialStateNotLogged { bytes, bytes_max } => write!(
                f,
                "the initial state has {bytes} bytes, and a command at most {bytes_max}, so it is not \
                 in the log: `Default` must be the same on all members, and until each has a snapshot"
            ),
            Self::SnapshotSent { to, for_leader: None } => {
                write!(f, "sent a snapshot to member {to}")
            }
            Self::SnapshotSent { to, for_leader: Some(leader) } => {
                write!(f, "sent a snapshot to member {to}, on behalf of leader {leader}")
            }
            Self::SnapshotNotSent { to, why, .. } => {
                write!(f, "sending a snapshot to member {to} failed: {why}")
            }
            Self::JoinRefused { peer, address } => f.write_str(&join_refusal(*peer, address)),
            Self::StateDiffers { member, at } => write!(
                f,
                "the state of member {member} differs from that of the majority at entry {at}: it \
                 refuses requests until it has recovered from the others; unless you have chosen \
                 another state, check its memory, its disk, and that the state machine is deterministic"
            ),
            Self::StateAgrees { member } => {
                write!(f, "member {member} has the state of the majority again")
            }
            Self::StatesUndecided { at } => write!(
                f,
                "the states of the members differ at entry {at}, and no majority agrees so far: none \
                 is replaced; check that the state machine is deterministic \
                 (docs/operators/recovery.md)"
            ),
            Self::StateSetAside { file } => write!(
                f,
                "the state of this member is kept in the file {file} beside the log, before that \
                 of another member replaces it"
            ),
            Self::StateNotSetAside(why) => write!(
                f,
                "the state of this member cannot be kept in a file ({why}); that of another member \
                 replaces it all the same"
            ),
            Self::OtherHistory => f.write_str(
                "a majority has applied other entries than this member, so it refuses requests: \
                 save a copy of its state, and replace the member",
            ),
            Self::ChoiceNeeded => write!(
                f,
                "this member refuses commands and reads, because {}",
                RequestError::Undecided
            ),
            Self::DiffersAfterRestore => f.write_str(
                "this member has loaded a snapshot, and now differs from others: check that \
                 `App::after_restore` rebuilds every field that is not serialized, and that `apply` \
                 has not changed without a new `VERSION`",
            ),
            Self::ReplayMismatch { at } => write!(
                f,
                "this member refuses commands and reads: up to entry {at}, {}",
                RequestError::ReplayMismatch
            ),
            Self::OutcomesDiscarded { at } => write!(
                f,
                "the members have given different replies or events before entry {at}, so the callers \
                 of that time get errors: check that `apply` uses no clock, no random numbers of its \
                 own, and not the order of a HashMap"
            ),
            Self::DigestFailed(why) => write!(f, "the state cannot be compared: {why}"),
        }
    }
}

/// Writes `what` and the IDs, separated by commas. Writes nothing if there are no IDs.
fn list<'a>(
    f: &mut fmt::Formatter<'_>,
    what: &str,
    ids: impl Iterator<Item = &'a NodeId>,
) -> fmt::Result {
    let mut before = what;
    for id in ids {
        write!(f, "{before}{id}")?;
        before = ", ";
    }
    Ok(())
}

/// The status of a node, and of its cluster as far as the node knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// This member.
    pub node_id: NodeId,
    /// This member's role.
    pub role: Role,
    /// The current term.
    pub term: Term,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The first entry in the log; the index after `last` if the log is empty.
    pub first_index: Index,
    /// The last entry of the log.
    pub last: Position,
    /// The last entry that this member knows to be committed.
    pub commit_index: Index,
    /// The last entry that is durable on this member.
    pub durable_index: Index,
    /// The last entry that this member's state machine has applied.
    pub applied_index: Index,
    /// The last entry that the newest snapshot covers.
    pub snapshot: Option<Position>,
    /// Whether the disk is nearly full.
    pub low_space: bool,
    /// Whether this member is a witness, which votes but stores no data.
    pub is_witness: bool,
    /// Whether this member has replaced a lost disk, and its log does not make it a voter yet. Until it has applied its
    /// re-admission, the list of members still shows its former role.
    pub has_lost_vote: bool,
}

/// The versions of the cluster and of one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct VersionStatus {
    /// The versions that the members have agreed on, as of the last entry that this member has
    /// applied.
    pub agreed: Versions,
    /// The newest versions that this member supports.
    pub supported: Versions,
}

/// The agreed and the supported version of the protocol, and then those of the state machine.
impl From<VersionStatus> for [u32; 4] {
    fn from(VersionStatus { agreed, supported }: VersionStatus) -> Self {
        [agreed.protocol.0.into(), supported.protocol.0.into(), agreed.machine, supported.machine]
    }
}

/// Explains how the process at `address` can become the member `id`.
pub fn join_refusal(id: NodeId, address: &str) -> String {
    let address = address.escape_debug();
    format!(
        "the process at {address} is not allowed to join: if it belongs to this cluster, run `driftless \
         app add {} {address}` on a member, or call `Builder::allow_joins` in the members' program",
        id.0
    )
}
