//! The lessor of one leader, step by step.

use driftless_kv::Command;
use driftless_kv::lease::{
    Checkpoint, Expire, GrantId, LeaseChange, LeaseCommand, LeaseState, Lessor, LessorOptions,
    NumberedCommand, Renewal,
};
use std::collections::{BTreeSet, VecDeque};

const OPTIONS: LessorOptions = LessorOptions { grace_ms: 2_000, drift_ppm: 1_000 };

fn grant(id: i64) -> GrantId {
    GrantId { id, number: id.unsigned_abs() }
}

fn granted(lessor: &mut Lessor, id: i64, ttl: i64, now_ms: u64) {
    lessor.on_change(LeaseChange::Granted { grant: grant(id), ttl }, now_ms);
}

/// A lessor without leases that began at time 0, at time 2,000. It records expiries after three seconds.
fn lessor() -> Lessor {
    let mut lessor = Lessor::new(1, &[], 0, 0, OPTIONS).recording_early();
    assert_eq!(run(&mut lessor, 0, 2_000), []);
    lessor
}

/// Polls at the requested times from `from_ms` to `until_ms`. All commands succeed at once. Returns them
/// with their times.
fn run(lessor: &mut Lessor, from_ms: u64, until_ms: u64) -> Vec<(u64, LeaseCommand)> {
    run_with(lessor, from_ms, until_ms, &mut Cluster::default())
}

/// The executor of the commands.
#[derive(Default)]
struct Cluster {
    /// The time between the proposal and the result.
    takes_ms: u64,
    /// The part of it in which it executes no other command.
    executes_ms: u64,
    keys_per_lease: u64,
    most_in_flight: usize,
}

/// Runs the lessor with this cluster, and returns the commands with the times at which they are executed.
fn run_with(
    lessor: &mut Lessor,
    from_ms: u64,
    until_ms: u64,
    cluster: &mut Cluster,
) -> Vec<(u64, LeaseCommand)> {
    let mut executed = Vec::new();
    let mut in_flight = VecDeque::new();
    let mut ended = BTreeSet::new();
    let mut now_ms = from_ms;
    while now_ms <= until_ms {
        loop {
            while let Some((at_ms, _)) = in_flight.front()
                && *at_ms <= now_ms
                && let Some((at_ms, NumberedCommand { number, command })) = in_flight.pop_front()
            {
                let command = cluster.execute(command, &mut ended);
                if let LeaseCommand::Expire(expire) = &command {
                    for grant in &expire.leases {
                        lessor.on_change(LeaseChange::Ended(*grant), now_ms);
                    }
                }
                lessor.completed(number, true, now_ms);
                executed.push((at_ms, command));
            }
            let Some(command) = lessor.poll(now_ms) else { break };
            let last_ms = in_flight.back().map_or(0, |(at_ms, _)| *at_ms);
            let done_ms = (now_ms + cluster.takes_ms).max(last_ms + cluster.executes_ms);
            in_flight.push_back((done_ms, command));
            cluster.most_in_flight = cluster.most_in_flight.max(in_flight.len());
        }
        let next_ms = in_flight.front().map_or(u64::MAX, |(at_ms, _)| *at_ms);
        now_ms = lessor.next_poll_ms().min(next_ms).max(now_ms + 1);
    }
    executed
}

impl Cluster {
    /// Returns the command with only those leases that it ends.
    fn execute(&self, command: LeaseCommand, ended: &mut BTreeSet<GrantId>) -> LeaseCommand {
        let LeaseCommand::Expire(mut expire) = command else { return command };
        let mut keys = 0;
        expire.leases.retain(|grant| {
            let ends = keys < expire.keys_max && ended.insert(*grant);
            keys += if ends { self.keys_per_lease } else { 0 };
            ends
        });
        LeaseCommand::Expire(expire)
    }
}

/// The times at which leases end.
fn ends(commands: &[(u64, LeaseCommand)]) -> Vec<(u64, i64)> {
    let expired = |(at_ms, command): &(u64, LeaseCommand)| match command {
        LeaseCommand::Expire(expire) => expire.leases.iter().map(|g| (*at_ms, g.id)).collect(),
        _ => Vec::new(),
    };
    commands.iter().flat_map(expired).collect()
}

