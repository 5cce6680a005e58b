//! The effects of operators, etcd and crashes on a data directory.

use super::*;
use driftless::internal::owner_of;
use driftless::{ClusterId, NodeId, restore_member};
use driftless_kv::Store;
use driftless_node::FirstState;
use std::collections::BTreeMap;

const OWNER: Option<(ClusterId, NodeId)> = Some((ClusterId(7), NodeId(1)));

fn members() -> BTreeMap<NodeId, String> {
    BTreeMap::from([(NodeId(1), "127.0.0.1:1".to_owned())])
}

/// A directory with the layout of the releases, after its first start with this version.
fn upgraded(root: &Path) -> DataDir {
    restore_member(root, 7, NodeId(1), &members(), &mut Store::new(), 0).unwrap();
    let directory = DataDir::open(root).unwrap();
    directory.claim().unwrap();
    directory
}

fn restore(root: &Path) -> Result<(), RestoreMemberError> {
    let mut store = Store::new();
    let mut target = RestoreTarget::reserve(root)?;
    let voters = driftless::raft::Membership::of([NodeId(1)]);
    let first = FirstState::Checkpoint(store.checkpoint_in(&target.values));
    target.restoring.complete(ClusterId(7), NodeId(1), voters, &members(), first, 0)
}

/// The member that would start.
fn owner(root: &Path) -> Result<Option<(ClusterId, NodeId)>, String> {
    let directory = DataDir::open(root).map_err(|error| format!("{error:?}"))?;
    owner_of(directory.files()).map_err(|error| error.to_string())
}

#[track_caller]
fn assert_refused(root: &Path, words: &str) {
    let error = owner(root).unwrap_err();
    assert!(error.contains(words), "{error}");
}

fn write_as_etcd(root: &Path) {
    for folder in [GUARD, ETCD_LOG] {
        // etcd cannot replace the guard, but a copy of its folder can add the log.
        let _ = fs::create_dir_all(root.join(folder));
    }
    fs::write(root.join(ETCD_LOG).join("0.wal"), "").unwrap();
}

#[test]
fn the_folder_member_is_the_whole_state() {
    let home = tempfile::tempdir().unwrap();
    let (root, aside) = (home.path().join("data"), home.path().join("aside"));
    restore(&aside).unwrap();
    assert!(aside.join(GUARD).is_file());
    assert_eq!(owner(&root), Ok(None));
    fs::create_dir(&root).unwrap();
    fs::rename(aside.join(MEMBER), root.join(MEMBER)).unwrap();
    assert_eq!((owner(&root), owner(&aside)), (Ok(OWNER), Ok(None)));
    assert_eq!(owner_of(&root).unwrap(), OWNER, "programs name the data directory");
    write_as_etcd(&root);
    assert_refused(&root, "MixedData");
    fs::remove_dir_all(root.join(MEMBER)).unwrap();
    assert_eq!(fs::read_dir(&root).unwrap().count(), 0);
    write_as_etcd(&root);
    assert_refused(&root, "EtcdData");
}

#[test]
fn changes_of_the_folder_beside_the_files_of_a_release_are_refused() {
    let home = tempfile::tempdir().unwrap();
    let (root, aside) = (home.path().join("data"), home.path().join("aside"));
    assert_eq!(upgraded(&root).files(), root, "the release can still open the files");
    assert!(root.join(GUARD).is_file());
    assert_eq!(owner(&root), Ok(OWNER));

    fs::create_dir(&aside).unwrap();
    fs::rename(root.join(MEMBER), aside.join(MEMBER)).unwrap();
    assert_refused(&root, "MemberFolderChanged");
    assert_refused(&aside, "FilesMissing");
    let restored = home.path().join("restored");
    restore(&restored).unwrap();
    fs::rename(restored.join(MEMBER), root.join(MEMBER)).unwrap();
    assert_refused(&root, "MemberFolderChanged");

    // The remedy in the message.
    fs::remove_dir_all(root.join(MEMBER)).unwrap();
    fs::remove_file(root.join(UPGRADED)).unwrap();
    assert_eq!(owner(&root), Ok(OWNER));
    let directory = DataDir::open(&root).unwrap();
    directory.claim().unwrap();
    let copy = fs::read(root.join(FILES)).unwrap();
    directory.claim().unwrap();
    assert_eq!(owner(&root), Ok(OWNER));
    fs::write(root.join(FILES), copy).unwrap();
    assert_refused(&root, "MemberFolderChanged");

    fs::remove_dir_all(root.join(MEMBER)).unwrap();
    fs::remove_file(root.join(UPGRADED)).unwrap();
    fs::remove_file(root.join(IDENTITY)).unwrap();
    assert_refused(&root, "identity at byte 0: the file is missing");
    write_as_etcd(&root);
    assert_refused(&root, "MemberFolderChanged");
}

#[test]
fn a_move_of_the_files_is_completed_after_a_crash_at_any_step() {
    for steps in 0.. {
        let home = tempfile::tempdir().unwrap();
        let root = home.path();
        let directory = upgraded(root);
        let names = fs::read_dir(root).unwrap().map(|entry| entry.unwrap().file_name());
        let names: Vec<_> = names.filter(|name| is_file_of_log(name.to_str().unwrap())).collect();
        assert_eq!(fs::read_dir(root).unwrap().count(), names.len() + 3, "member, upgraded, lock");
        for step in 0..steps {
            match step {
                0 => fs::write(root.join(MOVING), ""),
                1 => fs::remove_file(root.join(FILES)),
                2 => fs::create_dir(root.join(FILES)),
                _ if step == names.len() + 3 => fs::write(root.join(IDENTITY), "DRIFT"),
                _ => {
                    fs::rename(root.join(&names[step - 3]), root.join(FILES).join(&names[step - 3]))
                }
            }
            .unwrap();
        }
        if steps == 0 {
            directory.stopped();
        }
        assert_eq!(owner(root), Ok(OWNER), "after {steps} steps");
        assert!(names.iter().all(|name| root.join(FILES).join(name).exists()));
        fs::remove_dir_all(root.join(MEMBER)).unwrap();
        assert_eq!(owner(root), Ok(None));
        restore(root).unwrap();
        fs::remove_dir_all(root.join(MEMBER)).unwrap();
        // As a release opens the directory.
        assert!(matches!(owner_of(root), Err(OpenError::NewerFormat { found: 2, .. })));
        if steps == names.len() + 4 {
            break;
        }
    }
}

#[test]
fn a_restore_is_complete_or_keeps_the_member_from_starting() {
    let home = tempfile::tempdir().unwrap();
    let root = home.path().join("data");
    drop(RestoreTarget::reserve(&root).unwrap());
    assert!(!root.exists(), "a failed restore leaves nothing");

    // The root of a file system.
    fs::create_dir_all(root.join("lost+found")).unwrap();
    let target = RestoreTarget::reserve(&root).unwrap();
    assert!(restore(&root).unwrap_err().to_string().contains("in use"));
    drop(target);
    assert_eq!(fs::read_dir(&root).unwrap().count(), 1);

    // Killed just before the end.
    restore(&root).unwrap();
    assert!(matches!(restore(&root), Err(RestoreMemberError::NotEmpty(_))));
    assert_eq!(owner(&root), Ok(OWNER));
    fs::write(root.join(FILES).join("restoring"), "").unwrap();
    drop(RestoreTarget::reserve(&root).unwrap());
    assert_refused(&root, "was interrupted: run it again");
    restore(&root).unwrap();
    assert_eq!(owner(&root), Ok(OWNER));
}
