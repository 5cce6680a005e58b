//! Power failures at every disk operation, with several ways of losing data that was not
//! synced. Acknowledged records must exist, each record must exist as a whole or not at all,
//! and there must be nothing that was never written.

use super::basics::{identity, members};
use super::model::{GROUPS, Model, Step, random_step};
use crate::memory::{MemoryDisk, SplitMix64};
use crate::mutation::{Mutation, with};
use crate::{KnownPeer, Log, OpenError, Opened, Options, verify};
use driftless_raft::NodeId;

const SEGMENT_BYTES: u64 = 12 << 10;

fn options() -> Options {
    Options::small(SEGMENT_BYTES)
}

fn create(disk: &MemoryDisk) -> Result<Opened<MemoryDisk>, OpenError> {
    let groups = GROUPS.map(|group| (group, members()));
    Log::create(disk.clone(), &identity(), &groups, options())
}

fn open(disk: &MemoryDisk) -> Result<Opened<MemoryDisk>, OpenError> {
    Log::open(disk.clone(), None, options())
}

/// A workload, with the model's state before each of its steps.
fn script(seed: u64, steps: usize) -> Vec<(Step, Model)> {
    let mut random = SplitMix64::new(seed);
    let mut model = Model::new();
    let step = |_| {
        let step = random_step(&mut random, &model);
        let after = step.outcomes(&model).pop().unwrap();
        let before = std::mem::replace(&mut model, after);
        (step, before)
    };
    (0..steps).map(step).collect()
}

/// Runs the script until the power fails. Returns the states that are allowed afterwards.
fn run_until_cut(log: &mut Log<MemoryDisk>, script: &[(Step, Model)]) -> Vec<Model> {
    for (step, before) in script {
        if step.run(log).is_err() {
            return step.outcomes(before);
        }
    }
    let (step, before) = script.last().unwrap();
    vec![step.outcomes(before).pop().unwrap()]
}

/// The events of a sweep.
#[derive(Debug, Default)]
struct SweepCounts {
    cuts: u64,
    /// A record that was never acknowledged exists, as a whole.
    unacknowledged_kept: u64,
    /// A record that was never acknowledged was lost.
    unacknowledged_lost: u64,
    torn: u64,
    cut_again: u64,
    failures: Vec<String>,
}

/// Simulates a power failure on a copy of the disk, and opens the log. The power may fail
/// again meanwhile.
fn crash_and_open(disk: &MemoryDisk, seed: u64, allowed: &[Model], counts: &mut SweepCounts) {
    let disk = disk.fork();
    let mut random = SplitMix64::new(seed);
    disk.crash(random.next_u64());
    counts.torn += u64::from(verify(&disk).end.is_some_and(|end| end.is_torn));
    while random.chance(40) {
        disk.power_cut_after(random.below(40));
        if open(&disk).is_err() {
            counts.cut_again += 1;
        }
        disk.crash(random.next_u64());
    }
    let mut opened = match open(&disk) {
        Ok(opened) => opened,
        Err(error) => {
            counts.failures.push(format!("refused: {error}"));
            return;
        }
    };
    let found = Model::of(&opened);
    match allowed.iter().position(|model| *model == found) {
        None => {
            counts.failures.push("this content was never written".to_owned());
            return;
        }
        Some(0) => counts.unacknowledged_lost += u64::from(allowed.len() > 1),
        Some(_) => counts.unacknowledged_kept += 1,
    }
    // The log continues from there, and new records are durable too.
    let step = loop {
        let step = random_step(&mut random, &found);
        if matches!(step, Step::Append(_)) {
            break step;
        }
    };
    step.run(&mut opened.log).unwrap();
    drop(opened);
    disk.crash(random.next_u64());
    let expected = step.outcomes(&found).pop().unwrap();
    match open(&disk) {
        Ok(opened) if Model::of(&opened) == expected => {}
        Ok(_) => counts.failures.push("an acknowledged record is lost".to_owned()),
        Err(error) => counts.failures.push(format!("refused after the second crash: {error}")),
    }
}

fn sweep(script_seed: u64, steps: usize, crashes: u64) -> SweepCounts {
    let script = script(script_seed, steps);
    let mut counts = SweepCounts::default();
    let fresh = MemoryDisk::new();
    drop(create(&fresh).unwrap());
    for operations in 0.. {
        let disk = fresh.fork();
        let mut log = open(&disk).unwrap().log;
        disk.power_cut_after(operations);
        let allowed = run_until_cut(&mut log, &script);
        let is_cut = disk.is_off();
        drop(log);
        for seed in 0..crashes {
            counts.cuts += 1;
            crash_and_open(&disk, operations << 8 | seed, &allowed, &mut counts);
        }
        if !is_cut {
            break;
        }
    }
    counts
}

