//! Write-ahead logs as etcd writes them, whole, damaged and truncated.

use super::*;

/// Encodes a log like etcd, with its padding.
#[derive(Default)]
struct Encoder {
    checksum: u32,
    bytes: Vec<u8>,
}

impl Encoder {
    fn record(&mut self, kind: i64, data: &impl Message) {
        let data = Bytes::from(data.encode_to_vec());
        self.checksum = crc32c::crc32c_append(self.checksum, &data);
        self.write(&Record { kind, checksum: self.checksum, data });
    }

    fn write(&mut self, record: &Record) {
        let record = record.encode_to_vec();
        let padding = (8 - record.len() % 8) % 8;
        let flags = if padding == 0 { 0 } else { (0x80 | padding as u64) << 56 };
        self.bytes.extend_from_slice(&(record.len() as u64 | flags).to_le_bytes());
        self.bytes.extend_from_slice(&record);
        self.bytes.resize(self.bytes.len() + padding, 0);
    }

    fn begin(&mut self) {
        self.write(&Record { kind: CHECKSUM, checksum: self.checksum, data: Bytes::new() });
        self.record(METADATA, &Metadata { node_id: 1, cluster_id: 2 });
    }

    fn entry(&mut self, term: u64, index: u64) {
        let data = vec![index as u8; 700].into();
        self.record(ENTRY, &LogEntry { kind: 0, term, index, data });
    }
}

fn write(directory: &Path, number: u64, bytes: &[u8]) {
    fs::write(directory.join(format!("{number:016x}-{:016x}.wal", 7)), bytes).unwrap();
}

/// A log of two files, with entries 1 to 6. A new leader has replaced entry 3.
fn example() -> (tempfile::TempDir, Vec<u8>) {
    let directory = tempfile::tempdir().unwrap();
    let mut log = Encoder::default();
    log.begin();
    for (term, index) in [(1, 1), (1, 2), (1, 3), (2, 3)] {
        log.entry(term, index);
    }
    write(directory.path(), 0, &std::mem::take(&mut log.bytes));
    log.begin();
    for index in 4..=6 {
        log.entry(2, index);
    }
    log.record(STATE, &HardState { term: 2, vote: 1, commit: 5 });
    let second = log.bytes;
    let mut file = second.clone();
    file.resize(file.len() + 5000, 0);
    write(directory.path(), 1, &file);
    (directory, second)
}

fn positions(wal: &Wal) -> Vec<(u64, u64)> {
    wal.entries.iter().map(|entry| (entry.term, entry.index)).collect()
}

#[test]
fn the_log_continues_over_its_files() {
    let (directory, _) = example();
    let wal = read(directory.path(), 0).unwrap();
    assert_eq!(positions(&wal), [(1, 1), (1, 2), (2, 3), (2, 4), (2, 5), (2, 6)]);
    assert_eq!((wal.metadata.cluster_id, wal.hard_state.commit), (2, 5));
    assert_eq!(positions(&read(directory.path(), 4).unwrap()), [(2, 5), (2, 6)]);
    assert_eq!(positions(&read(directory.path(), 9).unwrap()), []);
}

#[test]
fn an_interrupted_write_ends_the_log_and_damage_is_an_error() {
    let (directory, second) = example();
    // The last entry has 700 bytes, and the state follows.
    for lost in [40, 400, 600] {
        write(directory.path(), 1, &second[..second.len() - lost]);
        assert!(read(directory.path(), 0).is_ok(), "{lost}");
    }
    let mut torn = second.clone();
    let sector = torn.len() / SECTOR_BYTES * SECTOR_BYTES;
    torn[sector - SECTOR_BYTES..].fill(0);
    write(directory.path(), 1, &torn);
    assert_eq!(positions(&read(directory.path(), 3).unwrap()).last(), Some(&(2, 5)));
    let mut damaged = second;
    damaged[200] ^= 1;
    write(directory.path(), 1, &damaged);
    assert!(matches!(read(directory.path(), 0), Err(WalError::Damaged { .. })));
}

#[test]
fn missing_files_and_entries_are_errors() {
    let (directory, second) = example();
    write(directory.path(), 3, &second);
    assert!(matches!(read(directory.path(), 0), Err(WalError::MissingFile { .. })));
    let other = tempfile::tempdir().unwrap();
    assert!(matches!(read(other.path(), 0), Err(WalError::NotFound(_))));
    write(other.path(), 1, &second);
    assert!(matches!(read(other.path(), 0), Err(WalError::MissingEntries { first: 1, next: 4 })));
    assert_eq!(read(other.path(), 3).unwrap().entries.len(), 3);
}

#[test]
fn no_damaged_byte_changes_or_ends_the_log() {
    let directory = tempfile::tempdir().unwrap();
    let mut log = Encoder::default();
    log.begin();
    log.record(SNAPSHOT, &Metadata::default());
    // The first entry has a sector of zeros, as after an interrupted write.
    log.record(ENTRY, &LogEntry { kind: 0, term: 2, index: 1, data: vec![0; 1100].into() });
    log.record(STATE, &HardState { term: 2, vote: 1, commit: 1 });
    log.entry(2, 2);
    let mut whole = log.bytes;
    let used = whole.len();
    whole.resize(used + 70_000, 0);
    write(directory.path(), 0, &whole);
    let expected = read(directory.path(), 0).unwrap();
    let check = |damaged: &[u8], what: String| {
        write(directory.path(), 0, damaged);
        if let Ok(wal) = read(directory.path(), 0) {
            assert_eq!(
                (positions(&wal), wal.metadata),
                (positions(&expected), expected.metadata),
                "{what}"
            );
            assert!(wal.entries == expected.entries, "{what}");
        }
    };
    // The data of entries is all alike.
    let is_alike =
        |at: &usize| whole[at.saturating_sub(24)..at + 24].iter().all(|byte| *byte == whole[*at]);
    for at in (0..used).filter(|at| at % 97 == 0 || !is_alike(at)) {
        for byte in [0, 1, 2, 3, 4, 5, whole[at] ^ 1, whole[at] ^ 0x80] {
            let mut damaged = whole.clone();
            damaged[at] = byte;
            check(&damaged, format!("byte {at} is {byte}"));
        }
    }
    for sector in 0..used / SECTOR_BYTES {
        let mut damaged = whole.clone();
        damaged[sector * SECTOR_BYTES..][..SECTOR_BYTES].fill(0);
        check(&damaged, format!("sector {sector} is empty"));
    }
}

#[test]
fn committed_entries_must_be_in_the_log_or_the_database() {
    let directory = tempfile::tempdir().unwrap();
    let mut log = Encoder::default();
    log.begin();
    log.entry(1, 1);
    // The member was killed while it received a snapshot.
    log.record(STATE, &HardState { term: 2, vote: 1, commit: 9 });
    write(directory.path(), 0, &log.bytes);
    assert!(matches!(
        read(directory.path(), 0),
        Err(WalError::MissingEntries { first: 2, next: 10 })
    ));
    assert!(read(directory.path(), 9).is_ok());
}
