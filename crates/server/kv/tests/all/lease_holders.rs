//! Live and dead holders of leases beside slow commits, in virtual time, judged by what the clients see.

use crate::random::Random;
use driftless_kv::lease::{
    GrantId, LeaseChange, LeaseCommand, Lessor, LessorOptions, NumberedCommand, Renewal,
};
use std::collections::{BTreeMap, VecDeque};

const OPTIONS: LessorOptions = LessorOptions { grace_ms: 2_000, drift_ppm: 1_000 };
const TICK_MS: usize = 100;
const RUN_MS: u64 = 400_000;
/// Another client gets a lease after each such time, and dies at once.
const DEATH_INTERVAL_MS: u64 = 1_700;
const DEAD_TTL_MS: u64 = 30_000;

/// A client that renews its lease at a fixed time after each answer.
struct LiveClient {
    id: i64,
    interval_ms: u64,
    asks_at_ms: u64,
}

#[derive(Debug, Default)]
struct Seen {
    longest_renewal_ms: u64,
    /// The longest time for which the lease of a dead client has existed.
    longest_lease_ms: u64,
}

fn grant(lessor: &mut Lessor, id: i64, ttl_ms: u64, now_ms: u64) {
    let grant = GrantId { id, number: id.unsigned_abs() };
    lessor.on_change(LeaseChange::Granted { grant, ttl: (ttl_ms / 1_000) as i64 }, now_ms);
}

fn run(mut lessor: Lessor, commit_ms: u64, random: &mut Random) -> Seen {
    let mut clients = Vec::new();
    for id in 1..=8 {
        let ttl_ms = random.pick(&[2_000, 5_000, 10_000, 15_000, 60_000, 300_000]);
        let interval_ms = (ttl_ms * random.pick(&[33, 50, 90]) / 100_u64).next_multiple_of(100);
        grant(&mut lessor, id, ttl_ms, 0);
        clients.push(LiveClient { id, interval_ms, asks_at_ms: interval_ms });
    }
    let mut seen = Seen::default();
    let mut died_at_ms = BTreeMap::new();
    let mut commits = VecDeque::new();
    for now_ms in (0..RUN_MS).step_by(TICK_MS) {
        if now_ms.is_multiple_of(DEATH_INTERVAL_MS) {
            let id = 100 + now_ms as i64;
            grant(&mut lessor, id, DEAD_TTL_MS, now_ms);
            died_at_ms.insert(id, now_ms);
        }
        while commits.front().is_some_and(|(at_ms, _)| *at_ms <= now_ms) {
            let (_, NumberedCommand { number, command }) = commits.pop_front().unwrap();
            if let LeaseCommand::Expire(expire) = command {
                for grant in expire.leases {
                    let since_ms = died_at_ms.remove(&grant.id).expect("its client is dead");
                    assert!(now_ms >= since_ms + DEAD_TTL_MS);
                    lessor.on_change(LeaseChange::Ended(grant), now_ms);
                }
            }
            lessor.completed(number, true, now_ms);
        }
        // As in the server, the lessor continues before the waiting renewals ask again.
        while let Some(command) = lessor.poll(now_ms) {
            commits.push_back((now_ms + commit_ms, command));
        }
        for client in clients.iter_mut().filter(|client| client.asks_at_ms <= now_ms) {
            seen.longest_renewal_ms = seen.longest_renewal_ms.max(now_ms - client.asks_at_ms);
            if lessor.renew(client.id, now_ms) != Renewal::Pending {
                client.asks_at_ms = now_ms + client.interval_ms;
            }
        }
        let oldest_ms = died_at_ms.values().next().unwrap();
        seen.longest_lease_ms = seen.longest_lease_ms.max(now_ms - oldest_ms);
    }
    seen
}

#[test]
fn renewals_wait_for_no_commit_and_the_leases_of_dead_clients_end() {
    for seed in 0..100 {
        let mut random = Random(seed);
        let commit_ms = random.below(6_000);
        let seen = run(Lessor::new(1, &[], 0, 0, OPTIONS), commit_ms, &mut random);
        assert_eq!(seen.longest_renewal_ms, 0, "seed {seed}");
        // The first two slow commands stop the lease clock. A third one is in flight, and the fourth ends the lease.
        let latest_ms = DEAD_TTL_MS + OPTIONS.grace_ms + 4 * commit_ms;
        assert!(seen.longest_lease_ms <= latest_ms, "seed {seed}, {commit_ms} ms: {seen:?}");
    }
}

#[test]
fn the_model_detects_renewals_that_wait() {
    let lessor = Lessor::new(1, &[], 0, 0, OPTIONS).recording_early();
    let seen = run(lessor, 3_000, &mut Random(0));
    assert!(seen.longest_renewal_ms > 3_000, "{seen:?}");
}
