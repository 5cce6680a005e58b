//! Seeded clusters with known faults, whose facts are as noisy and as old as real ones.

use crate::*;
use fastrand::Rng;

const FAULTS: [Cause; 8] = [
    Cause::Down,
    Cause::Hung,
    Cause::CutOff,
    Cause::FullDisk,
    Cause::SlowDisk,
    Cause::LittleCpu,
    Cause::Behind,
    Cause::Certificate,
];

/// The member 0 leads. Each fault has lasted for `LASTS_MS`.
struct Model {
    faults: Vec<Option<Cause>>,
    observer: usize,
    entries_per_ms: u64,
}

const LASTS_MS: u64 = 20_000;

impl Model {
    /// A minority of the members has a fault. The observer and the leader have none.
    fn new(random: &mut Rng) -> Self {
        let size = random.usize(3..=7);
        let (mut faults, observer) = (vec![None; size], random.usize(..size));
        for _ in 0..random.usize(..=(size - 1) / 2) {
            faults[random.usize(..size)] = random.choice(FAULTS);
        }
        (faults[0], faults[observer]) = (None, None);
        Self { faults, observer, entries_per_ms: random.u64(..50) + 1 }
    }

    fn committed(&self, ago_ms: u64) -> u64 {
        (1_000_000 - ago_ms) * self.entries_per_ms
    }

    fn link(&self, random: &mut Rng, from: usize, to: usize) -> Link {
        let talk = from == 0 || to == 0;
        let working = Link {
            to: to.to_string(),
            contact: Contact::Connected,
            heard_ms: Some(if talk { random.u64(..150) } else { 900_000 }),
            probed_ms: Some(random.u64(..5_000)),
            ..Link::default()
        };
        let silent = Link {
            heard_ms: working.heard_ms.map(|ms| ms + LASTS_MS),
            probed_ms: working.probed_ms.map(|ms| ms + LASTS_MS),
            ..working.clone()
        };
        match self.faults[to] {
            Some(Cause::Down) => Link { contact: Contact::Refused, failing_ms: LASTS_MS, ..silent },
            Some(Cause::Hung) => silent,
            // It cannot send, but answers on the connections that others open.
            Some(Cause::CutOff) => Link { probed_ms: working.probed_ms, ..silent },
            _ => working,
        }
    }

    fn facts(&self, random: &mut Rng, id: usize) -> Facts {
        let fault = self.faults[id].clone();
        let age_ms = match fault {
            Some(Cause::Down | Cause::Hung | Cause::CutOff) => LASTS_MS + 500,
            _ if id == self.observer => 0,
            _ => random.u64(1..2_000),
        };
        // Most faults also make the member lag.
        let lags = fault.as_ref().is_some_and(|it| *it != Cause::Certificate);
        let lag_ms = if lags { 9_000 } else { random.u64(..500) };
        let sampled_ms = age_ms + random.u64(..1_000);
        let slow_s = |random: &mut Rng, is| if is { random.u32(4..=10) } else { random.u32(..4) };
        let is_starved = fault == Some(Cause::LittleCpu);
        let others = (0..self.faults.len()).filter(|to| *to != id);
        Facts {
            age_ms,
            uptime_s: 1_000,
            version: "0.2.0".into(),
            role: if id == 0 { "leader" } else { "follower" }.into(),
            leader: Some("0".into()),
            heartbeat_ms: 100,
            log: Log {
                committed: self.committed(age_ms),
                applied: self.committed(age_ms + lag_ms),
                committed_before: (0..11).map(|s| self.committed(sampled_ms + s * 1000)).collect(),
                ..Log::default()
            },
            links: others.map(|to| self.link(random, id, to)).collect(),
            round_trip_ms: (id != 0).then(|| if is_starved { 90.0 } else { random.f64() * 40.0 }),
            round_trips: 10,
            disk: Disk {
                sync_ms: Some(70.0),
                slow_s: slow_s(random, is_starved || fault == Some(Cause::SlowDisk)),
                is_full: fault == Some(Cause::FullDisk),
                is_stalled: false,
            },
            starved_s: slow_s(random, is_starved),
            certificates: vec![Certificate {
                option: "--cert-file".into(),
                lifetime_s: 365 * 86_400,
                left_s: if fault == Some(Cause::Certificate) { 86_400 } else { 99 * 86_400 },
            }],
            ..Facts::default()
        }
    }
}

#[test]
fn each_fault_is_named_and_nothing_else() {
    for seed in 0..5_000 {
        let random = &mut Rng::with_seed(seed);
        let model = Model::new(random);
        let size = model.faults.len();
        let member = |id: usize| Member {
            id: id.to_string(),
            client_urls: vec![format!("http://{id}")],
            votes: true,
            facts: Some(model.facts(random, id)),
            ..Member::default()
        };
        let verdict = judge(&mut (0..size).map(member).collect::<Vec<_>>(), &Programs::new());

        let faults = model.faults.iter().enumerate();
        let mut expected: Vec<_> =
            faults.filter_map(|(id, it)| Some((it.clone()?, Some(id.to_string())))).collect();
        let mut found: Vec<_> =
            verdict.problems.into_iter().map(|it| (it.cause, it.member)).collect();
        expected.sort();
        found.sort();
        assert_eq!(found, expected, "seed {seed}");
        let has_failed = |cause: &Cause| *cause <= Cause::FullDisk || *cause == Cause::Behind;
        let failed = expected.iter().filter(|(cause, _)| has_failed(cause)).count();
        assert_eq!(verdict.survives as usize, (size - 1) / 2 - failed, "seed {seed}");
        assert_eq!(verdict.state == State::Healthy, expected.is_empty(), "seed {seed}");
    }
}
