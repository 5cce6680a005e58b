//! The protocol of the admin socket. A connection carries one request.
//!
//! 1. The member sends the line [`GREETING`], or [`DENIED`]. The client waits for it, so a member that
//!    was suspended does not execute a request that its client has given up.
//! 2. The client sends a [`Request`] as a line. If it closes the connection, the member stops waiting.
//! 3. The member sends a [`Head`] as a line, and then a text or the exported state in chunks. Each
//!    chunk begins with its length as four little-endian bytes. An empty chunk ends the reply.
//! 4. A backup can fail after its first chunks, so a second reply follows it.

use driftless_node::codec::{Version, Versions};
use driftless_node::raft::Position;
use std::fmt;

pub(super) const GREETING: &str = "driftless admin 1";
pub(super) const DENIED: &str = "denied";
/// The length of the longest line, with its line break.
pub(super) const LINE_BYTES_MAX: u64 = 64 << 10;

/// A request of an operator. A member is named by its ID as the operator typed it: in hexadecimal, or in
/// decimal for a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request<'a> {
    /// The status and the members, as text.
    Status,
    /// The metrics, in Prometheus' text format.
    Metrics,
    /// Adds a learner with this ID and this peer address. A member that joins then promotes itself.
    Add(u64, &'a str),
    /// Removes a member.
    Remove(&'a str),
    /// Transfers the leadership to a member.
    MoveLeader(&'a str),
    /// Re-admits a member that has replaced its disk, and restores its role.
    Readmit(&'a str),
    /// Makes the state of this member that of its group. A host does so for each group that needs it.
    ChooseState,
    /// Runs the pending migrations on a copy of the state. The reply is negative if one fails.
    TryUpgrade,
    /// Agrees on the version of the members' program, although the upgrade is held.
    CompleteUpgrade,
    /// The state of the state machine, or a backup of all groups.
    Export,
    /// The verdict and the status, which are negative unless all members are healthy.
    Check,
    /// The verdict and the status, which are negative unless this process may stop.
    MayStop,
    /// A host gives up its leaderships.
    HandOver,
    /// Moves all groups away from a host.
    Drain(&'a str),
    /// Lets a drained host get members again.
    Undrain(&'a str),
    /// Moves a group to these hosts, which are separated by commas.
    MoveGroup(u64, &'a str),
    /// Shows the recovery of the groups without a majority.
    PlanRecovery,
    /// Recovers these groups, if their plan still has this code.
    Recover(u32),
    /// A backup without these groups, which are separated by commas.
    ExportWithout(&'a str),
    /// The progress of the long operations of a host.
    Progress,
    /// The list of all groups.
    Groups,
    /// Deletes a group, if the code is right. Otherwise, the refusal has the code.
    DeleteGroup(u64, Option<u32>),
    /// Shows the moves that would rebalance the hosts.
    PlanRebalance,
    /// Makes these moves.
    Rebalance,
    /// Gives each group at least this number of voters.
    GrowGroups(usize),
    /// The request in this text applies to one group of a host.
    InGroup(u64, &'a str),
}

impl<'a> Request<'a> {
    pub(crate) fn parse(line: &'a str) -> Option<Self> {
        Some(match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["status"] => Self::Status,
            ["metrics"] => Self::Metrics,
            ["add", id, address] => Self::Add(id.parse().ok()?, address),
            ["remove", member] => Self::Remove(member),
            ["move-leader", member] => Self::MoveLeader(member),
            ["readmit", member] => Self::Readmit(member),
            ["choose-state"] => Self::ChooseState,
            ["try-upgrade"] => Self::TryUpgrade,
            ["complete-upgrade"] => Self::CompleteUpgrade,
            ["export"] => Self::Export,
            ["check"] => Self::Check,
            ["may-stop"] => Self::MayStop,
            ["hand-over"] => Self::HandOver,
            ["drain", host] => Self::Drain(host),
            ["undrain", host] => Self::Undrain(host),
            ["move-group", group, hosts] => Self::MoveGroup(group.parse().ok()?, hosts),
            ["plan-recovery"] => Self::PlanRecovery,
            ["recover", code] => Self::Recover(code.parse().ok()?),
            ["export-without", groups] => Self::ExportWithout(groups),
            ["progress"] => Self::Progress,
            ["groups"] => Self::Groups,
            ["delete-group", group] => Self::DeleteGroup(group.parse().ok()?, None),
            ["delete-group", group, code] => {
                Self::DeleteGroup(group.parse().ok()?, Some(code.parse().ok()?))
            }
            ["plan-rebalance"] => Self::PlanRebalance,
            ["rebalance"] => Self::Rebalance,
            ["grow-groups", voters] => Self::GrowGroups(voters.parse().ok()?),
            ["group", group, request] => Self::InGroup(group.parse().ok()?, request),
            _ => return None,
        })
    }
}

impl fmt::Display for Request<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Status => f.write_str("status"),
            Self::Metrics => f.write_str("metrics"),
            Self::Add(id, address) => write!(f, "add {id} {address}"),
            Self::Remove(member) => write!(f, "remove {member}"),
            Self::MoveLeader(member) => write!(f, "move-leader {member}"),
            Self::Readmit(member) => write!(f, "readmit {member}"),
            Self::ChooseState => f.write_str("choose-state"),
            Self::TryUpgrade => f.write_str("try-upgrade"),
            Self::CompleteUpgrade => f.write_str("complete-upgrade"),
            Self::Export => f.write_str("export"),
            Self::Check => f.write_str("check"),
            Self::MayStop => f.write_str("may-stop"),
            Self::HandOver => f.write_str("hand-over"),
            Self::Drain(host) => write!(f, "drain {host}"),
            Self::Undrain(host) => write!(f, "undrain {host}"),
            Self::MoveGroup(group, hosts) => write!(f, "move-group {group} {hosts}"),
            Self::PlanRecovery => f.write_str("plan-recovery"),
            Self::Recover(code) => write!(f, "recover {code}"),
            Self::ExportWithout(groups) => write!(f, "export-without {groups}"),
            Self::Progress => f.write_str("progress"),
            Self::Groups => f.write_str("groups"),
            Self::DeleteGroup(group, None) => write!(f, "delete-group {group}"),
            Self::DeleteGroup(group, Some(code)) => write!(f, "delete-group {group} {code}"),
            Self::PlanRebalance => f.write_str("plan-rebalance"),
            Self::Rebalance => f.write_str("rebalance"),
            Self::GrowGroups(voters) => write!(f, "grow-groups {voters}"),
            Self::InGroup(group, request) => write!(f, "group {group} {request}"),
        }
    }
}

/// The first line of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Head {
    Done,
    Refused,
    Unavailable,
    /// The state after this entry follows.
    Export(Position, Versions),
    Negative,
    /// The file of a backup follows.
    Backup,
}

impl Head {
    pub(super) fn parse(line: &str) -> Option<Self> {
        Some(match line.split(' ').collect::<Vec<_>>()[..] {
            ["done"] => Self::Done,
            ["negative"] => Self::Negative,
            ["backup"] => Self::Backup,
            ["refused"] => Self::Refused,
            ["unavailable"] => Self::Unavailable,
            ["export", term, index, protocol, machine] => Self::Export(
                Position::new(term.parse().ok()?, index.parse().ok()?),
                Versions {
                    protocol: Version(protocol.parse().ok()?),
                    machine: machine.parse().ok()?,
                },
            ),
            _ => return None,
        })
    }
}

impl fmt::Display for Head {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done => f.write_str("done"),
            Self::Negative => f.write_str("negative"),
            Self::Backup => f.write_str("backup"),
            Self::Refused => f.write_str("refused"),
            Self::Unavailable => f.write_str("unavailable"),
            Self::Export(Position { term, index }, Versions { protocol, machine }) => {
                write!(f, "export {} {} {} {machine}", term.0, index.0, protocol.0)
            }
        }
    }
}

/// Why a command of an operator has failed. The text names the cause and the remedy.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// The command was refused, or a file could not be used.
    #[error("{0}")]
    Refused(String),
    /// The member does not run, or the member or its cluster did not answer in time.
    #[error("{0}")]
    Unavailable(String),
    /// The answer to a check is no. The text is the status.
    #[error("{0}")]
    Negative(String),
}
