//! The access log (`--access-log`): one JSON object for each call of a client.
//!
//! Threads that serve clients only add records to a list. A thread of its own writes them, so a slow
//! disk delays no call. If the list is full, records are dropped and counted.

use crate::grpc::Method;
use crate::logger::{append_to, timestamp};
use crate::metrics::client::Client;
use crate::status::Code;
use driftless_etcd_api::escape::escape_controls;
use driftless_kv::auth::Caller;
use parking_lot::Mutex;
use serde_json::{Map, Value};
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// How many records may wait.
const RECORDS_MAX: usize = 32 << 10;
/// How many are written at once. As text, a record can be five times as large.
const BATCH_RECORDS: usize = 1 << 10;
/// How often they are written.
const INTERVAL: Duration = Duration::from_millis(100);
/// How long the last ones may delay the end of the process.
const END_TIMEOUT: Duration = Duration::from_secs(1);
/// Longer keys are cut.
const KEY_BYTES_MAX: usize = 256;

/// A call that has ended.
pub(crate) struct AccessRecord {
    pub(crate) client: Arc<Client>,
    /// The user of the token, if the client sent a valid one.
    pub(crate) caller: Option<Arc<Caller>>,
    pub(crate) method: Method,
    /// The first key, without the rest of a range.
    pub(crate) key: Option<Box<[u8]>>,
    pub(crate) code: Code,
    pub(crate) took: Duration,
    pub(crate) received_bytes: u64,
    pub(crate) sent_bytes: u64,
}

/// Adds records to the access log.
#[derive(Clone, Debug)]
pub(crate) struct AccessSender(Arc<Queue>);

#[derive(Debug, Default)]
struct Queue {
    records: Mutex<Vec<(SystemTime, AccessRecord)>>,
    dropped: AtomicU64,
    is_failing: AtomicBool,
}

/// The thread that writes the log. Dropping this writes the last records.
pub(crate) struct AccessLog {
    sender: AccessSender,
    end: Option<Sender<()>>,
    /// The mutex keeps the future of `serve` `Sync`.
    ended: Mutex<Receiver<()>>,
}

impl std::fmt::Debug for AccessRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&line(UNIX_EPOCH, self))
    }
}

impl AccessSender {
    /// The part of a key that is logged.
    pub(crate) fn key(key: &[u8]) -> Box<[u8]> {
        key[..key.len().min(KEY_BYTES_MAX)].into()
    }

    pub(crate) fn add(&self, record: AccessRecord) {
        let mut records = self.0.records.lock();
        if records.len() < RECORDS_MAX {
            records.push((SystemTime::now(), record));
        } else {
            self.0.dropped.fetch_add(1, Relaxed);
        }
    }

    /// The number of records that were dropped or could not be written.
    pub(crate) fn dropped(&self) -> u64 {
        self.0.dropped.load(Relaxed)
    }
}

impl AccessLog {
    /// Opens the file, to which records are appended.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let mut file = LogFile { file: open(path)?, path: path.to_owned() };
        let queue = Arc::new(Queue::default());
        let (end, ending) = channel::<()>();
        let (has_ended, ended) = channel();
        let records = Arc::clone(&queue);
        std::thread::Builder::new().name("access-log".to_owned()).spawn(move || {
            let mut is_ending = false;
            while !is_ending {
                is_ending = ending.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Timeout);
                records.write(&mut file);
            }
            let _ = has_ended.send(());
        })?;
        Ok(Self { sender: AccessSender(queue), end: Some(end), ended: Mutex::new(ended) })
    }

    pub(crate) fn sender(&self) -> AccessSender {
        self.sender.clone()
    }
}

impl Drop for AccessLog {
    fn drop(&mut self) {
        self.end = None;
        // The file may be a pipe without a reader.
        let _ = self.ended.get_mut().recv_timeout(END_TIMEOUT);
    }
}

impl Queue {
    /// Writes all records.
    fn write(&self, file: &mut LogFile) {
        let records = std::mem::take(&mut *self.records.lock());
        for batch in records.chunks(BATCH_RECORDS) {
            self.write_batch(batch, file);
        }
    }

    fn write_batch(&self, records: &[(SystemTime, AccessRecord)], file: &mut LogFile) {
        let mut text = String::with_capacity(records.len() * 256);
        for (time, record) in records {
            text.push_str(&line(*time, record));
            text.push('\n');
        }
        let written = file.append(text.as_bytes());
        let was_failing = self.is_failing.swap(written.is_err(), Relaxed);
        if let Err(error) = written {
            self.dropped.fetch_add(records.len() as u64, Relaxed);
            if !was_failing {
                log::warn!("cannot write the access log {}: {error}", file.path.display());
            }
        }
    }
}

struct LogFile {
    file: File,
    path: PathBuf,
}

