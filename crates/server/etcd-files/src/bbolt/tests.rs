//! Databases are written and read again, damaged and truncated.

use super::*;
use fastrand::Rng;
use std::collections::BTreeMap;

type Content = BTreeMap<String, BTreeMap<Vec<u8>, Vec<u8>>>;

fn write(content: &Content) -> Vec<u8> {
    let mut planner = Planner::default();
    for (name, entries) in content {
        planner.bucket(name).unwrap();
        for (key, value) in entries {
            planner.entry(key, value.len()).unwrap();
        }
    }
    let plan = planner.finish();
    let expected = plan.file_bytes();
    let mut writer = Writer::new(plan);
    let mut file = Vec::new();
    for (name, entries) in content {
        writer.bucket(name).unwrap();
        for (key, value) in entries {
            writer.entry(key, value).unwrap();
            // An incomplete page is not written, so the memory is limited by the largest entry.
            file.append(&mut writer.take_output());
        }
    }
    writer.finish().unwrap();
    file.append(&mut writer.take_output());
    assert_eq!(file.len() as u64, expected);
    file
}

fn read(file: impl ReadAt) -> Result<Content, DatabaseError> {
    let database = Database::open(file)?;
    let mut content = Content::new();
    for (name, bucket) in database.buckets()? {
        let mut entries = BTreeMap::new();
        for entry in bucket.entries()? {
            let entry = entry?;
            entries.insert(entry.key.to_vec(), entry.value.to_vec());
        }
        assert_eq!(bucket.last_key()?.as_deref(), entries.keys().next_back().map(|key| &**key));
        content.insert(String::from_utf8_lossy(&name).into_owned(), entries);
    }
    Ok(content)
}

fn random_content(random: &mut Rng) -> Content {
    let bytes = |random: &mut Rng, len| (0..len).map(|_| random.u8(..)).collect::<Vec<u8>>();
    let bucket = |random: &mut Rng| {
        // Few entries with values around the size of a page, or many small ones.
        let (count, value_max) = match random.u8(..4) {
            0 => (0, 0),
            1 => (random.usize(..40), 3 * PAGE_BYTES),
            2 => (random.usize(..40), PAGE_BYTES),
            _ => (random.usize(..20_000), 12),
        };
        let entry = |random: &mut Rng| {
            let key_len = random.usize(1..30);
            let value_len = random.usize(..=value_max);
            (bytes(random, key_len), bytes(random, value_len))
        };
        (0..count).map(|_| entry(random)).collect()
    };
    let buckets = random.usize(..6);
    (0..buckets).map(|n| (format!("bucket-{n}"), bucket(random))).collect()
}

#[test]
fn written_databases_contain_the_same_entries() {
    for seed in 0..60 {
        let mut random = Rng::with_seed(seed);
        let content = random_content(&mut random);
        assert_eq!(read(write(&content)).unwrap(), content, "seed {seed}");
    }
}

#[test]
fn pages_are_filled_to_the_last_byte() {
    // One entry with a key of 1 byte that fills a page, and one that needs another byte.
    let fits = PAGE_BYTES - PAGE_HEADER_BYTES - ELEMENT_BYTES - 1;
    for (value_bytes, pages) in [(fits - 1, 1), (fits, 1), (fits + 1, 2), (fits + PAGE_BYTES, 2)] {
        let content = Content::from([(
            "a".to_owned(),
            BTreeMap::from([(vec![1], vec![7; value_bytes]), (vec![2], vec![8; value_bytes])]),
        )]);
        let file = write(&content);
        // Two meta pages, the free list, the buckets, and the root of the tree.
        assert_eq!(file.len(), (5 + 2 * pages) * PAGE_BYTES, "{value_bytes}");
        assert_eq!(read(file).unwrap(), content);
    }
}

