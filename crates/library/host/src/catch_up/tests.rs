//! The limits on reads for other hosts.

use super::{CatchUp, Read, ReadJob, Source};
use crate::metadata::Slot;
use driftless_node::LogJob;
use driftless_node::raft::{Index, NodeId};

const FREE: NodeId = NodeId(2);
const BUSY: NodeId = NodeId(1);

fn read(slot: u64, host: NodeId) -> Read {
    let job = LogJob::Read { id: 1, first: Index(1), last: Index(1), bytes_max: 100 };
    Read { slot: Slot(slot), host, job: ReadJob::Entries(job) }
}

fn start_all(catch_up: &mut CatchUp, is_tick: bool) -> Vec<u64> {
    let unacknowledged_bytes = |host| if host == BUSY { 801 } else { 800 };
    let reads = std::iter::from_fn(|| catch_up.start_next(is_tick, unacknowledged_bytes));
    reads.map(|read| read.slot.0).collect()
}

#[test]
fn a_read_starts_when_another_read_ends_or_its_member_stops() {
    let mut catch_up = CatchUp::new(100);
    for slot in 0..20 {
        catch_up.add(read(slot, FREE));
    }
    assert_eq!(start_all(&mut catch_up, false), (0..16).collect::<Vec<_>>());
    catch_up.done(FREE, Source::Log, Slot(3));
    assert_eq!(start_all(&mut catch_up, false), [16]);
    catch_up.forget(Slot(4));
    assert_eq!(start_all(&mut catch_up, false), [17]);
    catch_up.done(FREE, Source::Log, Slot(4));
    assert!(start_all(&mut catch_up, true).is_empty());
}

#[test]
fn a_busy_connection_gets_one_read_at_a_tick_and_delays_no_other_host() {
    let mut catch_up = CatchUp::new(100);
    for read in [read(1, BUSY), read(2, BUSY), read(3, FREE)] {
        catch_up.add(read);
    }
    assert_eq!(start_all(&mut catch_up, false), [3]);
    assert_eq!(start_all(&mut catch_up, true), [1]);
}