#[test]
fn acknowledged_records_survive_a_power_failure_at_any_operation() {
    let mut all = SweepCounts::default();
    for script_seed in 0..12 {
        let counts = sweep(script_seed, 40, 4);
        assert!(counts.failures.is_empty(), "script {script_seed}: {:?}", counts.failures);
        all.cuts += counts.cuts;
        all.unacknowledged_kept += counts.unacknowledged_kept;
        all.unacknowledged_lost += counts.unacknowledged_lost;
        all.torn += counts.torn;
        all.cut_again += counts.cut_again;
    }
    println!("{all:?}");
    assert!(all.cuts > 5_000);
    let unacknowledged = all.unacknowledged_kept.min(all.unacknowledged_lost);
    let least = unacknowledged.min(all.torn).min(all.cut_again);
    assert!(least > 100, "{all:?}");
}

#[test]
fn a_created_log_survives_a_power_failure() {
    let (mut absent, mut present) = (0, 0);
    for operations in 0.. {
        let disk = MemoryDisk::new();
        disk.power_cut_after(operations);
        let is_done = create(&disk).is_ok() && !disk.is_off();
        for seed in 0..8 {
            let disk = disk.fork();
            disk.crash(seed);
            let opened = if Log::exists(&disk).unwrap() {
                present += 1;
                open(&disk)
            } else {
                absent += 1;
                assert!(!is_done, "an acknowledged log is lost");
                assert!(matches!(open(&disk), Err(OpenError::NotFound)));
                create(&disk)
            };
            assert_eq!(Model::of(&opened.unwrap()), Model::new());
        }
        if is_done {
            break;
        }
    }
    assert!(absent > 20 && present > 5, "{absent} {present}");
}

/// Each sync of a workload fails once, of a file or a directory. The member restarts and reads
/// the page cache. Records that are acknowledged afterwards must survive a power failure,
/// although earlier ones never reached the disk.
#[test]
fn acknowledged_records_survive_any_failed_sync() {
    let fresh = MemoryDisk::new();
    drop(create(&fresh).unwrap());
    let mut failed = 0;
    for script_seed in 0..12 {
        let script = script(script_seed, 40);
        for syncs in 0.. {
            let disk = fresh.fork();
            let mut log = open(&disk).unwrap().log;
            disk.fail_syncs_after(syncs, 1);
            let allowed = run_until_cut(&mut log, &script);
            let is_over = disk.counters().failed_syncs == 0;
            drop(log);
            if is_over {
                break;
            }
            failed += 1;
            let context = format!("script {script_seed}, sync {syncs}");
            // The restart may encounter another failed sync.
            disk.fail_syncs_after(syncs % 12, 1);
            drop(open(&disk));
            disk.fail_syncs(0);
            let opened = open(&disk).unwrap_or_else(|error| panic!("{context}: {error}"));
            assert!(allowed.contains(&Model::of(&opened)), "{context}");
            drop(opened);
            let mut counts = SweepCounts::default();
            for seed in 0..4 {
                let disk = disk.fork();
                let found = {
                    let mut opened = open(&disk).unwrap();
                    let found = Model::of(&opened);
                    let mut random = SplitMix64::new(seed);
                    let step = random_step(&mut random, &found);
                    step.run(&mut opened.log).unwrap();
                    step.outcomes(&found).pop().unwrap()
                };
                crash_and_open(&disk, seed, &[found], &mut counts);
            }
            assert!(counts.failures.is_empty(), "{context}: {:?}", counts.failures);
        }
    }
    assert!(failed > 300, "{failed}");
}

/// The file of peers is updated in place. After any two consecutive power failures, one of its
/// copies must be intact.
#[test]
fn known_peers_survive_repeated_power_failures() {
    let known = |nonce| KnownPeer { incarnation: 8, nonce, ..KnownPeer::default() };
    let fresh = MemoryDisk::new();
    let mut log = create(&fresh).unwrap().log;
    // The peers need more than one sector, because a single one is never torn.
    for peer in 2..=20 {
        log.remember_peer(NodeId(peer), known(0)).unwrap();
    }
    drop(log);
    let (mut before, mut now) = (0, 0);
    for seed in 0..500 {
        let disk = fresh.fork();
        let mut random = SplitMix64::new(seed);
        let mut nonce = 0;
        for next in 1..6 {
            let opened = open(&disk);
            let mut log = opened.unwrap_or_else(|error| panic!("seed {seed}: {error}")).log;
            let found = log.known_peers()[&NodeId(2)].nonce;
            assert!(found == nonce || found + 1 == next, "seed {seed}: {found}");
            (before, now) = (before + u64::from(found == nonce), now + u64::from(found != nonce));
            disk.power_cut_after(random.below(8));
            let is_written = log.remember_peer(NodeId(2), known(next)).is_ok();
            nonce = if is_written { next } else { found };
            disk.crash(random.next_u64());
        }
    }
    assert!(before.min(now) > 100, "{before} {now}");
}

/// Mutation 34.
#[test]
fn a_missing_directory_sync_is_detected() {
    let counts = with(Mutation::DirectoryNotSynced, || sweep(0, 40, 4));
    assert!(!counts.failures.is_empty(), "{counts:?}");
}
