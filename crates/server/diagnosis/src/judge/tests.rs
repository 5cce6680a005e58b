//! Each fault is named once, with its member, and not by its symptoms.

use crate::*;

/// Three healthy members as the leader, `n1`, sees them.
fn healthy() -> Vec<Member> {
    let member = |id: &str| {
        let leads = id == "n1";
        let link = |to: &str| Link {
            to: to.into(),
            contact: Contact::Connected,
            heard_ms: Some(if leads || to == "n1" { 50 } else { 60_000 }),
            probed_ms: Some(4_000),
            stored: leads.then_some(900),
            ..Link::default()
        };
        let facts = Facts {
            age_ms: if leads { 0 } else { 600 },
            uptime_s: 100,
            version: "0.2.0".into(),
            role: if leads { "leader" } else { "follower" }.into(),
            leader: Some("n1".into()),
            heartbeat_ms: 100,
            log: Log {
                committed: 900,
                applied: 900,
                committed_before: vec![900; 11],
                last_before: vec![900; 11],
                ..Log::default()
            },
            links: ["n1", "n2", "n3"].into_iter().filter(|to| *to != id).map(link).collect(),
            round_trip_ms: (!leads).then_some(0.3),
            round_trips: 10,
            ..Facts::default()
        };
        let (client_urls, facts) = (vec![format!("http://{id}")], Some(facts));
        Member {
            id: id.into(),
            name: id.into(),
            votes: true,
            client_urls,
            facts,
            ..Member::default()
        }
    };
    ["n1", "n2", "n3"].map(member).into()
}

fn facts(members: &mut [Member], number: usize) -> &mut Facts {
    members[number - 1].facts.as_mut().unwrap()
}

fn link(members: &mut [Member], from: usize, to: usize) -> &mut Link {
    facts(members, from).links.iter_mut().find(|link| link.to == format!("n{to}")).unwrap()
}

fn fail(members: &mut [Member], from: usize, to: usize, failing_ms: u64) {
    let link = link(members, from, to);
    (link.contact, link.failing_ms) = (Contact::Refused, failing_ms);
}

/// The state, the failures that are survived, and the problems.
fn verdict(change: impl FnOnce(&mut [Member])) -> String {
    let mut members = healthy();
    change(&mut members);
    let Verdict { state, survives, problems, .. } = judge(&mut members, &Programs::new());
    let problem =
        |it: &Problem| format!(" {}:{}", it.cause.name(), it.member.as_deref().unwrap_or(""));
    format!("{} {survives}{}", state.name(), problems.iter().map(problem).collect::<String>())
}

#[test]
fn followers_that_do_not_talk_to_each_other_are_healthy() {
    assert_eq!(verdict(|_| ()), "healthy 1");
}

#[test]
fn a_killed_member_is_down_while_older_facts_still_show_it() {
    assert_eq!(verdict(|all| fail(all, 1, 3, 40)), "degraded 0 down:n3");
    let both = |all: &mut [Member]| (2..=3).for_each(|to| fail(all, 1, to, 40));
    assert_eq!(verdict(both), "unavailable 0 down:n2 down:n3");
}

#[test]
fn a_silent_member_is_hung_unless_it_answers_probes() {
    let silent = |probed_ms| {
        verdict(|all| {
            facts(all, 3).age_ms = 6_000;
            let link = link(all, 1, 3);
            (link.heard_ms, link.probed_ms) = (Some(5_500), Some(probed_ms));
        })
    };
    assert_eq!(silent(6_000), "degraded 0 hung:n3");
    assert_eq!(silent(1_000), "degraded 0 cut-off:n3");
    assert_eq!(verdict(|all| all[1].contact = Contact::Silent), "degraded 0 hung:n2");
}

#[test]
fn only_probes_count_in_a_quiesced_cluster() {
    let quiesced = |all: &mut [Member]| {
        facts(all, 1).is_idle = true;
        (all[1].facts, facts(all, 3).age_ms) = (None, 60_000);
        link(all, 1, 3).heard_ms = Some(60_000);
    };
    assert_eq!(verdict(quiesced), "healthy 1");
    let hung = |all: &mut [Member]| {
        quiesced(all);
        link(all, 1, 3).probed_ms = Some(8_000);
    };
    assert_eq!(verdict(hung), "degraded 0 hung:n3");
}

