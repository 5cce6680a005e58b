//! Damaged bytes cause an error or decode to something else; they never cause a panic.

use crate::checkpoints::{load, save};
use crate::checksums::correct_checksums;
use crate::eviction::evicting;
use crate::model::Model;
use crate::random::Random;
use crate::support::apply_with_protocol;
use crate::support::{apply, delete, do_compact, do_put, put, range, snapshot, then};
use bytes::Bytes;
use driftless_kv::{
    ApplyError, Command, DecodeError, RangeRequest, ReadError, Reply, RequestOp, Store,
    TXN_DEPTH_MAX,
};
use driftless_machine::{AppliedPosition, Batch, RestoreError, StateMachine};

/// Decodes every prefix of the bytes, and the bytes with each of them changed in several ways.
/// Returns how many variants could be decoded.
fn damage<T: PartialEq + std::fmt::Debug>(
    whole: &Bytes,
    decode: impl Fn(&Bytes) -> Result<T, DecodeError>,
    encode: impl Fn(&T) -> Bytes,
) -> usize {
    let mut decoded = 0;
    let mut check = |bytes: Bytes| {
        if let Ok(value) = decode(&bytes) {
            // The decoded value must survive another round trip.
            assert_eq!(decode(&encode(&value)).as_ref(), Ok(&value));
            decoded += 1;
        }
    };
    for until in 0..whole.len() {
        let prefix = whole.slice(..until);
        assert!(decode(&prefix).is_err(), "a prefix is never whole");
    }
    for at in 0..whole.len() {
        for flip in [1, 2, 4, 8, 16, 32, 64, 128, 255] {
            let mut bytes = whole.to_vec();
            bytes[at] ^= flip;
            check(bytes.into());
        }
    }
    let mut longer = whole.to_vec();
    longer.push(0);
    assert!(decode(&longer.into()).is_err(), "nothing may follow");
    decoded
}

#[test]
fn damaged_commands_and_replies_never_panic() {
    let mut random = Random(1);
    let mut model = Model::new();
    let (mut commands, mut replies) = (0, 0);
    for _ in 0..400 {
        let command = random.command(model.revision);
        let encoded = command.encode();
        assert_eq!(Command::decode(&encoded).as_ref(), Ok(&command));
        commands += damage(&encoded, Command::decode, Command::encode);
        let reply = Reply(model.apply(&command));
        let encoded = reply.encode();
        assert_eq!(Reply::decode(&encoded).as_ref(), Ok(&reply));
        replies += damage(&encoded, Reply::decode, Reply::encode);
    }
    assert!(
        commands > 1_000 && replies > 1_000,
        "too few damaged inputs were decoded: \
                                                  {commands}, {replies}"
    );
}

#[test]
fn random_bytes_never_panic() {
    let mut random = Random(2);
    for _ in 0..100_000 {
        let length = random.below(40) as usize;
        let mut bytes: Vec<u8> = (0..length).map(|_| random.next() as u8).collect();
        // Usually pass the first checks.
        if length > 2 && !random.one_in(4) {
            bytes[0] = 1;
            bytes[1] = random.pick(&[1, 2, 3, 4, 5, 16, 17, 18, 19, 20]);
        }
        let bytes = Bytes::from(bytes);
        let _ = Command::decode(&bytes);
        let _ = Reply::decode(&bytes);
    }
}

#[test]
fn every_decodable_command_can_be_applied() {
    let mut random = Random(3);
    for seed in 0..100 {
        let mut store = Store::with_segment_bytes(256);
        for _ in 0..50 {
            let mut bytes = random.command(20).encode().to_vec();
            let at = random.below(bytes.len() as u64) as usize;
            bytes[at] ^= 1 << random.below(8);
            let bytes = Bytes::from(bytes);
            let replies = store.apply(&Batch {
                through: AppliedPosition::default(),
                ..Batch::new(std::slice::from_ref(&bytes))
            });
            let reply = Reply::decode(&replies[0]).expect("our own reply");
            let malformed = reply.0 == Err(ApplyError::Malformed);
            assert_eq!(malformed, Command::decode(&bytes).is_err(), "seed {seed}");
        }
        let bytes = snapshot(&mut store, 1 << 16);
        let mut restored = Store::new();
        restored.restore(&mut &bytes[..]).expect("our own snapshot");
        assert_eq!(restored.reader().hash(0), store.reader().hash(0), "seed {seed}");
    }
}

#[test]
fn nesting_is_limited() {
    // The version, then transactions without conditions whose only operation is another
    // transaction.
    let nest = |levels: usize| {
        let mut bytes = vec![1];
        for _ in 0..levels {
            bytes.extend_from_slice(&[3, 0, 1]);
        }
        bytes
    };
    let error = Command::decode(&nest(TXN_DEPTH_MAX + 1).into()).unwrap_err();
    assert!(matches!(error, DecodeError::TooDeep { .. }), "{error}");
    let error = Command::decode(&nest(1_000_000).into()).unwrap_err();
    assert!(matches!(error, DecodeError::TooDeep { .. }), "{error}");
}

#[test]
fn a_newer_format_is_refused_with_its_version() {
    let bytes = Bytes::from_static(&[2, 1, 0]);
    let newer = DecodeError::NewerVersion { found: 2, known: 1 };
    assert_eq!(Command::decode(&bytes), Err(newer));
    assert_eq!(Reply::decode(&bytes), Err(newer));
}

#[test]
fn the_reply_to_a_put_is_small() {
    let mut store = Store::new();
    let put = Command::Put(crate::support::put("key", &"v".repeat(256)));
    let reply = Reply(apply(&mut store, put)).encode();
    assert!(reply.len() <= 4, "{} bytes", reply.len());
}