impl LogFile {
    fn append(&mut self, text: &[u8]) -> io::Result<()> {
        // Tools that rotate logs rename the file.
        let current = std::fs::metadata(&self.path).ok().map(|data| (data.dev(), data.ino()));
        let own = self.file.metadata()?;
        if current != Some((own.dev(), own.ino())) {
            self.file = open(&self.path)?;
        }
        self.file.write_all(text)
    }
}

fn open(path: &Path) -> io::Result<File> {
    append_to(path)
}

/// A record as JSON.
fn line(time: SystemTime, record: &AccessRecord) -> String {
    let time = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut object = Map::new();
    let mut insert = |name: &str, value: Value| drop(object.insert(name.to_owned(), value));
    insert("time", timestamp(time.as_secs(), time.subsec_millis()).into());
    if let Some(address) = record.client.address {
        insert("client", address.to_string().into());
    }
    // The token decides before the certificate, as for permissions.
    let caller = record.caller.as_ref().map(|caller| &*caller.user);
    if let Some(name) = caller.or(record.client.common_name.as_deref()) {
        insert("user", name.into());
    }
    insert("method", format!("{}/{}", record.method.service(), record.method.name()).into());
    if let Some(key) = &record.key {
        let key = match str::from_utf8(key) {
            Ok(key) => key.to_owned(),
            Err(_) => key.escape_ascii().to_string(),
        };
        insert("key", key.into());
    }
    insert("code", record.code.name().into());
    insert("took_us", (record.took.as_micros() as u64).into());
    insert("received_bytes", record.received_bytes.into());
    insert("sent_bytes", record.sent_bytes.into());
    escape_controls(&Value::Object(object).to_string()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(key: &[u8]) -> AccessRecord {
        AccessRecord {
            client: Arc::new(Client::new(Some(([10, 0, 0, 7], 5_000).into()), Some("ann".into()))),
            caller: None,
            method: Method::Put,
            key: Some(key.into()),
            code: Code::Ok,
            took: Duration::from_micros(1_500),
            received_bytes: 20,
            sent_bytes: 30,
        }
    }

    #[test]
    fn a_record_is_a_json_object() {
        let object: Value = serde_json::from_str(&line(UNIX_EPOCH, &record(b"a\"\n"))).unwrap();
        let expected = serde_json::json!({
            "time": "1970-01-01T00:00:00.000Z",
            "client": "10.0.0.7:5000",
            "user": "ann",
            "method": "etcdserverpb.KV/Put",
            "key": "a\"\n",
            "code": "OK",
            "took_us": 1500,
            "received_bytes": 20,
            "sent_bytes": 30,
        });
        assert_eq!(object, expected);
        assert!(line(UNIX_EPOCH, &record(&[0xff])).contains(r#""key":"\\xff""#));
    }

    #[test]
    fn the_user_of_a_token_is_named_instead_of_the_certificate() {
        let caller = Caller { user: "bob\"\n".to_owned(), revision: 7 };
        let record = AccessRecord { caller: Some(Arc::new(caller)), ..record(b"a") };
        let object: Value = serde_json::from_str(&line(UNIX_EPOCH, &record)).unwrap();
        assert_eq!(object["user"], "bob\"\n");
    }

    #[test]
    fn all_records_are_written_also_after_a_rotation() {
        let directory = tempfile::tempdir().unwrap();
        let [path, rotated] =
            ["access.log", "access.log.1"].map(|name| directory.path().join(name));
        let log = AccessLog::open(&path).unwrap();
        log.sender().add(record(b"first"));
        let is_written = || (std::fs::metadata(&path).unwrap().len() > 0).then_some(());
        driftless_harness::eventually("the record is written", is_written);
        std::fs::rename(&path, &rotated).unwrap();
        log.sender().add(record(b"second"));
        let sender = log.sender();
        drop(log);
        let [new, old] = [path, rotated].map(|path| std::fs::read_to_string(path).unwrap());
        assert!(old.contains("first") && old.lines().count() == 1, "{old}");
        assert!(new.contains("second") && new.lines().count() == 1, "{new}");
        assert_eq!(sender.dropped(), 0);
    }

    /// The pipe has no reader, so the thread cannot write.
    #[test]
    fn a_blocked_file_delays_no_call() {
        let (reader, writer) = std::io::pipe().unwrap();
        // It stays open: the thread outlives this test, and would write to the next file with that number.
        let path = format!("/dev/fd/{}", std::os::fd::IntoRawFd::into_raw_fd(writer));
        let log = AccessLog::open(Path::new(&path)).unwrap();
        let added = 4 * RECORDS_MAX;
        for _ in 0..added {
            log.sender().add(record(b"key"));
        }
        let dropped = log.sender().dropped();
        assert!(dropped > 0 && dropped < added as u64, "{dropped}");
        drop(log);
        drop(reader);
    }
}
