//! The hosts that plans choose and avoid, and the groups that moves give up.

use super::{LEADER, report};
use crate::calls::HostResponse;
use crate::metadata::{Command, METADATA_GROUP, State};
use crate::random::Random;
use crate::report::{HostFacts, HostReport, Integrity, MachineRange, MemberState, Running};
use crate::spread::Hosts;
use crate::survey::{Moves, NewGroups, Survey};
use driftless_node::raft::{GroupId, Index, NodeId, Time, Zone};
use std::collections::BTreeMap;

const GROUPS: u64 = 12;
const BROKEN: GroupId = GroupId(0);

/// Hosts in three zones. All groups are on the same hosts, and have agreed on version 1.
struct Cluster {
    metadata: State,
    reports: BTreeMap<u64, Option<HostReport>>,
}

impl Cluster {
    fn new(hosts: u64, on: &[u64]) -> Self {
        let all: Hosts = (1..=hosts).map(NodeId).collect();
        let mut metadata = State::default();
        for group in 0..GROUPS {
            metadata.apply(Command::Create(GroupId(group), ids(on))).unwrap();
        }
        let mut reports = BTreeMap::new();
        for &host in &all {
            metadata
                .apply(Command::Register { host, incarnation: 1, client_address: String::new() })
                .unwrap();
            let good = |group, voters: &Hosts| {
                report(group, host, voters, true, &mut Random::new(0)).unwrap()
            };
            let groups = (0..GROUPS).map(GroupId).filter(|_| on.contains(&host.0));
            let facts = HostFacts {
                zones: [(host, Zone(host.0 % 3))].into(),
                machines: vec![MachineRange { groups: 0..100, version: 1 }],
                agreed: groups.clone().map(|group| (group, 1)).collect(),
                problems: Vec::new(),
                ..HostFacts::default()
            };
            let members = groups
                .map(|group| good(group, &ids(on)))
                .chain([good(METADATA_GROUP, &all)])
                .collect();
            reports.insert(host.0, Some(HostReport { members, facts }));
        }
        Self { metadata, reports }
    }

    fn host(&mut self, host: u64) -> &mut HostReport {
        self.reports.get_mut(&host).unwrap().as_mut().unwrap()
    }

    fn state(&mut self, host: u64, group: GroupId) -> &mut MemberState {
        &mut self.host(host).members.iter_mut().find(|member| member.group == group).unwrap().state
    }

    fn member(&mut self, host: u64, group: GroupId) -> &mut Running {
        let MemberState::Running(running) = self.state(host, group) else {
            panic!("it has stopped")
        };
        running
    }

    fn survey(&self) -> Survey {
        let respond = |(host, report): (u64, Option<HostReport>)| {
            let response = report.map_or(HostResponse::Failed("is down".into()), |it| {
                HostResponse::Members(Box::new(it))
            });
            (NodeId(host), HostResponse::decode(response.encode()).unwrap())
        };
        let mut survey = Survey::default();
        survey.add_round(
            self.metadata.clone(),
            self.reports.clone().into_iter().map(respond).collect(),
        );
        survey
    }
}

fn ids(hosts: &[u64]) -> Hosts {
    hosts.iter().copied().map(NodeId).collect()
}

#[test]
fn every_plan_avoids_a_host_only_if_it_is_unfit() {
    let flaws: [fn(&mut Cluster); 7] = [
        |_| {},
        // Its program cannot tell which groups it knows.
        |cluster| cluster.host(6).facts.machines.clear(),
        |cluster| _ = cluster.reports.insert(6, None),
        |cluster| cluster.member(6, METADATA_GROUP).is_low_on_space = true,
        |cluster| cluster.metadata.apply(Command::Retire(NodeId(6))).unwrap(),
        |cluster| cluster.host(6).facts.machines[0].groups = 100..200,
        |cluster| cluster.host(6).facts.machines[0].version = 0,
    ];
    for (number, add_flaw) in flaws.into_iter().enumerate() {
        let mut cluster = Cluster::new(7, &[1, 2, 3]);
        add_flaw(&mut cluster);
        let survey = cluster.survey();
        let drained = survey.plan_drain(NodeId(3)).moves[&BROKEN].clone();
        let rebalanced = survey.plan_rebalance().moves[&BROKEN].clone();
        let created = NewGroups::new(survey).place(BROKEN, 3).unwrap();
        cluster.reports.extend([(2, None), (3, None)]);
        let recovered =
            cluster.survey().plan_recoveries(None).remove(&BROKEN).unwrap().unwrap().hosts;
        for hosts in [drained, rebalanced, created, recovered] {
            assert_eq!(
                (hosts.len(), hosts.contains(&NodeId(6))),
                (3, number < 2),
                "flaw {number}: {hosts:?}"
            );
        }
    }
}

#[test]
fn the_verdict_advises_other_zones_only_if_they_help_and_stays_healthy() {
    for (hosts, on, has_advice) in [
        (4, &[1, 2, 4][..], true),
        (4, &[1, 2, 3], false),
        (4, &[1, 4], false),
        (4, &[1, 2, 3, 4], false),
    ] {
        let health = Cluster::new(hosts, on).survey().health(LEADER);
        assert!(health.is_whole(), "{health}");
        assert_eq!(
            health.to_string().contains("loss of one zone would stop groups 0, 1"),
            has_advice,
            "{on:?}"
        );
    }
}

#[test]
fn the_verdict_warns_of_a_zone_with_half_of_the_hosts() {
    for (hosts, has_advice) in [(2, false), (3, false), (4, true), (5, false), (6, false)] {
        let health = Cluster::new(hosts, &[1, 2]).survey().health(LEADER);
        assert_eq!(health.to_string().contains("stop the metadata group"), has_advice, "{hosts}");
    }
}

