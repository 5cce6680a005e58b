//! The shares of memory and of disk space.

use super::{MemoryBudget, SpaceBudget};
use driftless_node::internal::Memory;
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
