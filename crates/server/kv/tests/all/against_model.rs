//! Random histories: every reply, every read at every revision and every event must match the
//! model.

use crate::checkpoints::{load, save};
use crate::comparison::compared;
use crate::conversion::convert;
use crate::eviction::{evicting, transfer_all};
use crate::model::Model;
use crate::random::Random;
use crate::support::{all_events, apply, apply_all, snapshot};
use driftless_kv::{ApplyError, Command, RangeRequest, Reader, Store};
use driftless_machine::StateMachine;
use std::sync::atomic::Ordering::Relaxed;

fn check_reads(random: &mut Random, reader: &Reader, model: &Model, context: &str) {
    let ranges: Vec<_> = (0..4).map(|_| random.range(model.revision)).collect();
    for range in ranges {
        let expected = model.range(&range);
        let found = reader.range(&range).map_err(ApplyError::from);
        assert_eq!(found, expected, "{range:?}, {context}");
        if let Some(short) = reader.range_if_short(&range) {
            assert_eq!(short.map_err(ApplyError::from), expected, "{range:?}, {context}");
        }
    }
    for revision in model.compacted.max(1)..=model.revision {
        let everything = RangeRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            revision,
            ..RangeRequest::default()
        };
        let found = reader.range(&everything).expect("not compacted");
        assert_eq!(found.kvs, model.state(revision), "at revision {revision}, {context}");
    }
}

fn check_events(reader: &Reader, model: &Model, context: &str) {
    for from in 0..=model.revision + 1 {
        let Some(expected) = model.events(from) else {
            let compacted = reader.events(from, 1, 1).expect_err("compacted");
            assert_eq!(compacted.compact_revision, model.compacted, "{context}");
            continue;
        };
        assert_eq!(all_events(reader, from), expected, "events from {from}, {context}");
        for event in &expected {
            assert_eq!(reader.prev_kv(event), model.prev_kv(event), "{event:?}, {context}");
        }
    }
}

#[test]
fn random_histories_match_the_model() {
    compare_histories(3);
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn many_random_histories_match_the_model() {
    compare_histories(30);
}

fn compare_histories(hundreds: u64) {
    let (mut applied, mut refused, mut compactions, mut evicted_reads) = (0, 0, 0, 0);
    for seed in 0..100 * hundreds {
        let mut random = Random(seed);
        // With small segments a history spans several, which are freed while it runs.
        let segment_bytes = random.pick(&[96, 256, 4096]);
        let resident_bytes = if seed % 2 == 0 { 0 } else { usize::MAX };
        let (mut store, disk) = evicting(segment_bytes, resident_bytes);
        disk.is_uncached.store(seed % 4 == 0, Relaxed);
        let mut batched = Store::new();
        let reader = store.reader();
        let mut model = Model::new();
        let mut history = Vec::new();
        for step in 0..random.below(60) {
            let context = format!("seed {seed}, step {step}");
            let command = random.command(model.revision);
            history.push(command.clone());
            let expected = model.apply(&command);
            compactions += u64::from(matches!(command, Command::Compact(_)) && expected.is_ok());
            applied += u64::from(expected.is_ok());
            refused += u64::from(expected.is_err());
            assert_eq!(apply(&mut store, command.clone()), expected, "{command:?}, {context}");
            assert_eq!(reader.revision(), model.revision, "{context}");
            assert_eq!(reader.compact_revision(), model.compacted, "{context}");
            if step % 3 == 0 {
                transfer_all(&store);
            }
            if random.one_in(8) {
                check_reads(&mut random, &reader, &model, &context);
            }
        }
        let context = format!("seed {seed}, in the end");
        check_reads(&mut random, &reader, &model, &context);
        check_events(&reader, &model, &context);
        assert_eq!(reader.key_count(), model.state(i64::MAX).len() as u64, "{context}");

        // The same commands in one batch, with little compaction work done, give the same
        // state, and a snapshot of it the same bytes.
        apply_all(&mut batched, &history);
        assert_eq!(batched.reader().hash(0), reader.hash(0), "{context}");
        let bytes = snapshot(&mut store, 100);
        assert_eq!(snapshot(&mut batched, 1 << 20), bytes, "{context}");
        evicted_reads += disk.reads.load(Relaxed);
        assert_eq!(compared(&mut store), compared(&mut batched), "{context}");
        let checkpoint = save(&mut store);
        let mut restored = disk.after_power_cut(&mut random).store(segment_bytes, resident_bytes);
        if seed % 5 == 0 {
            restored.restore(&mut &bytes[..]).expect("a whole snapshot");
        } else if seed % 5 < 4 {
            let converted = convert(&restored, &bytes, 1 + random.below(300) as usize).unwrap();
            load(&mut restored, &converted.bytes).expect("a converted snapshot")();
        } else {
            load(&mut restored, &checkpoint.bytes).expect("a whole checkpoint")();
        }
        assert_eq!(compared(&mut restored), compared(&mut batched), "{context}");
        let reader = restored.reader();
        assert_eq!(reader.hash(0), batched.reader().hash(0), "{context}");
        check_reads(&mut random, &reader, &model, &context);
        check_events(&reader, &model, &context);
        assert_eq!(reader.key_count(), model.state(i64::MAX).len() as u64, "{context}");
        // After a restore, further commands have the same results.
        for _ in 0..10 {
            let command = random.command(model.revision);
            let expected = model.apply(&command);
            assert_eq!(apply(&mut restored, command.clone()), expected, "{command:?}, {context}");
            reader.transfer_values();
        }
        check_events(&reader, &model, &context);
    }
    assert!(evicted_reads as u64 > 334 * hundreds, "{evicted_reads} reads of evicted values");
    assert!(applied > 1_000 * hundreds, "{applied} were applied");
    assert!(refused > 100 * hundreds, "{refused} were refused");
    assert!(compactions > 17 * hundreds, "{compactions} compactions");
}

#[test]
fn hashes_at_older_revisions_match_the_model() {
    for seed in 0..200 {
        let mut random = Random(seed);
        let (mut store, mut older) = (Store::with_segment_bytes(128), Store::new());
        let mut model = Model::new();
        for _ in 0..40 {
            let command = random.command(model.revision);
            let _ = model.apply(&command);
            let _ = apply(&mut store, command.clone());
            let _ = apply(&mut older, command);
        }
        let at = older.reader().hash(0).expect("the latest");
        for _ in 0..20 {
            let command = Command::Txn(random.txn(model.revision, 1));
            let _ = apply(&mut store, command);
        }
        assert_eq!(store.reader().hash(at.revision), Ok(at), "seed {seed}");
    }
}