fn records(command: &LeaseCommand) -> &[(GrantId, Option<u64>)] {
    match command {
        LeaseCommand::Checkpoint(checkpoint) => &checkpoint.records,
        other => panic!("{other:?}"),
    }
}

/// The number and the leases of a command that ends leases.
fn expire(command: Option<NumberedCommand>) -> (u64, Vec<GrantId>) {
    match command {
        Some(NumberedCommand { number, command: LeaseCommand::Expire(Expire { leases, .. }) }) => {
            (number, leases)
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_lease_ends_when_its_ttl_has_passed() {
    let mut lessor = lessor();
    granted(&mut lessor, 1, 2, 2_000);
    granted(&mut lessor, 2, 1, 2_000);
    assert_eq!(lessor.remaining_s(1, 2_000), Some(2));
    assert_eq!(lessor.remaining_s(1, 2_010), Some(1));
    // A clock may be too fast by a thousandth.
    assert_eq!(ends(&run(&mut lessor, 2_000, 9_000)), [(3_003, 2), (4_004, 1)]);
    assert_eq!(lessor.remaining_s(1, 9_000), None);
}

#[test]
fn frequent_renewals_need_no_commands() {
    let mut lessor = lessor();
    granted(&mut lessor, 1, 5, 2_000);
    for step in 1..20 {
        let now_ms = 2_000 + step * 2_500;
        assert_eq!(run(&mut lessor, now_ms - 2_499, now_ms), []);
        assert_eq!(lessor.renew(1, now_ms), Renewal::Renewed { ttl: 5 });
    }
    let end_ms = 2_000 + 19 * 2_500 + 5_007;
    assert_eq!(ends(&run(&mut lessor, end_ms - 5_006, end_ms + 900)), [(end_ms, 1)]);
    assert_eq!(lessor.renew(1, end_ms), Renewal::NotFound);
}

#[test]
fn the_expiry_of_an_idle_lease_is_recorded_until_it_is_renewed() {
    let mut lessor = lessor();
    granted(&mut lessor, 1, 60, 2_000);
    let commands = run(&mut lessor, 2_000, 12_900);
    let [(recorded_ms, record), (clock_ms, clock)] = &commands[..] else { panic!("{commands:?}") };
    assert_eq!((*recorded_ms, records(record)), (5_000, &[(grant(1), Some(62_062))][..]));
    assert_eq!((*clock_ms, records(clock)), (9_000, &[][..]));
    assert_eq!(run(&mut lessor, 12_900, 14_000).len(), 1);

    assert_eq!(lessor.renew(1, 14_100), Renewal::Pending);
    assert_eq!(lessor.renew(1, 14_100), Renewal::Pending);
    let release = lessor.poll(14_100).expect("a checkpoint");
    assert_eq!(records(&release.command), [(grant(1), None)]);
    assert_eq!(lessor.renew(1, 14_100), Renewal::Pending);
    // It is repeated if the result is unknown.
    lessor.completed(release.number, false, 14_200);
    assert_eq!(lessor.renew(1, 14_100), Renewal::Pending);
    assert_eq!(lessor.poll(14_250), None);
    let again = lessor.poll(14_300).expect("a checkpoint");
    assert_eq!(records(&again.command), [(grant(1), None)]);
    lessor.completed(release.number, true, 14_305);
    assert_eq!(lessor.renew(1, 14_100), Renewal::Pending, "that result was already known");
    lessor.completed(again.number, true, 14_310);
    assert_eq!(lessor.renew(1, 14_100), Renewal::Renewed { ttl: 60 });
    assert_eq!(lessor.remaining_s(1, 14_100), Some(60));

    assert_eq!(run(&mut lessor, 14_310, 20_000).len(), 1);
    lessor.on_change(LeaseChange::Ended(grant(1)), 20_000);
    assert_eq!(run(&mut lessor, 20_000, 60_000), [], "there is nothing to record");
}

#[test]
fn an_expiry_is_recorded_five_minutes_after_the_last_renewal() {
    let mut lessor = Lessor::new(1, &[], 0, 0, OPTIONS);
    granted(&mut lessor, 1, 3_600, 0);
    assert_eq!(run(&mut lessor, 0, 299_000), []);
    assert_eq!(lessor.renew(1, 299_000), Renewal::Renewed { ttl: 3_600 });
    let commands = run(&mut lessor, 299_000, 600_000);
    let [(599_000, record)] = &commands[..] else { panic!("{commands:?}") };
    assert_eq!(records(record), [(grant(1), Some(3_902_602))]);
}

#[test]
fn a_new_lessor_continues_with_the_recorded_expiry() {
    let lease = |id, expiry_ms| LeaseState { grant: grant(id), ttl: 30, expiry_ms };
    let leases = [lease(1, Some(107_000)), lease(2, None), lease(3, Some(90_000))];
    let mut lessor = Lessor::new(2, &leases, 100_000, 5_000, OPTIONS);
    assert_eq!(lessor.remaining_s(1, 5_000), Some(6));
    assert_eq!(lessor.renew(3, 5_100), Renewal::Pending);
    let all = run(&mut lessor, 5_100, 60_000);
    // The third lease was renewed in the grace period.
    assert_eq!(ends(&all), [(12_000, 1), (35_032, 2), (35_132, 3)]);
    let clocks = all.iter().filter_map(|(_, command)| match command {
        LeaseCommand::Checkpoint(Checkpoint { term: 2, clock_ms, .. }) => Some(*clock_ms),
        _ => None,
    });
    let clocks: Vec<u64> = clocks.collect();
    assert!(clocks.is_sorted() && clocks[0] > 100_000, "{clocks:?}");
}

#[test]
fn clients_can_renew_first_after_a_change_of_leader_or_a_stall() {
    let expired = LeaseState { grant: grant(1), ttl: 5, expiry_ms: Some(1) };
    let mut lessor = Lessor::new(2, &[expired], 100_000, 5_000, OPTIONS);
    assert_eq!(ends(&run(&mut lessor, 5_000, 8_000)), [(7_000, 1)]);

    granted(&mut lessor, 2, 5, 8_000);
    granted(&mut lessor, 3, 5, 8_000);
    assert_eq!(lessor.poll(8_100), None);
    // The process is suspended for a minute.
    assert_eq!(lessor.poll(68_100), None);
    assert_eq!(lessor.renew(2, 69_000), Renewal::Renewed { ttl: 5 });
    assert_eq!(ends(&run(&mut lessor, 69_000, 80_000)), [(73_007, 3), (74_007, 2)]);
}

/// For example because the disks do not respond. A renewal that needs the command waits for it.
#[test]
fn clients_can_renew_first_after_a_command_was_stalled() {
    let mut lessor = lessor();
    granted(&mut lessor, 1, 6, 2_000);
    assert_eq!(run(&mut lessor, 2_000, 6_000).len(), 1, "the expiry is recorded");
    assert_eq!(lessor.renew(1, 6_100), Renewal::Pending);
    let release = lessor.poll(6_100).expect("a checkpoint");
    for now_ms in (6_500..16_000).step_by(500) {
        assert_eq!(lessor.poll(now_ms), None);
    }
    // The lease would have ended at 12,108.
    lessor.completed(release.number, true, 16_000);
    assert_eq!(lessor.poll(16_000), None);
    assert_eq!(lessor.renew(1, 16_100), Renewal::Renewed { ttl: 6 });
    assert_eq!(ends(&run(&mut lessor, 16_100, 30_000)), [(22_108, 1)]);
}

#[test]
fn a_hundred_thousand_idle_leases_can_be_renewed_at_once() {
    let idle = |id| LeaseState { grant: grant(id), ttl: 60, expiry_ms: Some(50_000) };
    let leases: Vec<LeaseState> = (1..=101_000).map(idle).collect();
    let mut lessor = Lessor::new(2, &leases, 0, 0, OPTIONS);
    run(&mut lessor, 0, 2_000);
    for id in 1..=101_000 {
        assert_eq!(lessor.renew(id, 2_000), Renewal::Pending);
    }
    for (at_ms, command) in run(&mut lessor, 2_000, 2_200) {
        assert!(records(&command).len() <= 2_000);
        let LeaseCommand::Checkpoint(Checkpoint { clock_ms, .. }) = command else { panic!() };
        assert!(clock_ms <= at_ms, "the lease clock is ahead");
    }
    for id in 1..=101_000 {
        assert_eq!(lessor.renew(id, 2_200), Renewal::Renewed { ttl: 60 });
    }
}

/// Keep-alives with long intervals need a checkpoint each time.
#[test]
fn a_few_renewals_do_not_wait_for_each_other() {
    let idle = |id| LeaseState { grant: grant(id), ttl: 60, expiry_ms: Some(50_000) };
    let leases: Vec<LeaseState> = (1..=1_000).map(idle).collect();
    let mut lessor = Lessor::new(2, &leases, 0, 0, OPTIONS);
    run(&mut lessor, 0, 2_000);
    for id in 1..=5_i64 {
        let now_ms = 2_000 + id.unsigned_abs();
        assert_eq!(lessor.renew(id, now_ms), Renewal::Pending);
        assert_eq!(run(&mut lessor, now_ms, now_ms).len(), 1);
        assert_eq!(lessor.renew(id, now_ms), Renewal::Renewed { ttl: 60 });
    }
    // Under load, they share one checkpoint every 100 ms.
    let mut checkpoints = 0;
    for id in 6..=1_000_i64 {
        let now_ms = 2_000 + id.unsigned_abs();
        assert_eq!(lessor.renew(id, now_ms), Renewal::Pending);
        checkpoints += run(&mut lessor, now_ms, now_ms).len();
    }
    assert!((9..=11).contains(&checkpoints), "{checkpoints}");
}

#[test]
fn a_lease_cannot_be_renewed_after_its_end_was_proposed() {
    let mut lessor = lessor();
    for id in 1..=3 {
        granted(&mut lessor, id, 1, 2_000);
    }
    assert_eq!(lessor.poll(2_500), None);
    // The deadline has passed, but nothing was proposed.
    assert_eq!(lessor.renew(1, 3_010), Renewal::Renewed { ttl: 1 });
    let (first, leases) = expire(lessor.poll(3_010));
    assert_eq!(leases, [grant(2), grant(3)]);
    assert_eq!(lessor.renew(2, 3_020), Renewal::Pending);
    assert_eq!(lessor.poll(3_100), None, "their end is proposed once");
    lessor.completed(first, false, 3_200);
    assert_eq!(lessor.renew(2, 3_250), Renewal::Pending);
    assert_eq!(lessor.poll(3_299), None);
    let (second, leases) = expire(lessor.poll(3_300));
    assert_eq!(leases, [grant(2), grant(3)]);
    // Only one of them ended, because of its many keys.
    lessor.on_change(LeaseChange::Ended(grant(2)), 3_310);
    lessor.completed(second, true, 3_310);
    assert_eq!(lessor.renew(2, 3_320), Renewal::NotFound);
    assert_eq!(lessor.renew(3, 3_320), Renewal::Pending);
    assert_eq!(ends(&run(&mut lessor, 3_320, 5_000)), [(3_320, 3), (4_013, 1)]);
}

/// The second command has a result first, and the first one is repeated.
#[test]
fn leases_end_while_earlier_commands_are_in_flight() {
    let mut lessor = lessor();
    granted(&mut lessor, 1, 1, 2_000);
    granted(&mut lessor, 2, 1, 2_010);
    granted(&mut lessor, 3, 1, 2_020);
    assert_eq!(lessor.poll(2_500), None);
    let (first, leases) = expire(lessor.poll(3_003));
    assert_eq!(leases, [grant(1)]);
    let (second, leases) = expire(lessor.poll(3_013));
    assert_eq!(leases, [grant(2)]);
    lessor.on_change(LeaseChange::Ended(grant(2)), 3_015);
    lessor.completed(second, true, 3_015);
    assert_eq!(
        (lessor.renew(1, 3_016), lessor.renew(2, 3_016)),
        (Renewal::Pending, Renewal::NotFound)
    );
    lessor.completed(first, false, 3_020);
    let (_, leases) = expire(lessor.poll(3_120));
    assert_eq!(leases, [grant(1), grant(3)]);
}

/// Expiries are recorded and renewals released while leases end.
#[test]
fn only_one_checkpoint_is_in_flight() {
    let idle = |id| LeaseState { grant: grant(id), ttl: 60, expiry_ms: Some(50_000) };
    let mut lessor = Lessor::new(2, &[idle(1), idle(2)], 0, 0, OPTIONS);
    granted(&mut lessor, 3, 1, 1_000);
    assert_eq!(run(&mut lessor, 1_000, 1_000).len(), 1, "the lease clock is replicated");
    assert_eq!(lessor.renew(1, 1_900), Renewal::Pending);
    let release = lessor.poll(1_900).expect("a checkpoint");
    assert_eq!(records(&release.command), [(grant(1), None)]);
    assert_eq!(lessor.renew(2, 1_910), Renewal::Pending);
    assert_eq!(lessor.poll(2_002), None);
    let (_, leases) = expire(lessor.poll(2_010));
    assert_eq!(leases, [grant(3)]);
    assert_eq!(lessor.poll(2_500), None);
    lessor.completed(release.number, true, 2_510);
    let release = lessor.poll(2_510).expect("a checkpoint");
    assert_eq!(records(&release.command), [(grant(2), None)]);
}

/// Without keys and with ten keys each, on fast and on slow disks.
#[test]
fn many_leases_end_within_a_second_in_small_commands() {
    for (leases, keys_per_lease) in [(100_000, 0), (10_000, 10)] {
        for takes_ms in [0, 1, 20, 100] {
            let mut lessor = lessor();
            for id in 1..=leases {
                granted(&mut lessor, id, 10, 2_000);
            }
            let mut cluster = Cluster { takes_ms, keys_per_lease, ..Cluster::default() };
            let commands = run_with(&mut lessor, 2_000, 14_000, &mut cluster);
            let ends = ends(&commands);
            assert_eq!(ends.len() as i64, leases);
            let last_ms = ends.iter().map(|(at_ms, _)| *at_ms).max();
            assert!(last_ms < Some(13_000), "{leases} leases, {takes_ms} ms: {last_ms:?}");
            assert!(ends.iter().all(|(at_ms, _)| *at_ms >= 12_012));
            for (_, command) in &commands {
                assert!(Command::Lease(command.clone()).encode().len() < 50_000);
            }
            // Other requests are executed in between.
            let is_expire =
                |(_, command): &&(u64, LeaseCommand)| matches!(command, LeaseCommand::Expire(_));
            let times: Vec<u64> =
                commands.iter().filter(is_expire).map(|(at_ms, _)| *at_ms).collect();
            let busiest = times
                .iter()
                .map(|from| times.iter().filter(|at| (*from..from + 20).contains(*at)).count());
            assert!(busiest.max() <= Some(16), "{takes_ms} ms");
        }
    }
}

#[test]
fn commands_do_not_pile_up_if_the_members_are_busy() {
    let mut lessor = lessor();
    for id in 1..=50_000 {
        granted(&mut lessor, id, 10, 2_000);
    }
    let mut cluster = Cluster { takes_ms: 5, executes_ms: 5, ..Cluster::default() };
    let ends = ends(&run_with(&mut lessor, 2_000, 14_000, &mut cluster));
    assert_eq!(ends.len(), 50_000);
    assert!(ends.iter().all(|(at_ms, _)| *at_ms < 12_600), "they are never idle");
    assert!((2..=12).contains(&cluster.most_in_flight), "{}", cluster.most_in_flight);
}

#[test]
fn a_lease_ends_in_time_while_many_others_are_renewed() {
    const RENEWED: i64 = 100_000;
    let mut lessor = lessor();
    for id in 1..=RENEWED + 1 {
        granted(&mut lessor, id, 5, 2_000);
    }
    // Every 2.5 seconds, which needs no commands.
    let mut commands = Vec::new();
    for step in 1..=600 {
        let now_ms = 2_000 + step * 10;
        commands.extend(run(&mut lessor, now_ms - 9, now_ms));
        let first = 1 + (step % 250) as i64 * 400;
        for id in first..first + 400 {
            assert_eq!(lessor.renew(id, now_ms), Renewal::Renewed { ttl: 5 });
        }
    }
    assert_eq!(ends(&commands), [(7_007, RENEWED + 1)]);
    assert!(commands.len() < 5, "{}", commands.len());
}