#[test]
fn groups_grow_into_other_zones_and_never_shrink() {
    let plan = Cluster::new(4, &[1]).survey().plan_growth(3);
    assert_eq!(plan.moves.len() as u64, GROUPS);
    assert!(plan.moves.values().all(|hosts| *hosts == ids(&[1, 2, 3])), "{plan}");

    let plan = Cluster::new(2, &[1]).survey().plan_growth(3);
    assert_eq!((plan.moves.len(), plan.left_alone.len() as u64), (0, GROUPS));
    for voters in [1, 3] {
        let plan = Cluster::new(4, &[1, 2, 3]).survey().plan_growth(voters);
        assert!(plan.moves.is_empty() && plan.left_alone.is_empty(), "{plan}");
    }
}

#[test]
fn a_host_waits_for_its_own_members_but_not_for_broken_groups_or_other_hosts() {
    type Change = fn(&mut Cluster);
    let cases: [(Change, bool); 7] = [
        (|_| {}, false),
        (|cluster| cluster.member(2, BROKEN).applied = Index(0), true),
        (|cluster| cluster.member(2, BROKEN).log.integrity = Integrity::NewDisk, true),
        (|cluster| cluster.host(2).members.retain(|member| member.group != BROKEN), true),
        (|cluster| *cluster.state(2, BROKEN) = MemberState::stopped("a bug"), false),
        (|cluster| (1..=3).for_each(|host| cluster.member(host, BROKEN).applied = Index(0)), false),
        (|cluster| _ = cluster.reports.insert(3, None), false),
    ];
    for (number, (change, waits)) in cases.into_iter().enumerate() {
        let mut cluster = Cluster::new(3, &[1, 2, 3]);
        change(&mut cluster);
        let groups = cluster.survey().groups_catching_up_on(NodeId(2));
        assert_eq!(groups, Vec::from_iter(waits.then_some(BROKEN)), "case {number}");
    }
}

#[test]
fn a_broken_group_keeps_only_the_hosts_of_its_running_members_from_stopping() {
    let mut cluster = Cluster::new(3, &[1, 2, 3]);
    *cluster.state(2, BROKEN) = MemberState::stopped("a bug");
    *cluster.state(3, BROKEN) = MemberState::stopped("a bug");
    assert_eq!(
        [1, 2, 3].map(|host| cluster.survey().health(NodeId(host)).may_stop()),
        [false, true, true]
    );
}

#[test]
fn a_drain_gives_up_a_blocked_group_but_waits_for_a_slow_one() {
    for is_blocked in [true, false] {
        let mut cluster = Cluster::new(4, &[1, 2, 3]);
        cluster.member(1, BROKEN).applied = Index(0);
        let survey = cluster.survey();
        let mut moves = Moves::new(&survey.plan_drain(NodeId(3)), 1, &survey, Time(0));
        for expected in (1..GROUPS).map(GroupId) {
            assert_eq!(moves.begin_next(), Some((expected, ids(&[1, 2, 4]))));
            assert_eq!(moves.begin_next(), None);
            moves.end(expected, Ok(()));
        }
        assert!(
            moves
                .progress(&survey)
                .starts_with("11 of 12 groups have moved\ngroup 0: its leader on host 1")
        );
        for step in 1..8 {
            cluster.member(1, BROKEN).applied = Index(if is_blocked { 0 } else { step });
            moves.review(&cluster.survey(), Time(step * 10_000_000));
        }
        assert_eq!(moves.outcome().map(BTreeMap::len), is_blocked.then_some(1));
        assert_eq!(moves.begin_next().is_none(), is_blocked);
    }
}

#[test]
fn a_second_recovery_points_to_the_members_that_the_first_one_has_set_aside() {
    let mut cluster = Cluster::new(5, &[1, 2, 3]);
    cluster.metadata.apply(Command::Recover(BROKEN, NodeId(3), ids(&[3]))).unwrap();
    cluster.reports.insert(3, None);
    for _ in 0..2 {
        let why = cluster.survey().plan_recoveries(None).remove(&BROKEN).unwrap().unwrap_err();
        assert!(why.contains("may remain on hosts 1, 2") && why.contains("recover-hosts"), "{why}");
        cluster.metadata.apply(Command::Recovered(BROKEN).after_recoveries(1)).unwrap();
    }
}

#[test]
fn repeated_rebalancing_fails_for_a_move_whose_new_member_is_down_or_blocked() {
    for is_down in [true, false] {
        let mut cluster = Cluster::new(4, &[1, 2, 3]);
        cluster.metadata.apply(Command::Move(BROKEN, ids(&[2, 3, 4]))).unwrap();
        let learner = report(BROKEN, NodeId(4), &ids(&[1, 2, 3]), true, &mut Random::new(0));
        cluster.host(4).members.extend(learner);
        cluster.member(4, BROKEN).applied = Index(1);
        cluster.reports.get_mut(&4).unwrap().take_if(|_| is_down);
        let survey = cluster.survey();
        let mut plan = survey.plan_rebalance();
        plan.moves.retain(|group, _| *group == BROKEN);
        let mut moves = Moves::new(&plan, 1, &survey, Time(0));
        let minutes = (1..10).find(|minutes| {
            moves.review(&survey, Time(minutes * 60_000_000));
            moves.outcome().is_some_and(|failures| failures[&BROKEN].contains("host 4"))
        });
        assert_eq!(minutes, Some(if is_down { 1 } else { 6 }));
    }
}
