//! The value file on a real disk.

use super::*;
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
    of_stopped_member(directory.path(), Verification::IfSuspect).read_at(&mut value, 4096).unwrap();
    assert_eq!(&value, b"value");
}

#[test]
fn a_tool_leaves_no_file() {
    let directory = tempfile::tempdir().unwrap();
    for file in
        [temporary(directory.path()), of_stopped_member(directory.path(), Verification::IfSuspect)]
    {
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
fn a_temporary_file_does_not_fill_its_disk() {
    let directory = tempfile::tempdir().unwrap();
    let file = temporary(directory.path());
    file.write_at(b"value", 0).unwrap();
    let refused = file.write_at(b"value", file.available_bytes().unwrap());
    assert_eq!(refused.unwrap_err().kind(), io::ErrorKind::StorageFull);
}
