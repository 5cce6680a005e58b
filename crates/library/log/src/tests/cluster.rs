//! The information about the cluster that is available before the log is applied.

use super::basics::{GROUP, create, members, open, record};
use crate::error::is_full;
use crate::group::COPY;
use crate::memory::MemoryDisk;
use crate::{AppendError, Disk, KnownCluster, Log, Notes, Record, SharedLog, SnapshotMeta};
use bytes::Bytes;
use driftless_codec::{BootstrapId, Entry, EntryKind, Founders, PeerAddress, successor_address};
use driftless_raft::{GroupId, Index, NodeId, Position};
use std::collections::BTreeMap;

fn entry_record(index: u64, kind: EntryKind, payload: Bytes) -> Record {
    let entry = Entry { position: Position::new(1, index), kind, payload };
    Record { entries: vec![entry].into(), ..record(1, index..=index, 0) }
}

fn peer_address(id: u64, address: &str) -> PeerAddress {
    PeerAddress { node_id: NodeId(id), address: address.to_owned() }
}

fn addresses(known: &KnownCluster) -> Vec<(u64, &str)> {
    known.addresses.iter().map(|(id, address)| (id.0, address.as_str())).collect()
}

#[test]
fn addresses_are_read_from_the_log() {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    let founding = BootstrapId::by(&members()).completed(7);
    let published =
        vec![peer_address(1, "a:1"), peer_address(2, "b:1"), founding.to_peer_address()];
    let founders = Founders { membership: members(), contacts: published };
    log.append(&[entry_record(1, EntryKind::Founders, founders.encode())]).unwrap();
    let known = open(&disk).identity.cluster;
    assert_eq!(addresses(&known), [(1, "a:1"), (2, "b:1")]);
    assert_eq!(known.founding, BootstrapId::by(&members()), "the random half is not committed");

    // One member moves. The entry that moves the other one is truncated.
    let moves = entry_record(2, EntryKind::PeerAddress, peer_address(2, "b:2").encode());
    let cancelled = entry_record(3, EntryKind::PeerAddress, peer_address(1, "a:2").encode());
    let other = Record { truncate_from: Some(Index(3)), ..record(1, 3..=3, 10) };
    let mut log = open(&disk).log;
    for mut record in [moves, cancelled, other] {
        record.hard_state.commit_index = Index(1);
        log.append(&[record]).unwrap();
    }
    let known = open(&disk).identity.cluster;
    assert_eq!(addresses(&known), [(1, "a:1"), (2, "b:2,b:1")]);
    assert_eq!(known.founding, founding);
}

/// With another ID than the one that it applies, a restarted member would be refused by its cluster.
#[test]
fn the_first_bootstrap_id_counts_until_a_recovery() {
    let disk = MemoryDisk::new();
    let [first, second, recovered] = [7, 8, 9].map(|it| BootstrapId::by(&members()).completed(it));
    let mut log = create(&disk);
    for (index, address, expected) in [
        (1, first.to_peer_address(), first),
        (2, second.to_peer_address(), first),
        (3, successor_address(recovered), recovered),
    ] {
        let mut record = entry_record(index, EntryKind::PeerAddress, address.encode());
        record.hard_state.commit_index = Index(index);
        log.append(&[record]).unwrap();
        assert_eq!(open(&disk.fork()).identity.cluster.founding, expected);
    }
}

#[test]
fn only_later_entries_are_added_to_the_file() {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    for (index, address) in [(1, "b:1"), (2, "b:2"), (3, "b:3")] {
        let payload = peer_address(2, address).encode();
        log.append(&[entry_record(index, EntryKind::PeerAddress, payload)]).unwrap();
    }
    let through = Index(2);
    let addresses_then = BTreeMap::from([(NodeId(2), "b:2".to_owned())]);
    let founding = BootstrapId(5);
    let known = KnownCluster { founding, addresses: addresses_then, through };
    // A full disk only delays the write.
    disk.limit_bytes(Some(0));
    log.know_cluster(known).unwrap();
    assert!(!disk.names().contains(&"addresses".to_owned()));
    disk.limit_bytes(None);
    log.idle().unwrap();
    drop(log);
    let known = open(&disk).identity.cluster;
    assert_eq!((addresses(&known), known.founding), (vec![(2, "b:3,b:2")], founding));

    // The file is optional, even if it is damaged.
    let size = disk.contents("addresses").unwrap().len();
    disk.put("addresses", &vec![0xff; size]);
    assert_eq!(addresses(&open(&disk).identity.cluster), [(2, "b:3,b:2,b:1")]);
    disk.remove("addresses").unwrap();
    assert_eq!(addresses(&open(&disk).identity.cluster), [(2, "b:3,b:2,b:1")]);
    assert_eq!(Log::owner(&disk).unwrap().map(|owner| owner.node_id), Some(NodeId(1)));
    assert_eq!(open(&disk).log.span(GROUP).unwrap().1, Index(3));
}

