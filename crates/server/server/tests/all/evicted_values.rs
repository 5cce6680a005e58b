//! Calls that wait for the disk do not delay other calls. The server and its clients share one thread
//! here, so a read of the disk on that thread would stop both.

use crate::local_backend::LocalBackend;
use crate::support::{Server, put_command, range_request, start_on, text, watch_request};
use driftless_etcd_api::{WatchCreateRequest, WatchResponse};
use driftless_kv::{Store, ValueStorage};
use driftless_server::{Backend as _, ConnectionLimits, Limits};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Condvar, Mutex};
use std::thread::{self, ThreadId};
use tokio::sync::Notify;

/// A disk without a cache, whose reads wait until it is resumed.
struct Disk {
    client_thread: ThreadId,
    is_paused: Mutex<bool>,
    resumed: Condvar,
    reading: Notify,
    content: Mutex<Vec<u8>>,
}

impl ValueStorage for Disk {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        assert_ne!(thread::current().id(), self.client_thread);
        self.reading.notify_one();
        drop(self.resumed.wait_while(self.is_paused.lock().unwrap(), |is_paused| *is_paused));
        buffer.copy_from_slice(&self.content.lock().unwrap()[offset as usize..][..buffer.len()]);
        Ok(())
    }

    fn read_cached_at(&self, _: &mut [u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::WouldBlock.into())
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.content.lock().unwrap()[offset as usize..][..bytes.len()].copy_from_slice(bytes);
        Ok(())
    }

    fn name(&self) -> String {
        "values".into()
    }

    fn length(&self) -> io::Result<u64> {
        Ok(0)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn discard(&self, _: Range<u64>) {}

    fn truncate(&self, _: u64) {}

    fn request_transfer(&self) {}

    fn value_lost(&self, error: io::Error) -> ! {
        panic!("{error}")
    }

    fn is_suspect(&self) -> bool {
        false
    }

    fn clear_suspicion(&self) {}
}

/// A server whose key `k` had the value `first` at revision 2, and has the value `second`. Both are evicted.
struct Paused {
    server: Server,
    disk: Arc<Disk>,
}

impl Paused {
    async fn start() -> Self {
        let disk = Arc::new(Disk {
            client_thread: thread::current().id(),
            is_paused: Mutex::new(true),
            resumed: Condvar::new(),
            reading: Notify::new(),
            content: Mutex::new(vec![0; 1 << 16]),
        });
        // Each record gets a segment of its own.
        let store = Store::with_segment_bytes(96);
        store.keep_values_in(Arc::<Disk>::clone(&disk), 0);
        let backend = LocalBackend::with_store(store);
        backend.apply_now(&[put_command("k", "first"), put_command("k", "second")]);
        while backend.reader().transfer_values() {}
        assert_eq!(backend.reader().resident_value_bytes(), 0);
        let server = start_on(backend, Limits::default(), ConnectionLimits::default()).await;
        Self { server, disk }
    }

    /// Waits for a read of the disk, and checks that other calls are answered meanwhile.
    async fn serve_others(&self) {
        let reading = self.disk.reading.notified();
        tokio::time::timeout(std::time::Duration::from_secs(60), reading).await.unwrap();
        self.server.put("other", "v").await;
        assert_eq!(self.server.keys("other").await, ["other"]);
        let mut stream = self.server.watch().await;
        stream.create(watch_request("other", "")).await;
        assert!(stream.next().await.created);
    }

    fn resume(&self) {
        *self.disk.is_paused.lock().unwrap() = false;
        self.disk.resumed.notify_all();
    }
}

/// The runtime waits for its threads, also after a failure.
impl Drop for Paused {
    fn drop(&mut self) {
        self.resume();
    }
}

/// The previous and the new value of each event.
fn values(response: &WatchResponse) -> Vec<String> {
    let versions = response.events.iter().flat_map(|event| [&event.prev_kv, &event.kv]);
    versions.map(|kv| kv.as_ref().map_or_else(String::new, |kv| text(&kv.value))).collect()
}

#[tokio::test]
async fn a_range_stream_waits_on_another_thread() {
    let paused = Paused::start().await;
    let mut kv = paused.server.kv();
    let part = tokio::spawn(async move {
        kv.range_stream(range_request("k", "l")).await?.into_inner().message().await
    });
    paused.serve_others().await;
    paused.resume();
    let response = part.await.unwrap().unwrap().unwrap().range_response.unwrap();
    assert_eq!(response.kvs[0].value, "second");
}

#[tokio::test]
async fn a_watcher_of_the_history_waits_on_another_thread() {
    let paused = Paused::start().await;
    let mut stream = paused.server.watch().await;
    let request = WatchCreateRequest { start_revision: 2, prev_kv: true, ..watch_request("k", "") };
    stream.create(request).await;
    paused.serve_others().await;
    paused.resume();
    assert!(stream.next().await.created);
    assert_eq!(values(&stream.next().await), ["", "first", "first", "second"]);
}

#[tokio::test]
async fn progress_does_not_overtake_an_event_whose_previous_value_is_on_the_disk() {
    let paused = Paused::start().await;
    let mut stream = paused.server.watch().await;
    for prev_kv in [false, true] {
        stream.create(WatchCreateRequest { prev_kv, ..watch_request("k", "") }).await;
        assert!(stream.next().await.created);
    }
    let revision = paused.server.put("k", "third").await;
    stream.progress().await;
    paused.serve_others().await;
    paused.server.compact(revision + 1).await;
    paused.resume();
    assert_eq!(values(&stream.next().await), ["", "third"]);
    assert_eq!(values(&stream.next().await), ["second", "third"]);
    let progress = stream.next().await;
    assert!(progress.events.is_empty() && progress.header.unwrap().revision >= revision);
}
