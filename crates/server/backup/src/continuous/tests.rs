//! Backups that are whole, incomplete, damaged or of a newer version. Revision `n` puts the key `k` at
//! second `n`.

use super::directory::log_path;
use super::log::{LeaseTtl, LogRecord, LogWriter};
use super::notes::Notes;
use super::*;
use crate::BackupError;
use crate::snapshot_stream::ClusterData;
use crate::tests::{snapshot, store_with_users};
use driftless::machine::StateMachine as _;
use driftless_etcd_api as pb;
use driftless_kv::auth::TokenKey;
use driftless_kv::{RangeRequest, StoreBuilder, Version};
use driftless_server_data::value_file;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use tempfile::TempDir;

const LEASE: i64 = 7;

fn event(revision: i64) -> pb::Event {
    let kv = pb::KeyValue {
        key: "k".into(),
        value: revision.to_string().into(),
        create_revision: 2,
        mod_revision: revision,
        version: revision - 1,
        lease: LEASE,
    };
    pb::Event { kv: Some(kv), ..pb::Event::default() }
}

fn record(revision: i64) -> LogRecord {
    let leases = vec![LeaseTtl { id: LEASE, ttl: 300 }];
    LogRecord { time_ms: revision * 1000, revision, events: vec![event(revision)], leases }
}

fn add_log(directory: &Path, number: u64, revisions: std::ops::RangeInclusive<i64>) {
    let header = LogHeader {
        cluster_id: 5,
        first_revision: *revisions.start(),
        time_ms: (revisions.start() - 1) * 1000,
        is_continuation: number > 1 && *revisions.start() < 20,
    };
    let mut writer = LogWriter::create(&log_path(directory, number), &header).unwrap();
    revisions.for_each(|revision| writer.append(&record(revision), &Notes::default()).unwrap());
    writer.sync().unwrap();
}

fn add_snapshot(directory: &Path, revision: i64) {
    let mut builder = StoreBuilder::new();
    builder.add_lease(LEASE, 60, None).unwrap();
    for revision in 2..=revision {
        let value = revision.to_string();
        let value = Some(value.as_bytes());
        let (create_revision, version, lease) = (2, revision - 1, LEASE);
        let (key, sub_revision) = (&b"k"[..], 0);
        let version =
            Version { revision, sub_revision, key, value, create_revision, version, lease };
        builder.add_version(&version).unwrap();
    }
    let cluster = ClusterData {
        bootstrap_id: 0,
        cluster_id: 5,
        members: Vec::new(),
        applied_index: 1,
        term: 1,
        token_seed: TokenKey([1; 32]),
    };
    let file = directory.join("incoming.db");
    fs::write(&file, snapshot(&builder.finish(0, 0), &cluster)).unwrap();
    let moment = Moment { revision, time_ms: revision * 1000 };
    BackupDirectory::add_snapshot(directory, &file, moment).unwrap();
}

/// Snapshots of the revisions 3 and 6, and the revisions 3 to 9 and 21 to 25 in three files.
fn example() -> TempDir {
    let home = tempfile::tempdir().unwrap();
    add_snapshot(home.path(), 3);
    add_snapshot(home.path(), 6);
    add_log(home.path(), 1, 3..=5);
    add_log(home.path(), 2, 6..=9);
    add_log(home.path(), 3, 21..=25);
    home
}

fn open(home: &TempDir) -> BackupDirectory {
    BackupDirectory::open(home.path()).unwrap()
}

/// Restores a moment. Returns the last revision and the TTL of the lease.
fn restored(backup: &BackupDirectory, moment: Moment) -> Result<(i64, i64), BackupError> {
    let reader =
        backup.load(moment, 0, &value_file::temporary(&std::env::temp_dir()), false)?.reader();
    let kvs = reader.range(&RangeRequest { key: "k".into(), ..RangeRequest::default() });
    let kv = kvs.unwrap().kvs.remove(0);
    assert_eq!((kv.mod_revision, kv.version), (reader.revision(), reader.revision() - 1));
    assert_eq!(kv.value, reader.revision().to_string());
    Ok((reader.revision(), reader.lease(LEASE).unwrap().ttl))
}

