//! Structs with all of their fields, as programs build them.

use driftless::raft::{Config, Index, Promotion, Term, Zone};
use driftless::{
    Applied, Bytes, Histogram, LogOptions, Member, MemberChange, MemberKind, Members, NodeId,
    NodeOptions, Position, Role, Status,
};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) fn options(id: NodeId) -> NodeOptions {
    NodeOptions {
        raft: Config {
            id,
            election_timeout_us: 200_000,
            election_jitter_us: 100_000,
            heartbeat_interval_us: 30_000,
            election_rank: 0,
            pre_vote: true,
            check_quorum: true,
            lease_drift_ppm: None,
            zone: Zone(0),
            commit_zones_min: 1,
            quiesce_after_us: None,
            promotion: Promotion::ByHand,
            snapshot_stall_us: 5_000_000,
            snapshots_from_followers: true,
            catch_up_entries_max: 100_000,
            inflight_bytes_max: 16 << 20,
            inflight_messages_max: 256,
            message_bytes_max: 1 << 20,
        },
        addresses: BTreeMap::new(),
        readmit_lost_disks: true,
        witness: false,
        command_bytes_max: 2 << 20,
        pending_bytes_max: 64 << 20,
        cache_bytes_max: 64 << 20,
        apply_bytes_max: 4 << 20,
        snapshot_every_bytes: 256 << 20,
        snapshot_every_entries: 10,
        retained_entries: 0,
        snapshot_chunk_bytes: 256 << 10,
    }
}

pub(crate) fn log_options() -> LogOptions {
    LogOptions {
        segment_bytes: 1 << 20,
        first_segment_bytes: 1 << 20,
        reserve_bytes: 128 << 10,
        keep_free_bytes: 0,
        low_space_bytes: 128 << 10,
        ready_segments_max: 2,
        drawn: 0,
    }
}

#[test]
fn what_a_program_builds_equals_what_it_is_given() {
    let id = NodeId(7);
    let defaults = NodeOptions::new(id);
    assert_eq!(Config { ..options(id).raft }.message_bytes_max, defaults.raft.message_bytes_max);
    assert_eq!(LogOptions { drawn: 1, ..log_options() }.drawn, 1);

    let member = Member { kind: MemberKind::Learner, address: Some("127.0.0.1:1".to_owned()) };
    let members = Members {
        members: BTreeMap::from([(id, member)]),
        joint: false,
        removed: BTreeSet::from([NodeId(8)]),
    };
    assert!(members.members.contains_key(&id) && members != Members::default());
    let change = MemberChange { changes: vec![], contacts: BTreeMap::new(), forced: false };
    assert_eq!(change, MemberChange::default());
    let position = Position { term: Term(1), index: Index(2) };
    assert_eq!(position, Position::new(1, 2));
    let applied = Applied { position, reply: Bytes::new() };
    assert_eq!(applied.position, position);
    assert_eq!(Histogram { buckets: vec![1, 1], sum: 4 }.mean(), 2);
    let status = Status {
        node_id: id,
        role: Role::Follower,
        term: Term(1),
        leader: None,
        first_index: Index(1),
        last: position,
        commit_index: Index(2),
        durable_index: Index(2),
        applied_index: Index(2),
        snapshot: None,
        low_space: false,
        is_witness: false,
    };
    assert_eq!(status, status.clone());
}
