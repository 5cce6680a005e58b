//! `import` of data directories of etcd. They are written from the model: the database has any earlier
//! state, and the write-ahead log has all operations.

use super::model::{Model, Operation, State};
use super::source::{delete, grant_root, put};
use super::{damage, for_seeds};
use base64::Engine as _;
use driftless_backup::{Backup, BackupError, LoadOptions};
use driftless_etcd_api as pb;
use driftless_etcd_files::bbolt::{Entry, Planner, Writer};
use driftless_etcd_files::schema::{self, KeyValue, Lease, Member, Meta, RawAuth, RevisionKey};
use driftless_etcd_files::wal::{HardState, LogEntry, Metadata};
use driftless_server_data::value_file;
use fastrand::Rng;
use prost::Message;
use prost::encoding::{bytes, string, uint64};
use std::fs;
use std::path::Path;

const HASH: &str = "$2b$04$abcdefghijklmnopqrstuuXIJU3GPkGyJ4vMqXtYhBwF5CqSBwZCe";
const CLUSTER_ID: u64 = 0xc1d;
const SECTOR_BYTES: usize = 512;

/// The state after an entry of the log.
struct Applied {
    model: Model,
    members: Vec<Member>,
    /// The end of the entry in the log.
    log_bytes: usize,
}

#[test]
fn an_import_gives_the_state_after_the_last_complete_entry() {
    for_seeds(0..30, |mut random| {
        let (log, applied) = history(&mut random);
        let home = tempfile::tempdir().unwrap();
        let import = |log: &[u8]| import(home.path(), log);
        let check = |backup: &Backup, expected: &Applied| {
            expected.model.assert_is_now(&backup.reader());
            assert_eq!((&backup.members, backup.cluster_id), (&expected.members, Some(CLUSTER_ID)));
        };
        // Members with the same log get the same state, whatever their databases contain.
        let last = applied.len() - 1;
        let in_database = random.usize(..last);
        let hashes = [last, in_database].map(|index| {
            write_database(home.path(), index, &applied[index], 0);
            let backup = import(&log).unwrap();
            check(&backup, &applied[last]);
            backup.reader().hash_all().unwrap()
        });
        assert_eq!(hashes[0], hashes[1]);

        for _ in 0..5 {
            let sectors = applied[in_database].log_bytes.div_ceil(SECTOR_BYTES)
                ..=log.len().div_ceil(SECTOR_BYTES);
            let written = log.len().min(random.usize(sectors) * SECTOR_BYTES);
            let complete = applied.iter().rfind(|it| it.log_bytes <= written).unwrap();
            check(&import(&log[..written]).unwrap(), complete);
        }
        for _ in 0..20 {
            // The length and the type of a record have no checksum.
            let near_length = applied[random.usize(..last)].log_bytes + random.usize(..12);
            let at = if random.bool() { near_length } else { random.usize(..log.len()) };
            let mut damaged = log.clone();
            damage(&mut damaged, at, &mut random);
            if let Ok(backup) = import(&damaged) {
                check(&backup, &applied[last]);
            }
        }

        // The database has no checksums, but a version that is lost leaves a gap.
        let lossy = &applied[last];
        let lost = lossy.model.now().revision - 1;
        if lost > lossy.model.compact_revision {
            write_database(home.path(), last, lossy, lost);
            assert!(import(&log).unwrap_err().to_string().contains("damaged"));
        }
    });
}

fn import(directory: &Path, log: &[u8]) -> Result<Backup, BackupError> {
    let folder = directory.join("member/wal");
    fs::create_dir_all(&folder).unwrap();
    let file = folder.join("0000000000000000-0000000000000000.wal");
    fs::write(file, [log, &vec![0; 70_000]].concat()).unwrap();
    Backup::of_data_directory(directory, &LoadOptions::default(), &value_file::temporary(directory))
}