#[test]
fn a_cut_is_blamed_on_the_member_that_all_failures_share() {
    let inbound = |all: &mut [Member]| (1..=2).for_each(|from| fail(all, from, 3, 9_000));
    assert_eq!(verdict(inbound), "degraded 0 cut-off:n3");
    let outbound = |all: &mut [Member]| (1..=2).for_each(|to| fail(all, 3, to, 9_000));
    assert_eq!(verdict(outbound), "degraded 0 cut-off:n3");
    assert_eq!(verdict(|all| fail(all, 2, 1, 9_000)), "degraded 0 cut-off:n2");
}

#[test]
fn a_member_that_runs_but_hears_nothing_on_open_connections_is_cut_off() {
    let deaf = |all: &mut [Member]| {
        let own = facts(all, 3);
        (own.age_ms, own.role, own.leader) = (0, "pre-candidate".into(), None);
        own.log.applied = 899;
        (1..=2).for_each(|to| link(all, 3, to).heard_ms = Some(9_000));
        link(all, 2, 3).heard_ms = Some(700);
    };
    assert_eq!(verdict(deaf), "degraded 0 cut-off:n3");
    let mut all = healthy();
    deaf(&mut all);
    // Both ends notice the cut from the leader.
    fail(&mut all, 1, 3, 9_000);
    assert!(
        judge(&mut all, &Programs::new()).problems[0]
            .text
            .ends_with(": n1 and n2 cannot reach it.")
    );

    // The others only see that it asks for votes, but neither reports nor answers probes.
    let seen_by_others = |all: &mut [Member]| {
        facts(all, 3).age_ms = 20_000;
        link(all, 1, 3).probed_ms = Some(20_000);
    };
    assert_eq!(verdict(seen_by_others), "degraded 0 cut-off:n3");
}

#[test]
fn a_cluster_without_a_leader_survives_nothing() {
    let electing = |all: &mut [Member]| {
        for number in 1..=3 {
            let own = facts(all, number);
            (own.role, own.leader) = ("follower".into(), None);
        }
    };
    assert_eq!(verdict(electing), "unavailable 0 no-leader:");
}

#[test]
fn a_long_round_trip_is_not_always_a_slow_network() {
    let with = |change: fn(&mut Facts)| {
        verdict(|all| {
            facts(all, 2).round_trip_ms = Some(80.0);
            change(facts(all, 2));
        })
    };
    assert_eq!(with(|it| it.round_trips = 4), "healthy 1");
    assert_eq!(with(|it| (it.heartbeat_ms, it.round_trip_ms) = (20, Some(40.0))), "healthy 1");
    assert_eq!(with(|it| it.log.applied = 100), "degraded 0 behind:n2");
}

#[test]
fn lag_and_slow_requests_are_reported_only_without_another_cause() {
    let symptoms = |all: &mut [Member]| {
        facts(all, 2).log.applied = 100;
        facts(all, 1).requests.slow_s = 9;
    };
    assert_eq!(verdict(symptoms), "degraded 0 behind:n2 overloaded:n1");
    let with = |cause: fn(&mut Facts)| {
        verdict(|all| {
            symptoms(all);
            cause(facts(all, 2));
        })
    };
    assert_eq!(
        with(|it| (it.disk.slow_s, it.disk.sync_ms) = (8, Some(90.0))),
        "degraded 1 slow-disk:n2"
    );
    let distant = |it: &mut Facts| (it.log.applied, it.round_trip_ms) = (900, Some(80.0));
    assert_eq!(with(distant), "degraded 1 slow-network:n2");
    let starved =
        |it: &mut Facts| (it.starved_s, it.disk.slow_s, it.round_trip_ms) = (8, 8, Some(80.0));
    assert_eq!(with(starved), "degraded 1 little-cpu:n2");
}

#[test]
fn the_network_of_the_leader_is_slow_if_all_round_trips_are() {
    let all_slow =
        |all: &mut [Member]| (2..=3).for_each(|n| facts(all, n).round_trip_ms = Some(80.0));
    assert_eq!(verdict(all_slow), "degraded 1 slow-network:n1");
}

#[test]
fn a_full_store_is_blamed_on_history_if_nobody_compacts() {
    let full = |is_compacted| {
        verdict(|all| {
            let (bytes, quota_bytes, is_over_quota) = (1_000, 1_000, true);
            facts(all, 1).store = Store {
                bytes,
                quota_bytes,
                is_over_quota,
                keys: 5,
                revisions: 900,
                is_compacted,
                ..Store::default()
            };
        })
    };
    assert_eq!(full(false), "unavailable 1 never-compacted:");
    assert_eq!(full(true), "unavailable 1 quota:");
}

