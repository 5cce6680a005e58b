//! The snapshots and checkpoints of the server's store, and the conversion of one to the other.

#![no_main]

#[path = "../../../../crates/server/kv/tests/all/checksums.rs"]
mod checksums;
#[path = "../../../../crates/server/kv/tests/all/random.rs"]
mod random;
#[path = "../../../../crates/server/kv/tests/all/value_disk.rs"]
mod value_disk;

use driftless_kv::Store;
use driftless_machine::internal::CheckpointFiles;
use driftless_machine::{AppliedPosition, Batch, Snapshot, StateMachine};
use random::Random;
use std::sync::{Arc, LazyLock};
use value_disk::Disk;

const SEGMENT_BYTES: usize = 256;

/// The value file of the checkpoint among the seeds, and the seeds.
static EXAMPLE: LazyLock<(Arc<Disk>, [Vec<u8>; 2])> = LazyLock::new(|| {
    let disk = Arc::<Disk>::default();
    let mut store = disk.store(SEGMENT_BYTES, 0);
    apply_commands(&mut store, 60);
    let seeds = [bytes_of(store.snapshot()), bytes_of(store.freeze().content)];
    (disk, seeds)
});

libfuzzer_sys::fuzz_target!(
    init: driftless_fuzz::write_seeds(&EXAMPLE.1),
    |input: &[u8]| {
        let mut input = input.to_vec();
        checksums::correct_checksums(&mut input);
        check_checkpoint(&input);
        check_snapshot(&input);
    }
);

fn check_checkpoint(mut input: &[u8]) {
    // With all values in memory, the load verifies them.
    let mut store = EXAMPLE.0.after_power_cut(&mut Random(0)).store(SEGMENT_BYTES, usize::MAX);
    if let Ok(_release) = store.load(&mut input) {
        apply_commands(&mut store, 5);
        bytes_of(store.snapshot());
    }
}

/// A valid snapshot gives the same state, whether it is restored or converted.
fn check_snapshot(input: &[u8]) {
    let mut converted = Arc::<Disk>::default().store(SEGMENT_BYTES, 0);
    let converter = converted.converter();
    let mut conversion = converter.begin();
    let written = input.chunks(100).try_for_each(|chunk| conversion.write(chunk));
    let is_loaded = written.and_then(|()| conversion.finish()).is_ok_and(|checkpoint| {
        let loaded = converted.load(&mut &bytes_of(checkpoint.content)[..]);
        (checkpoint.release)();
        loaded.map(|release| release()).is_ok()
    });

    let mut restored = Store::new();
    if restored.restore(&mut &input[..]).is_ok() {
        assert!(is_loaded);
        apply_commands(&mut restored, 5);
        apply_commands(&mut converted, 5);
        assert_eq!(bytes_of(converted.snapshot()), bytes_of(restored.snapshot()));
    }
}

fn apply_commands(store: &mut Store, count: usize) {
    let mut random = Random(4);
    let commands: Vec<_> = (0..count).map(|_| random.command(15).encode()).collect();
    let through = AppliedPosition { term: 1, index: 1 };
    store.apply(&Batch { through, ..Batch::new(&commands) });
}

fn bytes_of(mut frozen: Box<dyn Snapshot>) -> Vec<u8> {
    let mut bytes = Vec::new();
    loop {
        let before = bytes.len();
        frozen.read_chunk(1 << 20, &mut bytes).expect("the disk has space");
        if bytes.len() == before {
            return bytes;
        }
    }
}
