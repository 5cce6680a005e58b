//! The views of the members and of the log on one data directory.

use super::{Files, GroupDisk, SNAPSHOTS, User};
use crate::metadata::Slot;
use driftless_node::log::Disk;
use driftless_node::log::memory::MemoryDisk;
use driftless_node::raft::GroupId;

fn member(files: &Files, slot: u64) -> GroupDisk {
    GroupDisk {
        files: files.clone(),
        user: User::Member { slot: Slot(slot), group: GroupId(10 * slot) },
    }
}

fn snapshot(slot: u64, index: u64) -> String {
    format!("{SNAPSHOTS}/{slot:016x}-{index:016x}-0000000000000001")
}

fn count_snapshots(disk: &impl Disk) -> usize {
    disk.list(SNAPSHOTS).unwrap().len()
}

#[test]
fn a_member_lists_only_its_own_files_and_is_erased_alone() {
    let disk = MemoryDisk::new();
    let files = Files::open(disk.clone()).unwrap();
    for slot in [2, 3] {
        member(&files, slot).create(&snapshot(slot, 1)).unwrap();
        member(&files, slot).create("corrupt-1").unwrap();
    }
    let reopened = Files::open(disk.clone()).unwrap();
    assert_eq!(count_snapshots(&member(&reopened, 2)), 1);
    assert_eq!(member(&reopened, 2).list("").unwrap(), ["corrupt-1"]);

    reopened.erase(Slot(2));
    assert_eq!(reopened.slots(), [Slot(3)]);
    assert_eq!(count_snapshots(&disk), 1);
}

#[test]
fn the_log_lists_snapshots_only_while_they_are_written_or_replaced() {
    let files = Files::open(MemoryDisk::new()).unwrap();
    let member = member(&files, 2);
    let part = snapshot(2, 1) + ".part";
    member.create(&part).unwrap();
    assert_eq!(count_snapshots(&files.for_log()), 1);
    member.rename(&part, &snapshot(2, 1)).unwrap();
    assert_eq!(count_snapshots(&files.for_log()), 0);
    member.create(&snapshot(2, 9)).unwrap();
    assert_eq!(count_snapshots(&files.for_log()), 2);
    member.remove(&snapshot(2, 1)).unwrap();
    assert_eq!(count_snapshots(&files.for_log()), 0);
}