#[test]
fn certificates_of_a_day_are_not_always_about_to_expire() {
    let hours = |lifetime: i64, left: i64| {
        let certificate =
            Certificate { option: String::new(), lifetime_s: lifetime * 3600, left_s: left * 3600 };
        verdict(|all| facts(all, 2).certificates.push(certificate))
    };
    assert_eq!(hours(24, 9), "healthy 1");
    assert_eq!(hours(24, 2), "degraded 1 certificate:n2");
    assert_eq!(hours(365 * 24, 40 * 24), "healthy 1");
    assert_eq!(hours(365 * 24, 20 * 24), "degraded 1 certificate:n2");
}

#[test]
fn the_older_version_is_named() {
    assert_eq!(
        verdict(|all| facts(all, 2).version = "0.10.0".into()),
        "degraded 1 mixed-versions:n1 mixed-versions:n3"
    );
    assert_eq!(verdict(|all| all[2].facts = None), "degraded 1 mixed-versions:n3");
}

#[test]
fn only_voters_that_store_entries_are_survived_or_let_others_stop() {
    type Fault = fn(&mut [Member]);
    let faults: [(Fault, &str); 3] = [
        (|all| link(all, 1, 3).stored = Some(899), "behind"),
        (|all| facts(all, 3).is_starting = true, "restarting"),
        (|all| facts(all, 3).unanswered = 2, "behind"),
    ];
    for (fault, cause) in faults {
        assert_eq!(verdict(fault), format!("degraded 0 {cause}:n3"));
        let mut all = healthy();
        fault(&mut all);
        judge(&mut all, &Programs::new());
        let allowed: Vec<bool> = all.iter().map(|it| may_stop(&all, it).is_ok()).collect();
        assert_eq!(allowed, [false, false, true]);
    }
    // Without the leader, the followers could not elect another one.
    assert_eq!(verdict(|all| link(all, 2, 3).probed_ms = Some(20_000)), "degraded 0 cut-off:n3");
}

#[test]
fn a_quorum_has_data_in_enough_zones() {
    let locate = |all: &mut [Member], zones: [&str; 3]| {
        for (number, zone) in (1..).zip(zones) {
            let facts = facts(all, number);
            (facts.zone, facts.commit_zones) = (Some(zone.into()), 2);
        }
    };
    assert_eq!(verdict(|all| locate(all, ["a", "b", "c"])), "healthy 1");
    assert_eq!(verdict(|all| locate(all, ["a", "a", "a"])), "healthy 1");
    let mut all = healthy();
    locate(&mut all, ["a", "a", "b"]);
    assert_eq!(judge(&mut all, &Programs::new()).survives, 0);
    let answers: Vec<_> =
        all.iter().map(|it| may_stop(&all, it).map_err(|no| no.is_final)).collect();
    assert_eq!(answers, [Ok(()), Ok(()), Err(true)]);
    fail(&mut all, 1, 3, 40);
    assert_eq!(judge(&mut all, &Programs::new()).state, State::Unavailable);
}

#[test]
fn a_cluster_that_commits_nothing_is_unavailable_whatever_the_cause() {
    let waiting = |all: &mut [Member]| {
        facts(all, 1).log.last_before = vec![901; 11];
        (2..=3).for_each(|to| link(all, 1, to).stored = Some(901));
    };
    assert_eq!(verdict(waiting), "unavailable 1 failing:");
    assert_eq!(verdict(|all| facts(all, 2).store.has_alarm = true), "unavailable 1 alarm:");
    let alone = |all: &mut [Member]| {
        (2..=3).for_each(|to| link(all, 1, to).heard_ms = Some(4_000));
        (2..=3).for_each(|number| all[number - 1].contact = Contact::Connected);
    };
    assert!(verdict(alone).starts_with("unavailable 0"), "{}", verdict(alone));
}

