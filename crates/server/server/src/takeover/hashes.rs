//! Compares the keys of this member with those of another one, which runs etcd or waits with etcd's files.
//!
//! etcd offers its `HashKV` on the peer port, and a member that waits answers in the same way. A member that lags, or has
//! compacted at another revision, is compared in the range that both have.

use super::requests::{at_any_url, request};
use driftless::Tls;
use driftless_backup::EtcdMember;
use driftless_etcd_files::hash::HashRange;
use driftless_etcd_files::schema::Member;
use http::Request;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, mpsc};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

pub(super) const HASH_PATH: &str = "/members/hashkv";

/// The time for the hash of a small store, and the speed of a slow member.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// A member that is too slow this often counts as one that is down.
const SLOW_ATTEMPTS: u64 = 4;
const HASHED_BYTES_PER_SECOND: u64 = 20_000_000;
/// The pause before another comparison is this many times as long as the last one, plus [`PAUSE_MIN`].
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MIN: Duration = Duration::from_secs(5);

/// etcd's `HashKVRequest`.
#[derive(Serialize, Deserialize)]
struct Question {
    /// 0: the latest one.
    revision: i64,
    /// The compaction of the member that asks. etcd ignores this field, and never sends it.
    compact_revision: i64,
}

/// etcd's `HashKVResponse`, which omits zeros.
#[derive(Serialize, Deserialize)]
struct Reply {
    header: Header,
    #[serde(default)]
    hash: u32,
    #[serde(default)]
    compact_revision: i64,
}

#[derive(Serialize, Deserialize)]
struct Header {
    revision: i64,
}

/// The hashes of the own database.
pub(crate) struct Hashes {
    files: Arc<EtcdMember>,
    /// The last result. The lock lets only one thread compute, so that the others stay free.
    last: Mutex<Option<(HashRange, Option<u32>)>>,
}

impl Hashes {
    pub(crate) fn new(files: Arc<EtcdMember>) -> Self {
        Self { files, last: Mutex::new(None) }
    }

    /// Whether `other` has the keys of this member. `None` if that cannot be told now.
    pub(crate) async fn compare(&self, other: &Member, tls: &Tls) -> Option<bool> {
        let own = self.files.hash_range();
        let (range, theirs) = match self.ask(other, own, tls).await.ok()? {
            Some(answer) => answer,
            // That member lags.
            None => self.ask(other, HashRange { last: 0, ..own }, tls).await.ok()??,
        };

        // A running etcd may overwrite the pages that this process reads.
        let ours = if self.files.is_in_use() {
            let id = self.files.log.metadata.node_id;
            let member = self.files.members.iter().find(|member| member.id == id)?;
            let (own_range, hash) = self.ask(member, range, tls).await.ok()??;
            (own_range == range).then_some(hash)
        } else {
            self.compute(range).await
        };
        Some(ours? == theirs)
    }

    /// Compares the keys with those of `other` until they are equal, and reports each result.
    pub(super) async fn follow<T>(
        self: Arc<Self>,
        other: Member,
        tls: Tls,
        news: mpsc::Sender<T>,
        as_event: fn(u64, Option<bool>) -> T,
    ) {
        for attempt in 1.. {
            let began = Instant::now();
            let is_equal = self.compare(&other, &tls).await;
            // The first result lets this member vote, and the other one may only have been busy.
            if is_equal.is_none() && began.elapsed() >= ANSWER_TIMEOUT && attempt < SLOW_ATTEMPTS {
                continue;
            }
            let _ = news.send(as_event(other.id, is_equal)).await;
            if is_equal == Some(true) {
                return;
            }
            sleep(PAUSE_MIN + PAUSE_FACTOR * began.elapsed()).await;
        }
    }

    /// The body of the response to the question of another migrated member, if the database has its range.
    pub(super) async fn answer(&self, question: &[u8]) -> Option<String> {
        let Question { revision, compact_revision } = serde_json::from_slice(question).ok()?;
        let own = self.files.hash_range();
        let last = if revision == 0 { own.last } else { revision };
        let range = HashRange { compacted: own.compacted.max(compact_revision), last };

        let hash = self.compute(range).await?;
        let header = Header { revision: own.last };
        serde_json::to_string(&Reply { header, hash, compact_revision: range.compacted }).ok()
    }

    /// Returns the range that `member` has hashed, and the hash. `Ok(None)`: it has refused the range.
    async fn ask(
        &self,
        member: &Member,
        range: HashRange,
        tls: &Tls,
    ) -> Result<Option<(HashRange, u32)>, String> {
        let question = Question { revision: range.last, compact_revision: range.compacted };
        let body = serde_json::to_string(&question).expect("it has only numbers");
        let hashing = Duration::from_secs(self.files.database_bytes() / HASHED_BYTES_PER_SECOND);
        let ask = |url| request(url, tls, Request::get(HASH_PATH), body.clone());
        let reply = at_any_url(&member.peer_urls, ANSWER_TIMEOUT + hashing, ask).await?;

        let reply = reply.and_then(|reply| serde_json::from_str::<Reply>(&reply).ok());
        Ok(reply.map(|Reply { header, hash, compact_revision }| {
            let last = if range.last == 0 { header.revision } else { range.last };
            (HashRange { compacted: compact_revision.max(0), last }, hash)
        }))
    }

    async fn compute(&self, range: HashRange) -> Option<u32> {
        let mut last = self.last.lock().await;
        if let Some((_, hash)) = last.filter(|(hashed, _)| *hashed == range) {
            return hash;
        }
        let files = Arc::clone(&self.files);
        let hash = spawn_blocking(move || files.hash(range)).await.expect("it does not panic");
        *last = Some((range, hash));
        hash
    }
}
