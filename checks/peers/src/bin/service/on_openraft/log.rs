//! openraft's log on the crate `raft-log`, with group commit.

use super::{Types, decode, encode};
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::alias::{EntryOf, LogIdOf, PayloadOf, VoteOf};
use openraft::{LogIdOptionExt, LogState, RaftLogReader};
use raft_log::api::raft_log_writer::RaftLogWriter;
use raft_log::codeq::{Decode, Encode};
use raft_log::{Callback, Config, RaftLog};
use serde::{Serialize, de::DeserializeOwned};
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex, MutexGuard};
use std::{io, path::Path, time::Duration};
use tokio::sync::{mpsc, oneshot};

#[derive(Clone)]
pub struct Log {
    files: Arc<Mutex<RaftLog<Records>>>,
    unsynced: mpsc::UnboundedSender<IOFlushed<Types>>,
}

impl Log {
    pub fn open(directory: &Path) -> io::Result<Self> {
        std::fs::create_dir_all(directory)?;
        let mut config = Config::new(directory.display());
        // By default, each sync first waits a millisecond for more entries.
        config.wal.flush_batch_wait = Some(Duration::ZERO);
        // The thread that syncs also deletes the files, so they must be small.
        config.wal.chunk_max_size = Some(8 << 20);
        config.log_cache_max_items = Some(usize::MAX);
        let files = Arc::new(Mutex::new(RaftLog::open(Arc::new(config))?));
        let (unsynced, mut appends) = mpsc::unbounded_channel();
        let log = Self { files, unsynced };
        let syncer = log.clone();
        // One sync covers all appends that arrived during the previous one.
        tokio::spawn(async move {
            let mut batch = Vec::new();
            while appends.recv_many(&mut batch, usize::MAX).await > 0 {
                let synced = syncer.sync().await.map_err(|error| error.kind());
                for append in batch.drain(..) {
                    append.io_completed(synced.map_err(io::Error::from));
                }
            }
        });
        Ok(log)
    }

    fn files(&self) -> MutexGuard<'_, RaftLog<Records>> {
        self.files.lock().expect("no panic while the log is locked")
    }

    async fn sync(&self) -> io::Result<()> {
        let (sender, synced) = oneshot::channel();
        self.files().flush(true, Some(Synced(sender)))?;
        synced.await.map_err(io::Error::other)?
    }

    /// Removes a few entries up to `last`, and returns whether more remain.
    fn purge_some(&self, last: u64) -> io::Result<bool> {
        let mut files = self.files();
        let first = files.log_state().purged().map_or(0, |id| id.0.index + 1);
        let index = last.min(first + 1024);
        let Some((id, _)) = files.read(index, index + 1).next().transpose()? else {
            return Ok(false);
        };
        files.purge(id).map(|_| index < last)
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64>>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<EntryOf<Types>>> {
        let from = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index + 1,
            Bound::Unbounded => 0,
        };
        let until = match range.end_bound() {
            Bound::Included(index) => index + 1,
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };
        let entry = |(Coded(log_id), Coded(payload))| openraft::Entry { log_id, payload };
        self.files().read(from, until.max(from)).map(|record| record.map(entry)).collect()
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(self.files().log_state().vote().map(|vote| vote.0))
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let files = self.files();
        let last_purged_log_id = files.log_state().purged().map(|id| id.0);
        Ok(LogState { last_purged_log_id, last_log_id: files.log_state().last().map(|id| id.0) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.files().save_vote(Coded(*vote))?;
        self.sync().await
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>>,
    {
        let records = entries.into_iter().map(|entry| (Coded(entry.log_id), Coded(entry.payload)));
        self.files().append(records)?;
        self.unsynced.send(flushed).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        self.files().truncate(last.next_index()).map(drop)
    }

    async fn purge(&mut self, last: LogIdOf<Types>) -> io::Result<()> {
        if self.files().log_state().last() <= Some(&Coded(last)) {
            return self.files().purge(Coded(last)).map(drop);
        }
        // Freeing all entries here would pause openraft's core task.
        let log = self.clone();
        tokio::spawn(async move {
            while log.purge_some(last.index).expect("the log can be purged") {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        });
        Ok(())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Records;

impl raft_log::Types for Records {
    type LogId = Coded<LogIdOf<Types>>;
    type LogPayload = Coded<PayloadOf<Types>>;
    type Vote = Coded<VoteOf<Types>>;
    type Callback = Synced;
    type UserData = Coded<()>;

    fn log_index(id: &Self::LogId) -> u64 {
        id.0.index
    }

    fn payload_size(_: &Self::LogPayload) -> u64 {
        100
    }
}

struct Synced(oneshot::Sender<io::Result<()>>);

impl Callback for Synced {
    fn send(self, result: io::Result<()>) {
        let _ = self.0.send(result);
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Coded<T>(T);

impl<T: Serialize> Encode for Coded<T> {
    fn encode<W: io::Write>(&self, writer: W) -> io::Result<usize> {
        encode(&self.0)?.encode(writer)
    }
}

impl<T: DeserializeOwned> Decode for Coded<T> {
    fn decode<R: io::Read>(reader: R) -> io::Result<Self> {
        decode(&Vec::<u8>::decode(reader)?).map(Self)
    }
}
