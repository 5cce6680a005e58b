//! Tests of `entries.rs`.

use super::*;
use crate::entry::EntryKind;
use bytes::Bytes;
use driftless_raft::{Index, Position, TermRange};

fn entry(index: u64) -> Entry {
    let payload = Bytes::from(vec![index as u8; 3]);
    Entry { position: Position::new(1, index), kind: EntryKind::Command, payload }
}

fn indexes(entries: &Entries) -> Vec<u64> {
    entries.iter().map(|entry| entry.position.index.0).collect()
}

#[test]
fn entries_from_any_source_are_equal() {
    for count in 0..4 {
        let vector: Vec<Entry> = (1..=count).map(entry).collect();
        // The number of filtered items is not known in advance.
        let filtered: Entries = vector.iter().filter(|_| true).cloned().collect();
        let collected: Entries = vector.iter().cloned().collect();
        assert_eq!(&collected[..], &vector[..]);
        assert_eq!(filtered, collected);
        assert_eq!(Entries::from(vector), collected);
    }
    assert_eq!(indexes(&Entries::from(entry(7))), [7]);
    assert_eq!(Entries::default(), Entries::NONE);
}

#[test]
fn a_part_contains_the_entries_of_its_range() {
    for count in 0..6_u64 {
        let all: Entries = (1..=count).map(entry).collect();
        for until in 0..=all.len() {
            for from in 0..=until {
                let part = all.part(from..until);
                let expected: Vec<u64> = (from as u64 + 1..=until as u64).collect();
                assert_eq!(indexes(&part), expected);
                assert_eq!(part.payload_bytes(), 3 * part.len());
                for end in 0..=part.len() {
                    assert_eq!(indexes(&part.part(0..end)), expected[..end]);
                    assert_eq!(indexes(&part.part(end..part.len())), expected[end..]);
                }
            }
        }
    }
}

#[test]
fn setting_positions_does_not_change_shared_entries() {
    for count in 1..4 {
        let all: Entries = (1..=count).map(entry).collect();
        let mut placed = all.clone();
        placed.place(
            &[TermRange::new(3, 7, 7), TermRange::new(4, 8, 10)]
                .map(|run| TermRange { last: run.last.min(Index(6 + count)), ..run })
                [..1.max(count.min(2) as usize)],
        );
        let terms: Vec<u64> = placed.iter().map(|entry| entry.position.term.0).collect();
        assert_eq!(terms, [3, 4, 4][..count as usize]);
        assert_eq!(indexes(&placed), (7..7 + count).collect::<Vec<_>>());
        assert_eq!(indexes(&all), (1..=count).collect::<Vec<_>>());
    }
}

#[test]
#[should_panic(expected = "one position for each entry")]
fn every_entry_needs_a_position() {
    let mut entries: Entries = (1..=3).map(entry).collect();
    entries.place(&[TermRange::new(1, 1, 2)]);
}

#[test]
fn take_leaves_no_entries() {
    for count in 0..4 {
        let mut entries: Entries = (1..=count).map(entry).collect();
        let taken = entries.take();
        assert_eq!(indexes(&taken), (1..=count).collect::<Vec<_>>());
        assert!(entries.is_empty());
    }
}
