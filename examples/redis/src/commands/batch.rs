//! Runs the requests of a [`Batch`].

use super::{Run, find, is};
use crate::reply::{Error, REPLY_BYTES_MAX, Reply, Result};
use crate::request::{Limits, Parser, put_header};
use crate::store::{Batch, Replies, Scope, Store, View, Work, Writer};
use bytes::Bytes;
use driftless::App;

/// A pipeline pauses after replies of this size, or after this much work. The client can then read the
/// replies, and other clients get their turn.
const PAUSE_AFTER_BYTES: usize = 1 << 20;
const PAUSE_AFTER_WORK: u64 = 1_000_000;
/// A transaction cannot pause. Since version 1, it begins no script after this much work.
const TRANSACTION_WORK_MAX: u64 = 50_000_000;
/// The work to compile a script.
const SCRIPT_WORK: usize = 2_000;

impl Batch {
    /// Runs requests that need no entry in the log.
    pub(crate) fn read(&self, scope: &Scope, store: &Store) -> Replies {
        let view = View { store, work: &Work::default(), database: scope.database };
        self.run(self.is_aborted(scope, store), view.work, |request| {
            match find(request, Store::VERSION)? {
                Run::Alone(run) => run(&request[1..]),
                Run::Read(run) => run(view, &request[1..]),
                _ => Err(Error::new("ERR the command needs an entry in the log")),
            }
        })
    }

    pub(crate) fn write(&self, scope: &Scope, writer: &mut Writer) -> Replies {
        writer.database = scope.database;
        let (version, mut receivers) = (writer.context.version(), scope.receivers.iter().copied());
        self.run(self.is_aborted(scope, writer.view().store), writer.work, |request| {
            let run = find(request, version)?;
            if matches!(run, Run::Script(_)) && version >= 1 {
                writer.work.add(SCRIPT_WORK);
                if writer.work.get() > TRANSACTION_WORK_MAX {
                    let limit = TRANSACTION_WORK_MAX;
                    return Err(format!(
                        "ERR the transaction has exceeded its {limit} instructions"
                    )
                    .into());
                }
            }
            let reply = run.write(writer, &request[1..])?;
            Ok(if is(&request[0], "publish") {
                receivers.next().unwrap_or(0).into()
            } else {
                reply
            })
        })
    }

    pub(crate) fn adds_nothing(&self) -> bool {
        let adds = |request: &[Bytes]| {
            matches!(find(request, Store::VERSION), Ok(Run::Add(_) | Run::Script(_)))
        };
        !each(self.requests.clone()).any(|(request, _)| adds(&request))
    }

    fn is_aborted(&self, scope: &Scope, store: &Store) -> bool {
        let others = scope.watched.iter().map(|(database, watched)| (*database, watched));
        let mut all = self.transaction.iter().flatten().map(|watched| (0, watched)).chain(others);
        all.any(|(database, (key, revision))| store.has_changed(database, key, *revision))
    }

    fn run(
        &self,
        is_aborted: bool,
        work: &Work,
        mut run: impl FnMut(&[Bytes]) -> Result,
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
            let reply = Reply::from(run(&request));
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
