//! The file for evicted values, on a real disk.

use super::*;
use driftless_kv::{StoreBuilder, Version};

#[test]
fn extents_keep_their_bytes_while_others_are_released() {
    let directory = tempfile::tempdir().unwrap();
    let file = ValueFile::new(directory.path(), 0);
    let mut random = fastrand::Rng::with_seed(1);
    let mut extents = Vec::new();
    for _ in 0..300 {
        let mut values = vec![0; random.usize(1..300_000)];
        random.fill(&mut values);
        extents.push((file.write(&values).unwrap(), values));
        if extents.len() > 10 {
            extents.swap_remove(random.usize(..extents.len()));
            file.reclaim();
        }
        for (extent, values) in &extents {
            let from = random.usize(..values.len());
            let range = from..random.usize(from + 1..=values.len());
            assert!(extent.read(range.clone()) == values[range.clone()]);
            assert!(extent.read_if_cached(range.clone()).is_none_or(|read| read == values[range]));
        }
    }
    let length = file.open.get().unwrap().file.metadata().unwrap().len();
    assert!(length < 6 << 20, "ranges are reused: {length} bytes");
    extents.clear();
    file.reclaim();
    assert_eq!(file.space.lock().used_bytes(), 0);
    assert_eq!(file.space.lock().allocate(1 << 30).start, 0, "all gaps are merged");
    assert_eq!(directory.path().read_dir().unwrap().count(), 0, "the file has no name");
}

#[test]
fn damage_is_detected() {
    let directory = tempfile::tempdir().unwrap();
    let file = ValueFile::new(directory.path(), 0);
    let extent = file.try_write(&[7; 10_000]).unwrap();
    file.open.get().unwrap().file.write_all_at(&[8], 5_000).unwrap();
    assert_eq!(extent.try_read(0..100).unwrap(), [7; 100]);
    assert_eq!(extent.try_read(4_000..5_001).unwrap_err().kind(), io::ErrorKind::InvalidData);
    assert_eq!(extent.read_if_cached(4_000..5_001), None);
}

#[test]
fn the_file_leaves_space_for_the_log() {
    let directory = tempfile::tempdir().unwrap();
    assert!(ValueFile::new(directory.path(), u64::MAX).write(b"value").is_none());
}

#[test]
fn the_values_of_a_snapshot_are_not_loaded_while_that_is_postponed() {
    let (mut builder, value) = (StoreBuilder::new(), vec![7; 50_000]);
    for revision in 2..200_i64 {
        let (key, value) = (&revision.to_be_bytes()[..], Some(&value[..]));
        let (sub_revision, create_revision, version, lease) = (0, revision, 1, 0);
        let put = Version { revision, sub_revision, key, value, create_revision, version, lease };
        builder.add_version(&put).unwrap();
    }
    let (mut frozen, mut snapshot) = (builder.finish(0, 0).snapshot(), Vec::new());
    frozen.read_chunk(usize::MAX, &mut snapshot).unwrap();

    let (directory, mut store) = (tempfile::tempdir().unwrap(), Store::new());
    let evictor = Evictor(Arc::new(ValueFile::new(directory.path(), 0)));
    store.evict_values_to(evictor.0.clone(), usize::MAX);
    store.restore_file(Box::new(io::Cursor::new(snapshot))).unwrap();
    *evictor.0.load_requested.lock() = Instant::now().checked_sub(LOAD_DELAY);

    let postponed = evictor.postpone_loading();
    assert!(!evictor.0.load_values(&store.reader()));
    drop(postponed);
    assert!(evictor.0.load_values(&store.reader()));
}
