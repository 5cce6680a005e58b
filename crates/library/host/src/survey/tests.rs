//! Verdicts on generated clusters, compared with a count of the members that were left good.

mod placement;

use super::Survey;
use crate::calls::HostResponse;
use crate::metadata::{Command, METADATA_GROUP, State};
use crate::random::Random;
use crate::report::{
    HostFacts, HostReport, Integrity, LogFacts, MemberReport, MemberState, Running,
};
use driftless_node::raft::{GroupId, Index, Membership, NodeId, Position, Term};
use std::collections::{BTreeMap, BTreeSet};

const LEADER: NodeId = NodeId(1);

fn response_of(members: Vec<MemberReport>) -> HostResponse {
    HostResponse::Members(Box::new(HostReport { members, facts: HostFacts::default() }))
}

/// The report of a member, which has one of several faults unless it `is_good`.
fn report(
    group: GroupId,
    id: NodeId,
    voters: &BTreeSet<NodeId>,
    is_good: bool,
    random: &mut Random,
) -> Option<MemberReport> {
    let memberships = vec![Membership::of(voters.iter().copied())];
    let log =
        LogFacts { integrity: Integrity::Intact, ends: vec![Position::new(2, 9)], memberships };
    let mut member = Running {
        term: Term(2),
        leader: Some(LEADER),
        unreached: Vec::new(),
        applied: Index(9),
        is_low_on_space: false,
        log,
    };
    match random.next_u64() % 9 {
        _ if is_good => {}
        0 => return None,
        1 => return Some(MemberReport { group, id, state: MemberState::stopped("a bug") }),
        2 => member.term = Term(1),
        3 => member.leader = None,
        4 => member.applied = Index(8),
        5 => member.is_low_on_space = true,
        6 => member.log.integrity = Integrity::NewDisk,
        7 => member.unreached.push(LEADER),
        _ => member.log.integrity = Integrity::Damaged,
    }
    Some(MemberReport { group, id, state: MemberState::Running(member) })
}

#[test]
fn only_members_that_are_reported_as_good_count() {
    let hosts: BTreeSet<NodeId> = (1..=5).map(NodeId).collect();
    let mut verdicts = BTreeSet::new();
    for seed in 0..1000 {
        let random = &mut Random::new(seed);
        let down = NodeId(2 + random.next_u64() % 8);
        let mut metadata = State::default();
        let mut reports: BTreeMap<NodeId, Vec<MemberReport>> = BTreeMap::new();
        let mut is_whole = true;
        let mut tolerated_failures = usize::MAX;
        for group in [GroupId(0), GroupId(1), METADATA_GROUP] {
            let mut voters = hosts.clone();
            if group != METADATA_GROUP {
                voters.retain(|id| *id == LEADER || !random.next_u64().is_multiple_of(4));
                metadata.apply(Command::Create(group, voters.clone())).unwrap();
            }
            let mut good: usize = 0;
            for &id in voters.iter().filter(|id| **id != down) {
                let is_good =
                    id == LEADER || group == METADATA_GROUP || !random.next_u64().is_multiple_of(6);
                good += usize::from(is_good);
                reports.entry(id).or_default().extend(report(group, id, &voters, is_good, random));
            }
            is_whole &= good == voters.len();
            tolerated_failures = tolerated_failures.min(good.saturating_sub(voters.len() / 2 + 1));
        }
        let respond = |host: &NodeId| {
            let response =
                reports.remove(host).map_or(HostResponse::Failed("is down".into()), response_of);
            (*host, HostResponse::decode(response.encode()).unwrap())
        };
        let mut survey = Survey::default();
        survey.add_round(metadata, hosts.iter().map(respond).collect());
        let health = survey.health(LEADER);
        let verdict = (health.is_whole(), health.tolerated_failures, health.may_stop());
        assert_eq!(
            verdict,
            (is_whole, tolerated_failures, tolerated_failures > 0),
            "seed {seed}: {health}"
        );
        verdicts.insert(verdict);
    }
    assert_eq!(verdicts.len(), 5, "{verdicts:?}");
}

#[test]
fn a_refused_recovery_names_the_data_of_a_leader_that_has_stored_its_removal() {
    let group = GroupId(0);
    let voters: BTreeSet<NodeId> = (1..=3).map(NodeId).collect();
    let mut leader = report(group, LEADER, &voters, true, &mut Random::new(0)).unwrap();
    if let MemberState::Running(running) = &mut leader.state {
        running.log.memberships.push(Membership::of([2, 3].map(NodeId)));
    }
    let mut metadata = State::default();
    metadata.apply(Command::Create(group, voters)).unwrap();
    let mut survey = Survey::default();
    survey.add_round(metadata, vec![(LEADER, response_of(vec![leader]))]);
    let why = survey.plan_recoveries(None).remove(&group).unwrap().unwrap_err();
    assert!(why.starts_with("the member on host 1 has data"), "{why}");
}
