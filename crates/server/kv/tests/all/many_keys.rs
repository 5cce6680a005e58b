//! Random histories of so many keys that reads use the counts and the queues of the index, and watchers both
//! ways to their events. The answers must match the model, also after a restore.

use crate::eviction::{evicting, transfer_all};
use crate::model::Model;
use crate::random::Random;
use crate::support::{apply, delete, put, range, snapshot, then};
use driftless_kv::lease::{LeaseCommand, name_in_queue};
use driftless_kv::{
    ApplyError, Command, CompactionRequest, Event, PutRequest, RangeRequest, Reader, RequestOp,
    SortOrder, SortTarget, Store,
};
use driftless_machine::StateMachine;

const LEASES: u64 = 24;

fn key(random: &mut Random) -> String {
    format!("k{:03}", random.below(200))
}

fn lease(random: &mut Random) -> i64 {
    random.below(LEASES) as i64 * 3 - 7
}

/// Joins a queue. Now and then, the key only looks like that of a queue, or has another lease.
fn join(random: &mut Random) -> PutRequest {
    let id = lease(random);
    let zero = if random.one_in(60) { "0" } else { "" };
    let lease = if random.one_in(60) { lease(random) } else { id };
    PutRequest { lease, ..put(&format!("q/{zero}{}", name_in_queue(id)), "") }
}

fn command(random: &mut Random, revision: i64) -> Command {
    match random.below(100) {
        0..50 => Command::Put(put(&key(random), "v")),
        50..60 => Command::DeleteRange(delete(&key(random), "")),
        60 => Command::DeleteRange(delete(&key(random), &key(random))),
        61 => Command::DeleteRange(delete("q/", "q/2")),
        62..64 => {
            let revision = revision - random.below(80) as i64;
            Command::Compact(CompactionRequest { revision, physical: false })
        }
        64..78 => Command::Lease(LeaseCommand::Grant { id: lease(random), ttl: 5 }),
        78..82 => Command::Lease(LeaseCommand::Revoke { id: lease(random) }),
        82..86 => Command::Txn(then((0..3).map(|_| RequestOp::Put(join(random))).collect())),
        _ => Command::Put(join(random)),
    }
}

