//! The lease promises that a member's directory stores across restarts.

use super::*;

fn open_with_promise(directory: &Path, promise_us: u64) -> Storage {
    let owner = Owner { cluster_id: 9, node_id: NodeId(1) };
    let membership = Membership::of([NodeId(1), NodeId(2)]);
    let initial = InitialState { membership, ..InitialState::default() };
    let (options, counters) = (Options::small(64 << 10), Arc::default());
    open(directory, owner, &initial, options, promise_us, &counters).unwrap()
}

fn idle(storage: &mut Storage) {
    let mut done = Vec::new();
    LogWork::idle(&mut storage.log, &mut done);
    assert!(!done.iter().any(|done| matches!(done, LogDone::Failed(_))), "{done:?}");
}

#[test]
fn a_lease_promise_is_durable_before_it_is_given() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    drop(open_with_promise(directory, 7));
    let second = open_with_promise(directory, 3_600_000_000);
    assert_eq!(
        second.identity.lease_promise_us, 7,
        "the promise of the previous process still applies"
    );
    // Killed immediately.
    drop(second);
    let mut third = open_with_promise(directory, 0);
    assert_eq!(third.identity.lease_promise_us, 3_600_000_000);
    // The promise of an hour has not expired, so the shorter one of this process does not replace
    // it.
    idle(&mut third);
    drop(third);
    assert_eq!(open_with_promise(directory, 0).identity.lease_promise_us, 3_600_000_000);
}

#[test]
fn an_expired_lease_promise_is_removed() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    drop(open_with_promise(directory, 50));
    let mut second = open_with_promise(directory, 3);
    std::thread::sleep(Duration::from_millis(1));
    idle(&mut second);
    drop(second);
    let third = open_with_promise(directory, 3);
    assert_eq!(third.identity.lease_promise_us, 3);
}