/// A write-ahead log, and the state after each of its entries.
fn history(random: &mut Rng) -> (Vec<u8>, Vec<Applied>) {
    let mut log = Log::default();
    log.record(4, &[]);
    log.record(1, &Metadata { node_id: 1, cluster_id: CLUSTER_ID }.encode_to_vec());
    let (mut model, mut members) = (Model::new(), vec![member(1, false)]);
    let mut applied = Vec::new();
    let mut first = Model::add_root().into_iter();
    for index in 1..=60 {
        applied.push(Applied {
            model: model.clone(),
            members: members.clone(),
            log_bytes: log.bytes.len(),
        });
        let (kind, data) = if random.u8(..10) == 0 {
            (1, change_members(&mut members, index + 1, random))
        } else {
            let revision = model.now().revision;
            let compacts = revision > model.compact_revision.max(1) && random.u8(..20) == 0;
            let chosen = if compacts { Operation::Compact(revision) } else { model.choose(random) };
            let operation = first.next().unwrap_or(chosen);
            let data = request(operation.clone(), model.now());
            model.apply(&operation);
            (0, data)
        };
        if random.bool() {
            log.record(3, &HardState { term: 2, vote: 1, commit: index - 1 }.encode_to_vec());
        }
        log.record(2, &LogEntry { kind, term: 2, index, data: data.into() }.encode_to_vec());
    }
    applied.push(Applied { model, members, log_bytes: log.bytes.len() });
    (log.bytes, applied)
}

#[derive(Default)]
struct Log {
    bytes: Vec<u8>,
    checksum: u32,
}

impl Log {
    fn record(&mut self, kind: u64, data: &[u8]) {
        self.checksum = crc32c::crc32c_append(self.checksum, data);
        let mut record = Vec::new();
        uint64::encode(1, &kind, &mut record);
        uint64::encode(2, &self.checksum.into(), &mut record);
        bytes::encode(3, &data.to_vec(), &mut record);
        let padding = record.len().next_multiple_of(8) - record.len();
        let flags = if padding == 0 { 0 } else { (0x80 | padding as u64) << 56 };
        self.bytes.extend((record.len() as u64 | flags).to_le_bytes());
        self.bytes.extend(record.into_iter().chain(vec![0; padding]));
    }
}

fn member(id: u64, is_learner: bool) -> Member {
    Member { id, is_learner, peer_urls: vec![format!("http://m{id}:2380")], ..Member::default() }
}