fn check(random: &mut Random, reader: &Reader, model: &Model, context: &str) {
    let oldest = model.compacted.max(1);
    let past = oldest + random.below((model.revision - oldest + 1) as u64) as i64;
    let (from, end) = (key(random), key(random));
    let end = random.pick(&["", "\0", &end, &end]);
    let page = RangeRequest {
        limit: random.pick(&[1, 2, 30]),
        revision: random.pick(&[0, past, past]),
        sort_order: random.pick(&[SortOrder::None, SortOrder::Descend]),
        count_only: random.one_in(4),
        ..range(&from, end)
    };
    let neighbour = RangeRequest {
        limit: random.pick(&[1, 1, 3]),
        sort_target: SortTarget::Create,
        sort_order: random.pick(&[SortOrder::None, SortOrder::Ascend, SortOrder::Descend]),
        min_create_revision: random.pick(&[0, 0, 0, past]),
        max_create_revision: random.pick(&[0, past]),
        ..range("q/", random.pick(&["q0", "q0", "q/5", "\0"]))
    };
    for request in [page, neighbour] {
        let found = reader.range(&request).map_err(ApplyError::from);
        assert_eq!(found, model.range(&request), "{request:?}, {context}");
    }

    let is_watched = |event: &Event| match end {
        "" => event.kv.key == from,
        "\0" => event.kv.key >= from,
        end => event.kv.key >= from && event.kv.key < end,
    };
    let expected: Vec<Event> = model.events(past).unwrap().into_iter().filter(is_watched).collect();
    let (mut found, mut next) = (Vec::new(), past);
    while next <= model.revision {
        let read = reader.range_events_unloaded(from.as_bytes(), end.as_bytes(), next, 40);
        let events = read.unwrap().load();
        found.extend(events.revisions.iter().flat_map(|revision| revision.events.clone()));
        assert!(events.next_revision > next, "{context}");
        next = events.next_revision;
    }
    assert_eq!(found, expected, "{from} to {end:?} since {past}, {context}");
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn counts_queues_and_events_of_ranges_match_the_model() {
    for seed in 0..12 {
        let mut random = Random(seed);
        let mut store = Store::with_segment_bytes(random.pick(&[256, 4096, 16_384]));
        let (reader, mut model) = (store.reader(), Model::new());
        for step in 0..700 {
            let context = format!("seed {seed}, step {step}");
            let command = command(&mut random, model.revision);
            assert_eq!(apply(&mut store, command.clone()), model.apply(&command), "{context}");
            if random.one_in(200) {
                let bytes = snapshot(&mut store, 1 << 20);
                store.restore(&mut &bytes[..]).unwrap();
            }
            check(&mut random, &reader, &model, &context);
        }
    }
}

#[test]
fn a_watcher_of_many_keys_passes_long_stretches_without_events() {
    let mut store = Store::new();
    let puts =
        |prefix: &str| (0..5_000).map(|n| put(&format!("{prefix}{n}"), "v")).collect::<Vec<_>>();
    apply(&mut store, Command::Txn(then(puts("a").into_iter().map(RequestOp::Put).collect())))
        .unwrap();
    for put in puts("b") {
        apply(&mut store, Command::Put(put)).unwrap();
    }
    let quiet = store.reader().range_events_unloaded(b"a", b"b", 3, 1 << 20).unwrap().load();
    assert_eq!((quiet.revisions.len(), quiet.next_revision), (0, 5_003), "in one step");
    apply(&mut store, Command::DeleteRange(delete("a", "b"))).unwrap();
    let read =
        |from| store.reader().range_events_unloaded(b"a", b"b", from, 1 << 20).unwrap().load();
    let first = read(3);
    assert!(first.revisions.is_empty() && first.next_revision > 4_000, "{first:?}");
    let second = read(first.next_revision);
    assert_eq!((second.revisions.len(), second.next_revision), (1, 5_004));
    assert_eq!(read(2).revisions[0].events.len(), 5_000, "a revision is never divided");
}

/// The values have long prefixes in common, and many are equal. A scan needs several steps for them.
#[test]
fn long_sorted_reads_match_the_model() {
    for seed in 0..3 {
        let mut random = Random(seed);
        let mut store = if seed == 0 { Store::new() } else { evicting(4096, 8192).0 };
        let (reader, mut model) = (store.reader(), Model::new());
        for _ in 0..2500 {
            let mut part =
                || random.pick(&["", "a", "b", "\0"]).repeat(random.pick(&[1, 15, 16, 17, 40]));
            let value = [part(), part(), part()].concat();
            let command = Command::Put(put(&format!("k{:04}", random.below(2000)), &value));
            assert_eq!(apply(&mut store, command.clone()), model.apply(&command));
        }

        transfer_all(&store);
        for _ in 0..60 {
            let targets = [
                SortTarget::Value,
                SortTarget::Value,
                SortTarget::Mod,
                SortTarget::Version,
                SortTarget::Key,
            ];
            let request = RangeRequest {
                limit: random.pick(&[0, 1, 7, 600]),
                revision: random.pick(&[0, 2000]),
                sort_target: random.pick(&targets),
                sort_order: random.pick(&[SortOrder::None, SortOrder::Ascend, SortOrder::Descend]),
                keys_only: random.one_in(2),
                min_mod_revision: random.pick(&[0, 0, 900]),
                ..range("k", "l")
            };
            let found = reader.range(&request).map_err(ApplyError::from);
            assert_eq!(found, model.range(&request), "{request:?}, seed {seed}");

            let txn =
                Command::Txn(then(vec![RequestOp::Put(put("k0", "a")), RequestOp::Range(request)]));
            assert_eq!(apply(&mut store, txn.clone()), model.apply(&txn), "{txn:?}, seed {seed}");
        }
    }
}
