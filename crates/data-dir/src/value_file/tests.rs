//! The value file on a real disk.

use super::*;
use driftless::machine::StateMachine as _;
use driftless_kv::{Store, StoreBuilder, Version};
use std::os::unix::fs::MetadataExt;

#[test]
fn the_file_of_a_member_is_private_and_is_created_by_the_first_write() {
    let directory = tempfile::tempdir().unwrap();
    let file = ValueFile::new(directory.path(), Kind::OfServer);
    assert_eq!(file.length().unwrap(), 0);
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);

    file.write_at(b"value", 4096).unwrap();
    file.sync().unwrap();
    assert_eq!(directory.path().join(VALUES).metadata().unwrap().mode() & 0o777, 0o600);
    let mut value = [0; 5];
    of_stopped_member(directory.path()).read_at(&mut value, 4096).unwrap();
    assert_eq!(&value, b"value");
}

#[test]
fn a_tool_leaves_no_file() {
    let directory = tempfile::tempdir().unwrap();
    for file in [temporary(directory.path()), of_stopped_member(directory.path())] {
        file.write_at(b"value", 0).unwrap();
        assert_eq!(file.length().unwrap(), 5);
        assert_eq!(directory.path().read_dir().unwrap().count(), 0);
    }
}

#[test]
fn a_temporary_file_beside_a_member_does_not_clear_its_suspicion() {
    let directory = tempfile::tempdir().unwrap();
    File::create(directory.path().join(SUSPECT)).unwrap();
    temporary(directory.path()).clear_suspicion();
    let file = ValueFile::new(directory.path(), Kind::OfServer);
    assert!(file.is_suspect());
    file.clear_suspicion();
    assert!(!file.is_suspect());
}

#[test]
fn the_file_leaves_space_for_snapshots() {
    let directory = tempfile::tempdir().unwrap();
    let file = temporary(directory.path());
    assert!(file.may_grow_beside_snapshots(0));
    assert!(!file.may_grow_beside_snapshots(1 << 60));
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
    let file = Arc::new(ValueFile::new(directory.path(), Kind::OfServer));
    store.keep_values_in(file.clone(), usize::MAX);
    store.restore_file(Box::new(io::Cursor::new(snapshot))).unwrap();
    *file.load_requested.lock() = Instant::now().checked_sub(thread::LOAD_DELAY);

    file.is_loading_postponed.store(true, Relaxed);
    assert!(!thread::load_values(&file, &store.reader()));
    file.is_loading_postponed.store(false, Relaxed);
    assert!(thread::load_values(&file, &store.reader()));
}
