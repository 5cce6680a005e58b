//! Enums as programs take them apart: with all fields of each variant, and without a wildcard
//! where the release allowed that.

use driftless::machine::RestoreError;
use driftless::raft::{Change, ChangeRefusal, TransferRefusal};
use driftless::{
    FrameFault, HelloRefusal, LookupError, MemberKind, NodeFailure, NodeStartError, OpenError,
    RecoverError, Report, RequestError, Role, StartError, StopReason,
};

fn refusal(refusal: HelloRefusal) -> &'static str {
    match refusal {
        HelloRefusal::Cluster => "cluster",
        HelloRefusal::NotMe => "not me",
        HelloRefusal::NotAMember => "not a member",
        HelloRefusal::Incarnation => "incarnation",
        HelloRefusal::Removed => "removed",
        HelloRefusal::OlderDisk => "older disk",
        HelloRefusal::Crowded => "crowded",
    }
}

pub(crate) fn report(report: &Report) -> &'static str {
    match report {
        Report::PeerReached { peer: _ } => "reached",
        Report::PeerLost { peer: _ } => "lost",
        Report::CallerRefused { caller: _, refusal: why }
        | Report::RefusedBy { peer: _, refusal: why } => refusal(*why),
        Report::WrongPeer { peer: _, answered: _, cluster_id: _ } => "wrong peer",
        Report::PeerLostItsDisk { peer: _, incarnation: _ } => "lost its disk",
        Report::PeerHasAnOlderDisk { peer: _ } => "older disk",
        Report::Readmitting { peer: _ } => "readmitting",
        Report::Disk { is_stalled: _ } => "disk",
        Report::Members(_) => "members",
        Report::BadFrame { link: _, peer: _, error } => match error {
            FrameFault::Malformed(_) => "malformed",
            FrameFault::OutOfTurn => "out of turn",
            FrameFault::WrongGroup(_) => "wrong group",
        },
        Report::SnapshotSaved { last: _ } | Report::SnapshotInstalled { last: _ } => "snapshot",
        Report::EntryDamaged(_) | Report::Mending { first: _, count: _ } => "damaged",
        Report::Mended => "mended",
        Report::SnapshotLost(_) | Report::SnapshotFailed(_) => "no snapshot",
        Report::SnapshotSent { to: _, for_leader: _ } => "sent",
        Report::SnapshotNotSent { to: _, for_leader: _, why: _ } => "not sent",
        _ => "another",
    }
}

pub(crate) fn stopped(failure: &NodeFailure) -> &'static str {
    match failure {
        NodeFailure::Stopped(reason) => match reason {
            StopReason::LogFailed(_) | StopReason::SnapshotUnusable(_) => "disk",
            StopReason::EntryDamaged(_) | StopReason::WithoutData(_) => "entry",
            StopReason::UnknownIncarnation { peer: _ } | StopReason::OlderDisk { peer: _ } => "old",
            StopReason::WrongReplies { commands: _, replies: _ } => "replies",
            StopReason::Removed => "removed",
            _ => "another",
        },
        NodeFailure::Panicked => "panicked",
        _ => "another",
    }
}

pub(crate) fn not_started(error: &StartError) -> &'static str {
    match error {
        StartError::NotAMember { node_id: _ } => "not a member",
        StartError::Listen { address: _, error: _ } => "listen",
        StartError::Directory { directory: _, error: _ } => "directory",
        StartError::Data { directory: _, error } => open(error),
        StartError::Node(error) => match error {
            NodeStartError::AnotherMember { options: _, directory: _ } => "another member",
            NodeStartError::Restart(_) => "restart",
            NodeStartError::EntryDamaged(_) => "entry",
            NodeStartError::Machine(_) => "machine",
            NodeStartError::TooLarge { option, bytes_max: _ } => option,
            _ => "another",
        },
        StartError::System(_) => "system",
        _ => "another",
    }
}

pub(crate) fn open(error: &OpenError) -> &'static str {
    match error {
        OpenError::NotFound => "not found",
        OpenError::Exists => "exists",
        OpenError::AnotherCluster { expected: _, found: _ } => "another cluster",
        OpenError::AnotherMember { expected: _, found: _ } => "another member",
        OpenError::Locked => "locked",
        OpenError::NewerFormat { file: _, found: _, known: _ } => "newer",
        OpenError::Damaged(damage) => damage.what,
        OpenError::Io(_) => "io",
        _ => "another",
    }
}

pub(crate) fn refused(error: &RequestError) -> &'static str {
    match error {
        RequestError::Busy => "busy",
        RequestError::TooLarge { bytes: _, bytes_max: _ } => "too large",
        RequestError::DiskFull => "disk full",
        RequestError::NoLeader | RequestError::NotLeader { leader: _ } => "leader",
        RequestError::TimedOut | RequestError::Stopped => "late",
        RequestError::ReplyLost | RequestError::SessionLost => "lost",
        RequestError::Change(refusal) => match refusal {
            ChangeRefusal::NotCaughtUp(_) => "not caught up",
            ChangeRefusal::QuorumUnreachable => "quorum",
            _ => "change",
        },
        RequestError::Transfer(TransferRefusal::CannotLead(_)) => "cannot lead",
        RequestError::IdRemoved(_) => "removed",
        RequestError::Witness => "witness",
        RequestError::AddressTooLong(_) => "address",
        _ => "another",
    }
}

#[test]
fn each_is_what_it_was() {
    assert_eq!(refusal(HelloRefusal::OlderDisk), "older disk");
    assert_eq!(report(&Report::Mended), "mended");
    assert_eq!(stopped(&NodeFailure::Stopped(StopReason::Removed)), "removed");
    assert_eq!(refused(&RequestError::Busy), "busy");
    assert!(RequestError::TimedOut.may_be_done() && !RequestError::Busy.may_be_done());
    let kinds = [MemberKind::Voter, MemberKind::Learner, MemberKind::Witness];
    let votes = |kind| match kind {
        MemberKind::Voter | MemberKind::Witness => true,
        MemberKind::Learner => false,
    };
    assert_eq!(kinds.map(votes), [true, false, true]);
    let leads = |role| match role {
        Role::Leader => true,
        Role::Follower | Role::PreCandidate | Role::Candidate => false,
    };
    assert!(leads(Role::Leader) && !leads(Role::Candidate));
    let damaged = RestoreError::Damaged { offset: 3, what: "a byte" };
    assert!(damaged.to_string().contains("byte 3"));
    let changes = [
        Change::AddVoter(driftless::NodeId(1)),
        Change::AddWitness(driftless::NodeId(2)),
        Change::Readmit { id: driftless::NodeId(3), incarnation: 4 },
    ];
    assert_eq!(changes.len(), 3);
    assert!(matches!(LookupError::NoAddress, LookupError::NoAddress));
    let error = driftless::recover("/nowhere/at/all").unwrap_err();
    let RecoverError::Open { directory: _, error } = error else { panic!("{error}") };
    assert!(["not found", "io"].contains(&open(&error)), "{error}");
}