/// A host that took the bootstrap of a hosted group for its own would be refused by its cluster.
#[test]
fn copies_and_other_groups_say_nothing_about_the_cluster() {
    let disk = MemoryDisk::new();
    let mut log = SharedLog { inner: create(&disk) };
    let foreign = BootstrapId::UNKNOWN.completed(9).to_peer_address().encode();
    let mut original = entry_record(1, EntryKind::PeerAddress, foreign);
    original.hard_state.commit_index = Index(1);
    let base = SnapshotMeta { last: Position::ZERO, membership: members() };
    let copy = Record { group: COPY, snapshot: Some(Box::new(base)), ..original.clone() };
    log.append(&[copy], &Notes::default()).unwrap();
    assert_eq!(open(&disk.fork()).identity.cluster.founding, BootstrapId::by(&members()));

    // The highest group now has no records of its own.
    let mut notes = Notes::default();
    notes.replace_with_copy(GroupId(u64::MAX));
    log.append(&[original], &notes).unwrap();
    assert_eq!(open(&disk).identity.cluster.founding, BootstrapId::UNKNOWN);
}

/// A first entry that is committed, and has the bootstrap ID `id`.
fn bootstrap_record(id: BootstrapId) -> Record {
    let mut record = entry_record(1, EntryKind::PeerAddress, id.to_peer_address().encode());
    record.hard_state.commit_index = Index(1);
    record
}

fn known_by(founding: BootstrapId) -> KnownCluster {
    KnownCluster { founding, ..KnownCluster::default() }
}

/// A member that joins receives entries from before a recovery. After a restart, it would take the former cluster's ID
/// from them, and its own cluster would refuse it.
#[test]
fn the_first_entries_wait_for_the_bootstrap_id() {
    let [former, recovered] = [7, 9].map(|it| BootstrapId::by(&members()).completed(it));
    let mut refusals = 0;
    for free_bytes in (0..=10_000).step_by(1_000) {
        let disk = MemoryDisk::new();
        let mut log = create(&disk);
        disk.limit_bytes(Some(disk.used_bytes() + free_bytes));
        log.know_cluster(known_by(recovered)).unwrap();
        // Newer content with the same ID must precede the entries too.
        let addresses = BTreeMap::from([(NodeId(2), "b:1".to_owned())]);
        log.know_cluster(KnownCluster { addresses, ..known_by(recovered) }).unwrap();

        let result = log.append(&[bootstrap_record(former)]);
        disk.limit_bytes(None);
        if let Err(error) = result {
            assert!(matches!(error, AppendError::Full { .. }), "{error}");
            refusals += 1;
            log.append(&[bootstrap_record(former)]).unwrap();
        }

        drop(log);
        disk.crash(free_bytes);
        assert_eq!(open(&disk).identity.cluster.founding, recovered, "{free_bytes} free bytes");
    }
    assert!((1..11).contains(&refusals), "{refusals} refusals");
}

/// The caller drops the failed records, so later ones would leave a gap.
#[test]
fn a_failed_sync_of_the_bootstrap_id_ends_all_appends() {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    disk.limit_bytes(Some(disk.used_bytes()));
    log.know_cluster(known_by(BootstrapId::by(&members()).completed(7))).unwrap();
    disk.limit_bytes(None);

    disk.fail_syncs(1);
    assert!(matches!(log.append(&[record(1, 1..=1, 10)]), Err(AppendError::Io(_))));
    assert!(matches!(log.append(&[record(1, 2..=2, 10)]), Err(AppendError::Poisoned)));
}

/// A recovery must not report success while the survivor still has the former ID.
#[test]
fn a_recovery_learns_that_its_bootstrap_id_did_not_fit() {
    let [former, recovered] = [7, 9].map(|it| BootstrapId::by(&members()).completed(it));
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    log.append(&[bootstrap_record(former)]).unwrap();

    disk.limit_bytes(Some(disk.used_bytes()));
    assert!(is_full(&log.write_cluster(known_by(recovered)).unwrap_err()));
    disk.limit_bytes(None);
    assert_eq!(open(&disk.fork()).identity.cluster.founding, former);

    log.write_cluster(known_by(recovered)).unwrap();
    drop(log);
    disk.crash(1);
    assert_eq!(open(&disk).identity.cluster.founding, recovered);
}

/// A member with a full disk must still vote, and store the deletions that free its space.
#[test]
fn records_do_not_wait_for_addresses_or_for_an_id_from_the_log() {
    let founders = BootstrapId::by(&members());
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    disk.limit_bytes(Some(disk.used_bytes()));

    log.know_cluster(known_by(founders)).unwrap();
    log.append(&[bootstrap_record(founders.completed(7))]).unwrap();
    log.know_cluster(known_by(founders.completed(7))).unwrap();
    let mut next = record(2, 2..=2, 10);
    next.hard_state.commit_index = Index(1);
    log.append(&[next]).unwrap();

    assert!(!disk.names().contains(&"addresses".to_owned()));
    assert_eq!(open(&disk).identity.cluster.founding, founders.completed(7));
}