#[test]
fn wrong_entries_are_refused() {
    let mut planner = Planner::default();
    assert_eq!(planner.entry(b"a", 1), Err(WriteError::NoNewBucket));
    planner.bucket("a").unwrap();
    planner.entry(b"b", 1).unwrap();
    assert_eq!(planner.entry(b"b", 1), Err(WriteError::NotSorted));
    assert_eq!(planner.entry(b"a", 1), Err(WriteError::NotSorted));
    planner.bucket("b").unwrap();
    assert_eq!(planner.bucket("a"), Err(WriteError::NoNewBucket));
    let plan = planner.finish();
    let mut writer = Writer::new(plan.clone());
    writer.bucket("a").unwrap();
    writer.entry(b"b", &[0; PAGE_BYTES]).unwrap();
    assert_eq!(writer.finish(), Err(WriteError::DiffersFromPlan));
    let mut writer = Writer::new(plan);
    writer.bucket("a").unwrap();
    assert_eq!(writer.finish(), Err(WriteError::DiffersFromPlan), "a bucket is missing");
}

#[test]
fn damaged_and_truncated_databases_cause_errors_and_no_panics() {
    let mut random = Rng::with_seed(1);
    let many = (0..300_u32).map(|n| (n.to_be_bytes().into(), vec![1; 9])).collect();
    let large = BTreeMap::from([(vec![1], vec![2; 2 * PAGE_BYTES])]);
    let content = [("large", large), ("many", many), ("none", BTreeMap::new())];
    let file = write(&content.map(|(name, entries)| (name.to_owned(), entries)).into());
    let truncated = &file[..file.len() - 1];
    assert!(matches!(read(truncated), Err(DatabaseError::Truncated { .. })));
    for len in [0, 1, 79, 80, 4095, 4096, 8192] {
        assert!(read(&file[..len]).is_err(), "{len}");
    }
    let mut refused = 0;
    for _ in 0..2000 {
        let mut damaged = file.clone();
        // Headers and elements are at the start of pages.
        let page = random.usize(..file.len() / PAGE_BYTES);
        let at = page * PAGE_BYTES + random.usize(..64);
        damaged[at] ^= 1 << random.u8(..8);
        refused += usize::from(read(damaged).is_err());
    }
    assert!(refused > 500, "{refused}");
}

#[test]
fn the_other_meta_page_replaces_a_damaged_one() {
    let content = Content::from([("a".to_owned(), BTreeMap::from([(vec![1], vec![2])]))]);
    for damaged_page in [0, 1] {
        let mut file = write(&content);
        file[damaged_page * PAGE_BYTES + PAGE_HEADER_BYTES + 20] ^= 1;
        assert_eq!(read(file.clone()).unwrap(), content);
        file[(1 - damaged_page) * PAGE_BYTES + PAGE_HEADER_BYTES + 20] ^= 1;
        assert!(matches!(read(file), Err(DatabaseError::NotADatabase)));
    }
}

#[test]
fn cycles_end_with_an_error() {
    let entries = (0..2000_u32).map(|n| (n.to_be_bytes().into(), vec![1; 9])).collect();
    let file = write(&Content::from([("a".to_owned(), entries)]));
    let pages = file.len() / PAGE_BYTES;
    let root = pages - 1;
    // Each child of the root is the root itself.
    let mut damaged = file;
    let count = u32_at(&damaged, root * PAGE_BYTES + 8) >> 16;
    for n in 0..count as usize {
        let at = root * PAGE_BYTES + PAGE_HEADER_BYTES + n * ELEMENT_BYTES + 8;
        damaged[at..at + 8].copy_from_slice(&(root as u64).to_le_bytes());
    }
    assert!(matches!(read(damaged), Err(DatabaseError::Damaged { .. })));
}

/// bbolt stops with a failed assertion when it deletes below a branch page with one child.
#[test]
fn each_branch_page_has_two_children_also_with_long_keys() {
    for (key_bytes, counts) in [(17, 100..260), (2100, 1..20), (4100, 1..20), (32 << 10, 1..20)] {
        for count in counts {
            let entry =
                |n: u32| ([&n.to_be_bytes()[..], &vec![0; key_bytes]].concat(), vec![0; 3000]);
            let content = Content::from([("a".to_owned(), (0..count).map(entry).collect())]);
            let file = write(&content);
            let mut at = 0;
            while at < file.len() {
                let (flags, children) = (u32_at(&file, at + 8) as u16, u32_at(&file, at + 8) >> 16);
                assert!(flags != BRANCH || children >= 2, "{count} keys of {key_bytes} bytes");
                at += (1 + u32_at(&file, at + 12) as usize) * PAGE_BYTES;
            }
            assert_eq!(read(file).unwrap(), content);
        }
    }
}
