//! Random commands keep the promises of the metadata group, and survive its encodings.

use super::{Command, Reply, State, host_of};
use crate::random::mix;
use driftless_node::raft::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};

fn command(random: u64) -> Command {
    let group = GroupId((random >> 8) % 6);
    let host = NodeId(1 + (random >> 16) % 4);
    let member = NodeId(host.0 + (random >> 24) % 3 * 1_000_000);
    let hosts = (1..=4).filter(|id| random >> 32 >> id & 1 == 1).map(NodeId).collect();
    match random % 32 {
        0 => Command::Delete(group),
        1 if random >> 63 == 0 => Command::Keep(host),
        1 => Command::Retire(host),
        2..4 => Command::Register { host, incarnation: random >> 62, client_address: "a:1".into() },
        4..8 => Command::Create(group, hosts),
        8 => Command::Import(group, hosts, random >> 62),
        9 => Command::Recover(group, member, hosts).after_recoveries(random >> 63),
        10..16 => Command::Move(group, hosts),
        16..20 => Command::Moved(group, (random >> 40) % 50),
        20..26 => Command::Place(group, member),
        _ => Command::Remove(group, member),
    }
}

#[test]
fn a_member_that_is_gone_never_returns_and_no_slot_is_used_twice() {
    for seed in 0..50 {
        let mut state = State::default();
        let mut members_by_slot = BTreeMap::new();
        let mut placed = BTreeSet::new();
        let mut gone = BTreeSet::new();
        let mut deleted = BTreeSet::new();
        for step in 0..200 {
            let command = command(mix(seed << 32 | step));
            assert_eq!(Command::decode(&command.encode()), Ok(command.clone()));
            if let (Ok(()), Command::Delete(group)) = (state.apply(command.clone()), command) {
                deleted.insert(group);
            }
            let before = std::mem::take(&mut placed);
            for (group, record) in state.groups() {
                let hosts: BTreeSet<_> =
                    record.placed.iter().map(|placement| host_of(placement.member)).collect();
                assert_eq!(hosts.len(), record.placed.len());
                for placement in &record.placed {
                    let member = (group, placement.member);
                    assert_eq!(*members_by_slot.entry(placement.slot).or_insert(member), member);
                    placed.insert(member);
                }
            }
            gone.extend(before.difference(&placed).copied());
            assert!(placed.is_disjoint(&gone), "seed {seed}, step {step}");
            assert!(deleted.iter().all(|group| state.group(*group) == Err(Reply::Deleted)));
            assert_eq!(State::decode(state.encode().into()).ok().as_ref(), Some(&state));
        }
        assert!(!gone.is_empty());
    }
}

#[test]
fn no_group_is_created_on_a_retired_host_or_moved_there() {
    let mut refusals = 0;
    for seed in 0..200 {
        let mut state = State::default();
        let commands = (0..200).map(|step| command(mix(seed << 32 | step)));
        for command in commands.filter(|command| !matches!(command, Command::Place(..))) {
            refusals += u64::from(state.apply(command) == Err(Reply::Retired));
            let mut members = state.groups().flat_map(|(_, record)| &record.placed);
            assert!(
                members.all(|placement| !state.retired.contains(&host_of(placement.member))),
                "seed {seed}"
            );
        }
    }
    assert!(refusals > 0);
}

#[test]
fn a_snapshot_of_the_first_format_has_no_retired_hosts() {
    // The format, no slots, no hosts, and the deleted group 7.
    let words: [u32; 7] = [1, 0, 0, 0, 1, 7, 0];
    let state = State::decode(words.iter().flat_map(|word| word.to_le_bytes()).collect());
    assert_eq!(state.ok(), Some(State { deleted: [GroupId(7)].into(), ..State::default() }));
}

#[test]
fn a_snapshot_of_a_later_format_is_refused_as_newer() {
    let mut snapshot = State::default().encode();
    snapshot[0] = 4;
    let error = State::decode(snapshot.into()).expect_err("the format is unknown");
    assert!(matches!(error, super::RestoreError::NewerVersion { found: 4, known: 3 }));
}

#[test]
fn commands_from_before_a_recovery_have_no_effect_after_it() {
    let group = GroupId(1);
    let hosts = BTreeSet::from([1, 2, 3].map(NodeId));
    let mut state = State::default();
    state.apply(Command::Create(group, hosts.clone())).unwrap();
    assert_eq!(state.encode()[0], 2, "older hosts can still read the snapshot");
    let recover = Command::Recover(group, NodeId(1), hosts);
    state.apply(recover.clone()).unwrap();
    let recovered = state.clone();
    for late in [recover, Command::Remove(group, NodeId(1)), Command::Place(group, NodeId(4))] {
        assert_eq!(state.apply(late), Err(Reply::Unknown));
    }
    assert_eq!(state, recovered);
}
