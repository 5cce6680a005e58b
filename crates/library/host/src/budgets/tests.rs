//! The shares of memory and of disk space.

use super::{KEPT_BYTES_MAX, MemoryBudget, SpaceBudget};
use crate::metadata::Slot;
use driftless_node::Memory;
use driftless_node::log::Room;

#[test]
fn memory_beyond_the_limit_is_counted_and_returned() {
    let mut budget = MemoryBudget::new(Memory { pending: 100, cached: 50 });
    let large = Memory { pending: 120, cached: 10 };
    budget.count(Memory::default(), large);
    assert_eq!(budget.free(), Memory { pending: 0, cached: 40 });
    budget.count(large, Memory { pending: 30, cached: 0 });
    assert_eq!(budget.free(), Memory { pending: 70, cached: 50 });
}

#[test]
fn a_record_takes_its_space_once_before_and_after_it_is_written() {
    let mut budget = SpaceBudget::default();
    budget.on_report(Room { claimed_bytes: 100, low_space: false }, 0);
    budget.reserve(30);
    budget.reserve(20);
    assert_eq!(budget.free().claimed_bytes, 50);
    budget.on_report(Room { claimed_bytes: 70, low_space: true }, 30);
    assert_eq!(budget.free(), Room { claimed_bytes: 50, low_space: true });
}

#[test]
fn claimed_space_is_kept_for_its_member_unless_the_disk_is_nearly_full() {
    let mut budget = SpaceBudget::default();
    assert!(budget.claim(Slot(1), 30) >= 30);
    assert!(budget.claim(Slot(2), 40) >= 70);
    let free =
        |budget: &SpaceBudget| [1, 2, 3].map(|slot| budget.free_for(Slot(slot)).claimed_bytes);
    assert_eq!(free(&budget), [0; 3], "the log has not claimed it yet");
    budget.on_report(Room { claimed_bytes: 100, low_space: false }, 0);
    assert_eq!(free(&budget), [60, 70, 30]);
    budget.reserve(30);
    assert_eq!(free(&budget), [30, 40, 0]);
    budget.end_claim(Slot(1));
    assert_eq!(free(&budget), [30, 70, 30]);
    budget.on_report(Room { claimed_bytes: 70, low_space: true }, 30);
    assert_eq!(free(&budget), [70; 3]);
}

#[test]
fn the_claims_of_many_members_are_limited() {
    let mut budget = SpaceBudget::default();
    for slot in 1..1_000 {
        assert!(budget.claim(Slot(slot), 1 << 20) <= KEPT_BYTES_MAX + (1 << 20));
    }
}
