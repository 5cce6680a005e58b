//! Requests of one connection that run together: a part of a pipeline, or a transaction.
//!
//! They stay in RESP, and so do their replies. The library then encodes one string for each batch.

use super::{Run, find};
use crate::reply::{Error, Protocol, REPLY_BYTES_MAX, Reply, Result};
use crate::request::{Limits, Parser, put_header};
use crate::store::{Store, View, Work, Writer};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A pipeline pauses after replies of this size, or after this much work. The client can then read the
/// replies, and other clients get their turn.
const PAUSE_AFTER_BYTES: usize = 1 << 20;
const PAUSE_AFTER_WORK: u64 = 1_000_000;

/// Requests that run without others between them.
#[derive(Debug, Serialize, Deserialize)]
pub struct Batch {
    /// Arrays in RESP.
    pub requests: Bytes,
    /// The form of the replies.
    pub protocol: Protocol,
    /// The watched keys, if the requests are a transaction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transaction: Option<Vec<Watched>>,
}

/// A key, and the [revision](Store::revision) at which a client began to watch it.
pub type Watched = (Bytes, u64);

/// The replies in RESP, and the number of bytes at the end of the requests that were not run.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Replies(pub Bytes, pub usize);

impl Batch {
    /// Runs requests that need no entry in the log.
    pub(crate) fn read(&self, store: &Store) -> Replies {
        let view = View { store, work: &Work::default() };
        self.run(self.is_aborted(store), view.work, |run, arguments| match run {
            Run::Alone(run) => run(arguments),
            Run::Read(run) => run(view, arguments),
            _ => Err(Error::new("ERR the command needs an entry in the log")),
        })
    }

    pub(crate) fn write(&self, writer: &mut Writer) -> Replies {
        let is_aborted = self.is_aborted(writer.view().store);
        self.run(is_aborted, writer.work, |run, arguments| run.write(writer, arguments))
    }

    pub(crate) fn adds_nothing(&self) -> bool {
        each(self.requests.clone())
            .all(|(request, _)| !matches!(find(&request), Ok(Run::Add(_) | Run::Script(_))))
    }

    fn is_aborted(&self, store: &Store) -> bool {
        self.transaction.iter().flatten().any(|(key, revision)| store.has_changed(key, *revision))
    }

    fn run(
        &self,
        is_aborted: bool,
        work: &Work,
        mut run: impl FnMut(Run, &[Bytes]) -> Result,
    ) -> Replies {
        let mut out = Vec::with_capacity(64);
        if is_aborted {
            Reply::NullArray.encode(self.protocol, &mut out, REPLY_BYTES_MAX);
            return Replies(out.into(), 0);
        }
        let is_transaction = self.transaction.is_some();
        if is_transaction {
            put_header(b'*', each(self.requests.clone()).count() as i64, &mut out);
        }
        for (request, bytes_left) in each(self.requests.clone()) {
            let reply = Reply::from(find(&request).and_then(|found| run(found, &request[1..])));
            let until = REPLY_BYTES_MAX + if is_transaction { 0 } else { out.len() };
            reply.encode(self.protocol, &mut out, until);
            if !is_transaction && (out.len() > PAUSE_AFTER_BYTES || work.get() > PAUSE_AFTER_WORK) {
                return Replies(out.into(), bytes_left);
            }
        }
        Replies(out.into(), 0)
    }
}

/// Each request, and the number of bytes after it.
pub(crate) fn each(mut requests: Bytes) -> impl Iterator<Item = (Vec<Bytes>, usize)> {
    let mut parser = Parser::default();
    std::iter::from_fn(move || {
        Some((parser.next(&mut requests, Limits::AUTHENTICATED).ok()??, requests.len()))
    })
}