#[test]
fn each_recorded_revision_can_be_restored() {
    let home = example();
    let backup = open(&home);
    for revision in 3..=9 {
        let moment = backup.at_revision(revision).unwrap();
        let ttl = if matches!(revision, 3 | 6) { 60 } else { 300 };
        assert_eq!(restored(&backup, moment).unwrap(), (revision, ttl));
        let same = backup.at_time(revision * 1000 + 999).unwrap();
        assert_eq!(restored(&backup, same).unwrap().0, revision);
    }
    let early = [backup.at_revision(2), backup.at_time(2500), backup.at_time(0)];
    for refused in early {
        let Err(MomentError::TooEarly { first: Some(first) }) = refused else { panic!() };
        assert_eq!(first.revision, 3);
    }
    let refused = backup.at_revision(15);
    assert!(matches!(refused, Err(MomentError::NotReceived { last }) if last.revision == 9));
    // The last record is older than the interval between records.
    let refused = backup.at_time(60_000);
    assert!(matches!(refused, Err(MomentError::NotReceived { last }) if last.revision == 25));
}

#[test]
fn missing_revisions_are_refused_until_the_next_snapshot() {
    let home = example();
    let backup = open(&home);
    let refused = restored(&backup, backup.last().unwrap());
    assert!(matches!(refused, Err(BackupError::MissingRevisions { first: 10, last: 25, .. })));
    assert_eq!(backup.last_snapshot(), None);
    let periods = |backup: &BackupDirectory| -> Vec<(i64, i64)> {
        let spans = backup.spans().unwrap();
        spans.iter().map(|span| (span.first.revision, span.last.revision)).collect()
    };
    assert_eq!(periods(&backup), [(3, 9)]);
    add_snapshot(home.path(), 22);
    let backup = open(&home);
    assert_eq!(periods(&backup), [(3, 9), (22, 25)]);
    assert_eq!(restored(&backup, backup.last().unwrap()).unwrap(), (25, 300));
    assert!(restored(&backup, backup.at_revision(21).unwrap()).is_err());
    assert!(backup.last_snapshot().is_some());
}

#[test]
fn a_damaged_file_only_affects_the_moments_that_need_it() {
    let home = example();
    let path = log_path(home.path(), 1);
    let mut log = fs::read(&path).unwrap();
    let last = log.len() - 1;
    log[last] ^= 1;
    fs::write(&path, log).unwrap();
    let backup = open(&home);
    assert_eq!(restored(&backup, backup.at_revision(4).unwrap()).unwrap().0, 4);
    assert_eq!(restored(&backup, backup.at_revision(8).unwrap()).unwrap().0, 8);
    let refused = restored(&backup, backup.at_revision(5).unwrap());
    assert!(matches!(refused, Err(BackupError::MissingRevisions { first: 5, last: 5, .. })));
    // Without the second snapshot, the damaged revision is needed.
    fs::remove_file(home.path().join("snapshot-0000000000000006-6000.db")).unwrap();
    let backup = open(&home);
    let refused = restored(&backup, backup.at_revision(8).unwrap()).unwrap_err().to_string();
    assert!(refused.contains("revisions-00000001.log is damaged"), "{refused}");
    assert!(refused.contains("lacks the revisions from 5"), "{refused}");
}