/// Adds, promotes or removes a member. Returns the `raftpb.ConfChange`.
fn change_members(members: &mut Vec<Member>, new_id: u64, random: &mut Rng) -> Vec<u8> {
    let n = random.usize(..members.len());
    let (kind, id, context) = if members[n].is_learner {
        members[n].is_learner = false;
        let id = members[n].id;
        (0, id, format!(r#"{{"id":{id},"peerURLs":null,"isPromote":true}}"#).into_bytes())
    } else if n > 0 && random.bool() {
        (1, members.remove(n).id, Vec::new())
    } else {
        // By default, etcd accepts one learner.
        let new = member(new_id, random.bool() && !members.iter().any(|it| it.is_learner));
        members.push(new.clone());
        (if new.is_learner { 3 } else { 0 }, new_id, new.entry().value.to_vec())
    };
    let mut change = Vec::new();
    uint64::encode(2, &kind, &mut change);
    uint64::encode(3, &id, &mut change);
    bytes::encode(4, &context, &mut change);
    change
}

/// An `etcdserverpb.InternalRaftRequest` of `root`.
fn request(operation: Operation, state: &State) -> Vec<u8> {
    let (number, message) = match operation {
        Operation::Put { key, value, lease } => (4, put(key, value, lease).encode_to_vec()),
        Operation::DeletePrefix(prefix) => (5, delete(&prefix).encode_to_vec()),
        Operation::Compact(revision) => {
            (7, pb::CompactionRequest { revision, physical: false }.encode_to_vec())
        }
        Operation::Grant { id, ttl } => (8, pb::LeaseGrantRequest { id, ttl }.encode_to_vec()),
        Operation::Revoke(id) => (9, pb::LeaseRevokeRequest { id }.encode_to_vec()),
        Operation::EnableAuth => (1000, Vec::new()),
        Operation::DisableAuth => (1011, Vec::new()),
        Operation::AddUser(name) => {
            let hashed_password = base64::prelude::BASE64_STANDARD.encode(HASH);
            (
                1100,
                pb::AuthUserAddRequest { name, hashed_password, ..Default::default() }
                    .encode_to_vec(),
            )
        }
        Operation::DeleteUser(name) => (1101, pb::AuthUserDeleteRequest { name }.encode_to_vec()),
        Operation::GrantRoot => (1104, grant_root().encode_to_vec()),
    };
    let (mut header, mut request) = (Vec::new(), Vec::new());
    string::encode(2, &"root".to_owned(), &mut header);
    uint64::encode(3, &state.users.revision, &mut header);
    bytes::encode(number, &message, &mut request);
    bytes::encode(100, &header, &mut request);
    request
}

/// The database lacks the versions of the revision `lost`.
fn write_database(directory: &Path, index: usize, applied: &Applied, lost: i64) {
    let Applied { model, members, .. } = applied;
    let changes = model.states.windows(2).filter(|pair| pair[1].revision != lost);
    let entry = |key: Vec<u8>, value: Vec<u8>| Entry { key: key.into(), value: value.into() };
    let State { leases, users, .. } = model.now();
    let lease = |(&id, &ttl): (&i64, &i64)| {
        entry(id.to_be_bytes().into(), Lease { id, ttl, remaining_ttl: 0 }.encode_to_vec())
    };
    let user = |name: &String| {
        let mut user = Vec::new();
        string::encode(1, name, &mut user);
        string::encode(2, &HASH.to_owned(), &mut user);
        // The second change of users grants the role.
        if name == "root" && users.revision > 2 {
            string::encode(3, name, &mut user);
        }
        entry(name.clone().into(), user)
    };
    let meta =
        Meta { consistent_index: index as u64, term: 2, compact_revision: model.compact_revision };
    // Two digits sort like their numbers.
    let member = |member: &Member| {
        // As in etcd 3.5.19, only the state of Raft shows that a learner was promoted.
        let stored = Member { is_learner: true, ..member.clone() }.entry();
        Entry { key: format!("{:02x}", member.id).into(), ..stored }
    };
    let voters: Vec<_> = members.iter().filter(|it| !it.is_learner).map(|it| it.id).collect();
    let voters = entry("confState".into(), format!(r#"{{"voters":{voters:?}}}"#).into());
    let buckets = [
        (schema::AUTH, RawAuth::state_entries(users.is_enabled, users.revision)),
        (schema::AUTH_USERS, users.names.iter().map(user).collect()),
        (schema::KEY, changes.flat_map(|pair| versions(&pair[0], &pair[1])).collect()),
        (schema::LEASE, leases.iter().map(lease).collect()),
        (schema::MEMBERS, members.iter().map(member).collect()),
        (schema::META, [vec![voters], meta.entries()].concat()),
    ];
    let mut planner = Planner::default();
    for (name, entries) in &buckets {
        planner.bucket(name).unwrap();
        entries.iter().try_for_each(|it| planner.entry(&it.key, it.value.len())).unwrap();
    }
    let mut writer = Writer::new(planner.finish());
    for (name, entries) in &buckets {
        writer.bucket(name).unwrap();
        entries.iter().try_for_each(|it| writer.entry(&it.key, &it.value)).unwrap();
    }
    writer.finish().unwrap();
    fs::create_dir_all(directory.join("member/snap")).unwrap();
    fs::write(directory.join("member/snap/db"), writer.take_output()).unwrap();
}

/// The entries for the changes between two states.
fn versions(before: &State, after: &State) -> Vec<Entry> {
    let deleted = before.keys.keys().filter(|key| !after.keys.contains_key(*key));
    let deleted = deleted.map(|key| KeyValue { key: key.as_bytes(), ..KeyValue::default() });
    let put = after.keys.iter().filter(|(key, new)| before.keys.get(*key) != Some(new));
    let put = put.map(|(key, new)| KeyValue {
        key: key.as_bytes(),
        create_revision: new.create_revision,
        mod_revision: new.mod_revision,
        version: new.version,
        value: &new.value,
        lease: new.lease,
    });
    let entry = |(sub, kv): (i64, KeyValue<'_>)| {
        let key = RevisionKey { main: after.revision, sub, is_deletion: kv.version == 0 };
        let mut value = Vec::new();
        kv.encode(&mut value);
        Entry { key: key.encoded(<[u8]>::to_vec).into(), value: value.into() }
    };
    (0..).zip(deleted.chain(put)).map(entry).collect()
}