#[test]
fn clients_are_blamed_only_at_a_busy_member() {
    let slow = |cpu_cores, slow_round_trips| {
        verdict(|all| {
            (1..=3).for_each(|number| facts(all, number).cpu_cores = Some(cpu_cores));
            facts(all, 2).requests.slow_s = 9;
            facts(all, 2).slow_round_trips = slow_round_trips;
        })
    };
    assert_eq!(slow(0.9, 5), "degraded 1 overloaded:n2");
    assert_eq!(slow(0.01, 5), "degraded 1 slow-network:n2");
    assert_eq!(slow(0.01, 0), "degraded 1 failing:n2");
    let logins = |all: &mut [Member]| facts(all, 3).failing = vec![Service::Logins];
    assert_eq!(verdict(logins), "degraded 1 failing:n3");
}

#[test]
fn no_failure_is_survived_if_writes_fail_for_an_unknown_cause() {
    let writes = |all: &mut [Member]| {
        (1..=3).for_each(|number| facts(all, number).failing = vec![Service::Writes]);
    };
    assert_eq!(verdict(writes), "degraded 0 failing:n1 failing:n2 failing:n3");
}

#[test]
fn repeated_failures_are_remembered_but_not_a_rolling_restart() {
    let rolled = |all: &mut [Member]| {
        (2..=3).for_each(|to| link(all, 1, to).restarts = 1);
        (1..=3).for_each(|number| facts(all, number).failovers = vec![2, 3, 4]);
    };
    assert_eq!(verdict(rolled), "healthy 1");
    assert_eq!(verdict(|all| link(all, 1, 2).restarts = 3), "degraded 1 unstable:n2");
    let failing = |all: &mut [Member]| {
        rolled(all);
        facts(all, 2).failovers.push(5);
    };
    assert_eq!(verdict(failing), "degraded 1 unstable:");
    // In a rolling restart of five voters, each may be killed while it leads.
    let is_unstable = |failovers| {
        let mut all = healthy();
        let voter = |id: &str| Member { id: id.into(), votes: true, ..Member::default() };
        all.extend(["n4", "n5"].map(voter));
        facts(&mut all, 1).failovers = (0..failovers).collect();
        judge(&mut all, &Programs::new())
            .problems
            .iter()
            .any(|problem| problem.cause == Cause::Unstable)
    };
    assert_eq!([5, 6].map(is_unstable), [false, true]);
}

#[test]
fn a_remedy_is_given_only_if_it_helps() {
    let remedy = |change: &dyn Fn(&mut [Member])| {
        let mut all = healthy();
        change(&mut all);
        judge(&mut all, &Programs::new()).problems.swap_remove(0).remedy
    };
    assert!(remedy(&|all| fail(all, 1, 3, 40)).contains("member remove"));
    assert!(!remedy(&|all| (2..=3).for_each(|to| fail(all, 1, to, 40))).contains("member remove"));
    let full = |history_bytes| {
        let (history_bytes, revisions) = (Some(history_bytes), 900);
        let store =
            Store { bytes: 950, quota_bytes: 1_000, revisions, history_bytes, ..Store::default() };
        remedy(&|all| facts(all, 1).store = store.clone())
    };
    assert!(full(800).contains("driftless compact") && full(2).starts_with("Raise"));
}

/// The verdict of an observer that has found these programs at n1, n2 and n3.
fn with_programs(found: [Option<Program>; 3], change: impl FnOnce(&mut [Member])) -> Verdict {
    let mut members = healthy();
    change(&mut members);
    let ids = members.iter().map(|member| member.id.clone());
    let programs = ids.zip(found).filter_map(|(id, program)| Some((id, program?))).collect();
    crate::judge(&mut members, &programs)
}

#[test]
fn no_member_is_given_up_during_a_migration_and_only_one_side_counts() {
    use Program::{Driftless, Etcd, OtherCluster, Waiting};
    let all = [Some(Driftless), Some(Waiting), Some(Etcd), Some(OtherCluster), None];
    for found in (0..125).map(|n| [all[n % 5], all[n / 5 % 5], all[n / 25]]) {
        let verdict = with_programs(found, |members| {
            let stopped = || (1..=3).filter(|number| found[number - 1].is_none());
            for to in stopped() {
                (1..=3).filter(|from| *from != to).for_each(|from| fail(members, from, to, 40));
            }
            for number in stopped() {
                (members[number - 1].contact, members[number - 1].facts) = (Contact::Refused, None);
            }
            for number in (1..=3).filter(|number| found[number - 1] == Some(Etcd)) {
                facts(members, number).version.clear();
            }
        });
        let count = |program| found.iter().filter(|it| **it == Some(program)).count();
        let largest = count(Etcd).max(count(Driftless));
        assert_eq!(verdict.survives, u32::from(largest == 3), "{found:?}");
        assert_eq!(verdict.state == State::Healthy, largest == 3, "{found:?}");
        assert!(largest >= 2 || verdict.state == State::Unavailable, "{found:?}");
        let gives_up = |it: &Problem| it.remedy.contains("lost for good");
        let is_migrating = count(Etcd) + count(Waiting) > 0;
        assert!(!is_migrating || !verdict.problems.iter().any(gives_up), "{found:?}");
    }
}