#[test]
fn damage_is_not_the_end_of_the_log() {
    // In the header of the last file, and in its last record.
    for (from_end, intact) in [(false, 5), (true, 8)] {
        let home = example();
        fs::remove_file(log_path(home.path(), 3)).unwrap();
        fs::remove_file(home.path().join("snapshot-0000000000000006-6000.db")).unwrap();
        assert_eq!(open(&home).verify(), [""; 0]);
        let path = log_path(home.path(), 2);
        let mut log = fs::read(&path).unwrap();
        let at = if from_end { log.len() - 3 } else { 22 };
        log[at] ^= 1;
        fs::write(&path, log).unwrap();
        let backup = open(&home);
        for refused in [backup.last(), backup.at_time(9500), backup.at_revision(9)] {
            assert!(
                matches!(refused, Err(MomentError::Damaged { last, .. }) if last.revision == intact)
            );
        }
        assert_eq!(restored(&backup, backup.at_revision(intact).unwrap()).unwrap().0, intact);
        let [problem] = &backup.verify()[..] else { panic!() };
        assert!(problem.contains("revisions-00000002.log is damaged"), "{problem}");
    }
}

#[test]
fn verify_finds_missing_files_and_mixed_histories() {
    let problems = |change: &dyn Fn(&Path)| {
        let home = example();
        add_snapshot(home.path(), 22);
        change(home.path());
        open(&home).verify().concat()
    };
    assert_eq!(problems(&|_| {}), "");
    let remove = |name: &'static str| move |home: &Path| fs::remove_file(home.join(name)).unwrap();
    assert!(problems(&remove("revisions-00000001.log")).contains("lacks the revisions from 4"));
    assert!(problems(&remove("revisions-00000002.log")).contains("00003.log is missing"));
    assert!(problems(&remove("snapshot-0000000000000022-22000.db")).contains("no snapshot"));
    let remove_logs = |first: u64| {
        move |home: &Path| (first..=3).for_each(|n| fs::remove_file(log_path(home, n)).unwrap())
    };
    assert!(problems(&remove_logs(1)).contains("last log files"));
    assert!(problems(&remove_logs(2)).contains("last log files"));
    let other_history = |home: &Path| {
        let header = LogReader::open(&log_path(home, 2)).unwrap().header();
        fs::remove_file(log_path(home, 2)).unwrap();
        let mut other = record(6);
        other.events[0].kv.as_mut().unwrap().value = "other".into();
        let mut writer = LogWriter::create(&log_path(home, 2), &header).unwrap();
        writer.append(&other, &Notes::default()).and_then(|()| writer.sync()).unwrap();
    };
    assert!(problems(&other_history).contains("mixes two histories"));
}

#[test]
fn users_that_no_snapshot_has_are_refused_or_older() {
    let home = tempfile::tempdir().unwrap();
    add_snapshot(home.path(), 3);
    let incoming = home.path().join("incoming.db");
    fs::rename(home.path().join("snapshot-0000000000000003-3000.db"), &incoming).unwrap();
    let (mut recorder, _) = Recorder::start(home.path(), 5, &incoming, 3000).unwrap();
    // The users change between two checks, at one of the revisions 4 to 6.
    for (revisions, auth_revision) in [(4..=4, 1), (5..=6, 2)] {
        let last = *revisions.end();
        let users = Some((UsersVersion::new(auth_revision, false), last));
        let check = Check { moment: Moment { revision: last, time_ms: 0 }, users, leases: None };
        recorder.begin_check(&check);
        for revision in revisions {
            recorder.append(revision, vec![event(revision)], &BTreeMap::new()).unwrap();
        }
        recorder.end_check(&check).unwrap();
    }
    assert!(recorder.lacks_users());
    let backup = open(&home);
    assert_eq!(restored(&backup, backup.at_revision(4).unwrap()).unwrap().0, 4);
    for revision in [5, 6] {
        let moment = backup.at_revision(revision).unwrap();
        let refused = restored(&backup, moment);
        assert!(matches!(refused, Err(BackupError::MissingUsers { unchanged: 4, .. })));
        assert_eq!(
            backup.load(moment, 0, &value_file::temporary(home.path()), true).unwrap().revision(),
            revision
        );
    }
}

