//! The files of etcd.

use driftless_etcd_files::bbolt::{Database, Planner, Writer};
use driftless_etcd_files::schema::{self, KEY, KeyValue, META, Member, Meta, RawAuth, RevisionKey};
use driftless_etcd_files::snapshot::status;
use driftless_etcd_files::wal;
use prost::encoding::{bytes, uint64};

/// Bytes of the checked part of a meta page, and its position.
const META_BYTES: usize = 56;
const META_AT: [usize; 2] = [16, 4096 + 16];

/// Reads everything in a database, whose meta pages get correct checksums.
pub fn database(input: &[u8]) {
    let mut file = input.to_vec();
    for at in META_AT {
        if let Some(meta) = file.get_mut(at..at + META_BYTES + 8) {
            let (content, checksum) = meta.split_at_mut(META_BYTES);
            let step =
                |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
            let hash = content.iter().fold(0xcbf2_9ce4_8422_2325, step);
            checksum.copy_from_slice(&hash.to_le_bytes());
        }
    }
    let Ok(database) = Database::open(file) else { return };
    let _ = status(&database);
    let _ = (Meta::read(&database), RawAuth::read(&database), schema::leases(&database));
    let _ = (schema::members(&database), schema::cluster_id(&database), schema::alarms(&database));
    if let Ok(versions) = schema::versions(&database) {
        for (_, entry) in versions.map_while(Result::ok) {
            let _ = KeyValue::decode(&entry.value);
        }
    }
}

/// A small database, and one with several levels.
pub fn database_seeds() -> Vec<Vec<u8>> {
    [3, 300].map(written).into()
}

/// Reads the input as a file, and as the records of a file with correct checksums: each has a byte for
/// its type and one for its length.
pub fn wal(input: &[u8]) {
    let (mut file, mut checksum, mut rest) = (Vec::new(), 0, input);
    while let Some((&[kind, len], after)) = rest.split_first_chunk() {
        let data;
        (data, rest) = after.split_at(after.len().min(len.into()));
        checksum = crc32c::crc32c_append(checksum, data);
        let mut record = Vec::new();
        uint64::encode(1, &kind.into(), &mut record);
        uint64::encode(2, &checksum.into(), &mut record);
        bytes::encode(3, &data.to_vec(), &mut record);
        file.extend((record.len() as u64).to_le_bytes().into_iter().chain(record));
    }
    let after_records = [&file, input].concat();
    for log in [input, &file, &after_records].into_iter().filter_map(wal::parse) {
        log.entries.iter().for_each(|entry| drop(entry.requests()));
    }
}

/// The first two records, an entry and a state.
pub fn wal_seeds() -> Vec<Vec<u8>> {
    vec![b"\x04\0\x01\x02\x08\x01\x02\x08\x10\x01\x18\x01\x22\x02\x22\0\x03\x02\x18\x01".to_vec()]
}

fn written(versions: i64) -> Vec<u8> {
    let meta = Meta { consistent_index: 7, term: 2, compact_revision: 2 }.entries();
    let member = Member { id: 1, peer_urls: vec!["http://a:1".into()], ..Member::default() };
    let members = [member.entry()];
    let version = |revision| {
        let key = RevisionKey { main: revision, sub: 0, is_deletion: revision % 5 == 0 };
        let mut value = Vec::new();
        KeyValue { key: b"key", value: b"value", version: 1, ..KeyValue::default() }
            .encode(&mut value);
        (key.encoded(<[u8]>::to_vec), value)
    };
    let entry =
        |entry: &driftless_etcd_files::bbolt::Entry| (entry.key.to_vec(), entry.value.to_vec());
    let buckets: [(&str, Vec<_>); 3] = [
        (KEY, (2..2 + versions).map(version).collect()),
        (schema::MEMBERS, members.iter().map(entry).collect()),
        (META, meta.iter().map(entry).collect()),
    ];
    let mut planner = Planner::default();
    for (name, entries) in &buckets {
        planner.bucket(name).expect("the names differ");
        for (key, value) in entries {
            planner.entry(key, value.len()).expect("the entries are sorted");
        }
    }
    let mut writer = Writer::new(planner.finish());
    for (name, entries) in &buckets {
        writer.bucket(name).expect("the names differ");
        for (key, value) in entries {
            writer.entry(key, value).expect("the entries are sorted");
        }
    }
    writer.finish().expect("the entries are the same");
    writer.take_output()
}