#[test]
fn a_member_that_waits_runs_no_other_version() {
    let version = "0.2.0".to_owned();
    let waiting = Facts { is_starting: true, version, ..Facts::default() };
    let verdict = with_programs([None; 3], |all| {
        (1..=2).for_each(|number| facts(all, number).supports = [4, 4]);
        *facts(all, 3) = waiting;
    });
    assert_eq!(
        verdict.problems.iter().map(|problem| problem.cause.name()).collect::<Vec<_>>(),
        ["waiting"]
    );
}

#[test]
fn a_voter_that_has_never_answered_the_leader_does_not_count() {
    let verdict = verdict(|all| {
        *link(all, 1, 3) = Link { to: "n3".into(), ..Link::default() };
        facts(all, 1).uptime_s = 0;
    });
    assert_eq!(verdict, "degraded 0 behind:n3");
}

#[test]
fn the_last_facts_of_a_member_that_was_handed_back_say_nothing_about_etcd() {
    let verdict =
        with_programs([Program::Etcd, Program::Etcd, Program::Driftless].map(Some), |_| ());
    assert_eq!(verdict.summary, "A majority runs etcd. Whether it serves is not known here.");
}

#[test]
fn a_voter_counts_only_with_a_recent_sign_that_it_works() {
    // An idle follower, n2, has no recent facts of the others.
    let idle = |change: &dyn Fn(&mut [Member])| {
        let mut all = healthy();
        (facts(&mut all, 2).is_idle, facts(&mut all, 2).age_ms) = (true, 0);
        link(&mut all, 2, 1).heard_ms = Some(60_000);
        (facts(&mut all, 1).age_ms, facts(&mut all, 3).age_ms) = (60_000, 60_000);
        change(&mut all);
        let verdict = judge(&mut all, &Programs::new());
        let allowed: Vec<bool> = all.iter().map(|it| may_stop(&all, it).is_ok()).collect();
        (verdict.survives, allowed, verdict.summary.contains("is not known here"))
    };
    // n3 may be cut off from the leader, although it answers probes.
    assert_eq!(idle(&|_| ()), (0, vec![false, false, true], true));
    assert_eq!(idle(&|all| fail(all, 2, 3, 25_000)), (0, vec![false, false, true], false));
    assert_eq!(idle(&|all| link(all, 2, 1).probed_ms = None), (0, vec![false; 3], true));
    for reporting in [1, 3] {
        assert_eq!(idle(&|all| facts(all, reporting).age_ms = 0), (1, vec![true; 3], false));
    }
    let leaderless = |all: &mut [Member]| (facts(all, 3).age_ms, facts(all, 3).leader) = (0, None);
    assert_eq!(idle(&leaderless).0, 0);
    // It has hung since before the leader's first probe.
    let unprobed = |all: &mut [Member]| {
        (facts(all, 1).age_ms, facts(all, 1).is_idle) = (0, true);
        (link(all, 1, 3).heard_ms, link(all, 1, 3).probed_ms) = (Some(60_000), None);
    };
    assert_eq!(idle(&unprobed), (0, vec![false, false, true], true));
}

#[test]
fn the_report_of_a_later_version_is_readable() {
    let page = r#"{"later": 1, "programs": {"a": "later"},
        "verdict": {"state": "degraded", "survives": 1, "later": [], "problems": [
            {"cause": "later", "text": "t", "remedy": "r", "link": "page#later", "later": {}}]},
        "members": [{"id": "a", "contact": "later", "later": null, "facts": {"later": 1.5,
            "failing": ["later"], "links": [{"contact": "later", "later": 1}], "disk": {"later": 1}}}]}"#;
    let report: StatusReport = serde_json::from_str(page).unwrap();
    let problem = &report.verdict.problems[0];
    assert_eq!(problem.cause.name(), "later");
    assert_eq!(serde_json::to_value(problem).unwrap()["cause"], "later");
    assert_eq!(report.members[0].facts.as_ref().unwrap().failing, [Service::Other]);
}