#[test]
fn other_hashes_of_passwords_continue_the_log_and_are_saved() {
    let home = tempfile::tempdir().unwrap();
    let (incoming, token_seed) = (home.path().join("incoming.db"), TokenKey([1; 32]));
    let cluster = ClusterData {
        bootstrap_id: 0,
        cluster_id: 5,
        members: Vec::new(),
        applied_index: 1,
        term: 1,
        token_seed,
    };
    for (hash, is_new) in [("one salt", false), ("one salt", false), ("another salt", true)] {
        let store = store_with_users(Some(hash));
        fs::write(&incoming, snapshot(&store, &cluster)).unwrap();
        let (mut recorder, start) = Recorder::start(home.path(), 5, &incoming, 1000).unwrap();
        assert!(matches!(start, Start::Empty | Start::Continued), "{start:?}");
        let users = Some((UsersVersion::new(store.reader().auth().revision(), true), 3));
        let moment = Moment { revision: 3, time_ms: 0 };
        recorder.begin_check(&Check { moment, users, leases: None });
        assert_eq!(recorder.lacks_users(), is_new);
    }
}

#[test]
fn files_are_deleted_when_no_moment_needs_them() {
    let home = example();
    let names = || {
        let names = fs::read_dir(home.path()).unwrap().map(|entry| entry.unwrap().file_name());
        let mut names: Vec<_> = names.map(|name| name.into_string().unwrap()).collect();
        names.sort();
        names
    };
    let all = names();
    assert_eq!(open(&home).remove_before(5999).unwrap(), 0);
    assert_eq!(names(), all);
    assert_eq!(open(&home).remove_before(6000).unwrap(), 1);
    assert_eq!(names(), [&all[1..3], &all[4..]].concat());
    let backup = open(&home);
    assert_eq!(restored(&backup, backup.at_revision(9).unwrap()).unwrap().0, 9);
}

fn read(path: &Path) -> (Vec<LogRecord>, Option<LogError>) {
    let mut records = Vec::new();
    let mut reader = match LogReader::open(path) {
        Ok(reader) => reader,
        Err(error) => return (records, Some(error)),
    };
    loop {
        match reader.next_record() {
            Ok(Some(record)) => records.push(record),
            Ok(None) => return (records, None),
            Err(error) => return (records, Some(error)),
        }
    }
}

#[test]
fn every_damaged_byte_is_told_from_every_incomplete_write() {
    let home = tempfile::tempdir().unwrap();
    add_log(home.path(), 1, 3..=5);
    let path = log_path(home.path(), 1);
    let whole = fs::read(&path).unwrap();
    let (records, error) = read(&path);
    assert!(error.is_none() && records == [3, 4, 5].map(record));
    let mut complete = 0;
    for at in 0..whole.len() {
        fs::write(&path, &whole[..at]).unwrap();
        let (found, error) = read(&path);
        assert!(records.starts_with(&found));
        assert!(matches!(error, None | Some(LogError::Truncated { .. })), "{at}: {error:?}");
        complete += usize::from(error.is_none());
        // After a power failure, the file may be longer than its content.
        if at > 64 {
            fs::write(&path, [&whole[..at], &[0; 512]].concat()).unwrap();
            assert!(
                matches!(read(&path), (same, Some(LogError::Truncated { .. })) if same == found)
            );
        }
        for byte in [0, 1, 0x1a, 0xff, whole[at] ^ 0x10].into_iter().filter(|it| *it != whole[at]) {
            let mut damaged = whole.clone();
            damaged[at] = byte;
            fs::write(&path, damaged).unwrap();
            let (found, error) = read(&path);
            assert!(found.len() < 3 && records.starts_with(&found), "{at}");
            assert!(!matches!(error, None | Some(LogError::Truncated { .. })), "{at}: {error:?}");
        }
    }
    // After the header and after each record except the last.
    assert_eq!(complete, 3);
}

#[test]
fn a_newer_format_is_refused_by_its_number() {
    let home = example();
    let path = log_path(home.path(), 2);
    let mut log = fs::read(&path).unwrap();
    log[16] = 2;
    fs::write(&path, log).unwrap();
    let refused = BackupDirectory::open(home.path()).unwrap_err().to_string();
    assert!(refused.contains("revisions-00000002.log has format 2"), "{refused}");
}