/// A small store that contains every kind of record.
fn small_store() -> Store {
    let mut random = Random(4);
    let mut store = Store::with_segment_bytes(256);
    for _ in 0..60 {
        let _ = apply(&mut store, random.command(15));
    }
    let revision = store.reader().revision();
    let _ = do_compact(&mut store, revision - 10);
    store
}

#[test]
fn truncated_and_corrupted_snapshots_are_refused() {
    let whole = snapshot(&mut small_store(), 1 << 16);
    assert!(whole.len() > 300, "{} bytes", whole.len());
    let mut store = Store::new();
    for until in 0..whole.len() {
        let error = store.restore(&mut &whole[..until]).unwrap_err();
        let RestoreError::Damaged { offset, .. } = error else { panic!("{error}") };
        assert!(offset <= until as u64);
    }
    for at in 0..whole.len() {
        for flip in [1, 16, 128, 255] {
            let mut bytes = whole.clone();
            bytes[at] ^= flip;
            assert!(store.restore(&mut &bytes[..]).is_err(), "byte {at} ^ {flip}");
        }
    }
    let mut longer = whole.clone();
    longer.push(0);
    assert!(store.restore(&mut &longer[..]).is_err());
    store.restore(&mut &whole[..]).expect("an undamaged snapshot");
}

/// Damage with valid checksums, as a faulty writer could produce it.
#[test]
fn an_invalid_snapshot_with_valid_checksums_never_panics() {
    let whole = snapshot(&mut small_store(), 1 << 16);
    let mut random = Random(5);
    let mut restored = 0;
    for at in 12..whole.len() {
        for flip in [1, 2, 4, 64, 128, 255] {
            let mut bytes = whole.clone();
            bytes[at] ^= flip;
            correct_checksums(&mut bytes);
            let mut store = Store::new();
            if store.restore(&mut &bytes[..]).is_ok() {
                restored += 1;
                for _ in 0..5 {
                    let _ = apply(&mut store, random.command(20));
                }
                let _ = store.reader().hash(0);
                let _ = snapshot(&mut store, 1 << 16);
            }
        }
    }
    assert!(restored > 100, "{restored} were restored");
}

#[test]
fn an_invalid_checkpoint_with_valid_checksums_never_panics() {
    let ((mut store, disk), mut random) = (evicting(4096, 0), Random(6));
    store.restore(&mut &snapshot(&mut small_store(), 1 << 16)[..]).unwrap();
    let whole = save(&mut store).bytes;
    let mut loaded = 0;
    for at in 12..whole.len() {
        for flip in [1, 2, 4, 64, 128, 255] {
            let mut bytes = whole.clone();
            bytes[at] ^= flip;
            correct_checksums(&mut bytes);
            let mut store = disk.after_power_cut(&mut random).store(4096, usize::MAX);
            if let Ok(_release) = load(&mut store, &bytes) {
                loaded += 1;
                for _ in 0..5 {
                    let _ = apply(&mut store, random.command(20));
                }
                let _ = store.reader().hash(0);
                let _ = snapshot(&mut store, 1 << 16);
            }
        }
    }
    assert!(loaded > 100, "{loaded} were loaded");
}

#[test]
fn a_snapshot_without_its_own_revision_is_refused() {
    let mut store = Store::new();
    do_put(&mut store, "a", "");
    assert_eq!(do_put(&mut store, "a", ""), 3);
    let mut bytes = snapshot(&mut store, 1 << 16);
    // It follows the magic number, the version and the block header, in zigzag encoding.
    assert_eq!(bytes[25], 6);
    bytes[25] = 8;
    correct_checksums(&mut bytes);
    let error = Store::new().restore(&mut &bytes[..]).unwrap_err();
    assert!(error.to_string().ends_with("the last revision is missing"), "{error}");
}

/// Every member builds the response, and again when it replays its log.
#[test]
fn a_transaction_cannot_return_a_large_value_any_number_of_times() {
    let mut store = Store::new();
    do_put(&mut store, "large", &"v".repeat(1 << 20));
    let mut operations = vec![RequestOp::Range(range("large", "")); 300];
    let read = store.reader().txn(&then(operations.clone()));
    assert_eq!(read, Some(Err(ReadError::ResponseTooLarge)));
    operations.push(RequestOp::Put(put("small", "v")));
    for (protocol, keys) in [(5, 1), (4, 2)] {
        let command = Command::Txn(then(operations.clone()));
        let written = apply_with_protocol(&mut store, &[command], protocol).remove(0);
        assert_eq!(written, Err(ApplyError::ResponseTooLarge));
        assert_eq!(store.reader().key_count(), keys, "with protocol {protocol}");
    }
}

#[test]
fn the_size_of_a_response_includes_the_earlier_writes_of_its_transaction() {
    let large = "v".repeat(1 << 20);
    let first = RangeRequest { limit: 1, ..range("a", "z") };
    for (write, read, fits) in [
        (RequestOp::Put(put("new", &large)), range("new", ""), false),
        (RequestOp::Put(put("large", "small")), range("large", ""), true),
        (RequestOp::DeleteRange(delete("large", "")), range("a", "z"), true),
        (RequestOp::DeleteRange(delete("first", "")), first.clone(), false),
        (RequestOp::DeleteRange(delete("other", "")), first, true),
    ] {
        let mut store = Store::new();
        do_put(&mut store, "first", "v");
        let revision = do_put(&mut store, "large", &large);

        let mut operations = vec![write.clone()];
        operations.extend(vec![RequestOp::Range(read); 300]);
        let replies = apply_with_protocol(&mut store, &[Command::Txn(then(operations))], 5);
        assert_eq!(replies[0].is_ok(), fits, "{write:?}");
        assert!(fits || store.reader().revision() == revision, "{write:?}");
    }
}