#[test]
fn a_member_that_is_not_compared_is_not_healthy_but_still_votes() {
    let accuse = |all: &mut [Member]| {
        let absent = crate::not_compared(&all[2].id);
        facts(all, 1).store.differing.push(absent);
    };
    assert_eq!(verdict(accuse), "degraded 1 not-compared:n3");
}

#[test]
fn a_report_from_before_a_restart_shows_no_cut() {
    let with = |connected_ms| {
        verdict(|all| {
            facts(all, 3).age_ms = 9_000;
            link(all, 1, 3).connected_ms = Some(connected_ms);
            fail(all, 2, 3, 8_000);
        })
    };
    assert_eq!(with(300), "degraded 0 restarting:n3");
    assert_eq!(with(60_000), "degraded 0 cut-off:n3");
}

fn refuse(members: &mut [Member], from: usize, to: usize, refused: Refused) {
    let link = link(members, from, to);
    (link.contact, link.failing_ms, link.refused) = (Contact::Failed, 9_000, Some(refused));
    (link.heard_ms, link.probed_ms) = (None, None);
}

#[test]
fn a_refusal_has_the_same_name_for_every_observer() {
    use Refused::{OwnDiskIsNew, OwnDiskIsOlder, PeerHasNewDisk, PeerHasOlderDisk, Tls};
    for (of_peer, by_peer, cause) in [
        (PeerHasNewDisk, OwnDiskIsNew, "readmission"),
        (PeerHasOlderDisk, OwnDiskIsOlder, "refused"),
        (Tls, Tls, "certificate"),
    ] {
        let both_sides = |all: &mut [Member]| {
            for other in 1..=2 {
                refuse(all, other, 3, of_peer);
                refuse(all, 3, other, by_peer);
            }
        };
        let expected = format!("degraded 0 {cause}:n3");
        let at_leader = verdict(|all| {
            both_sides(all);
            all[2].facts = None;
        });
        assert_eq!(at_leader, expected);
        let at_client = verdict(|all| {
            both_sides(all);
            for member in all {
                member.contact = Contact::Connected;
            }
        });
        assert_eq!(at_client, expected);
        let at_refused = verdict(|all| {
            both_sides(all);
            (all[0].facts, all[1].facts) = (None, None);
            facts(all, 3).age_ms = 0;
        });
        let blamed = if by_peer == Tls { "n1 certificate:n2" } else { "n3" };
        assert_eq!(at_refused, format!("unavailable 0 {cause}:{blamed}"));
    }
}

#[test]
fn a_refusal_hides_no_fault_of_another_member() {
    let found = verdict(|all| {
        refuse(all, 1, 3, Refused::PeerHasNewDisk);
        all[2].facts = None;
        fail(all, 1, 2, 40);
    });
    assert_eq!(found, "unavailable 0 down:n2 readmission:n3");
}

#[test]
fn a_member_that_could_not_reconnect_must_not_stop() {
    let mut all = healthy();
    link(&mut all, 2, 3).refused = Some(Refused::Tls);
    let verdict = judge(&mut all, &Programs::new());
    assert_eq!((verdict.state, &verdict.problems[0].cause), (State::Degraded, &Cause::Certificate));
    let allowed: Vec<bool> = all.iter().map(|member| may_stop(&all, member).is_ok()).collect();
    assert_eq!(allowed, [true, false, false]);

    all[2].votes = false;
    assert!(!super::refusals::cannot_reconnect(&all, &all[1]));
    assert!(super::refusals::cannot_reconnect(&all, &all[2]));
}

#[test]
fn refused_probes_between_followers_are_no_cut() {
    let after_a_minute = |refused| {
        verdict(|all| {
            let link = link(all, 2, 3);
            (link.probed_ms, link.refused) = (Some(60_000), refused);
        })
    };
    assert!(after_a_minute(None).contains("cut-off"));
    assert!(!after_a_minute(Some(Refused::Tls)).contains("cut-off"));
}

#[test]
fn a_member_that_changes_to_tls_is_not_blamed_for_its_certificate() {
    let found = verdict(|all| {
        for other in 1..=2 {
            refuse(all, other, 3, Refused::PeerExpectsTls);
        }
        all[2].facts = None;
    });
    assert_eq!(found, "degraded 0 refused:n3");
}
