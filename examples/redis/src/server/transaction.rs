//! The requests that a connection collects for the store: the next batch of a pipeline, or a transaction.

use crate::commands::{self, Run, is, keys};
use crate::reply::{Reply, Result};
use crate::request::{self, Limits};
use crate::store::{Scope, Store, Watched, owned};
use bytes::Bytes;
use driftless::App;
use std::collections::BTreeMap;

/// The limit for the requests of a transaction together with its watched keys.
const TRANSACTION_BYTES_MAX: usize = Limits::AUTHENTICATED.bytes;
/// The space that an argument or a watched key needs in the log besides its bytes.
pub(super) const ARGUMENT_BYTES: usize = 16;

/// Requests for the store, in RESP.
#[derive(Default)]
pub(super) struct Requests {
    pub(super) encoded: Vec<u8>,
    pub(super) needs_log: bool,
    /// The first version of the store that has all of their commands.
    pub(super) since: u32,
    pub(super) publishes: bool,
    /// The database that the last of them selects.
    pub(super) selected: Option<u8>,
}

impl Requests {
    pub(super) fn push(&mut self, run: Run, request: &[Bytes]) {
        request::encode(request, &mut self.encoded);
        self.needs_log |= run.needs_log();
        self.since = self.since.max(since(request));
        self.publishes |= is(&request[0], "publish");
        if is(&request[0], "select")
            && let Ok(database) = keys::database(&request[1], Store::VERSION)
        {
            self.selected = Some(database);
            self.since = self.since.max(u32::from(database > 0));
        }
    }
}

/// The first version of the store that has the command of a request.
pub(super) fn since(request: &[Bytes]) -> u32 {
    commands::row(&request[0]).map_or(0, |(_, since)| *since)
}

/// The commands and watched keys of a client for its next `EXEC`.
#[derive(Default)]
pub(super) struct Transaction {
    /// The revision for each database and key.
    watched: BTreeMap<(u8, Bytes), u64>,
    watched_bytes: usize,
    /// The requests since `MULTI`.
    pub(super) queued: Option<Requests>,
    /// Whether a request or a `WATCH` was refused. `EXEC` then runs nothing.
    pub(super) has_failed: bool,
}

impl Transaction {
    pub(super) fn watch(&mut self, database: u8, keys: &[Bytes], revision: u64) -> Result {
        for key in keys {
            if !self.watched.contains_key(&(database, key.clone())) {
                check_size(self.watched_bytes + key.len() + ARGUMENT_BYTES)?;
                self.watched_bytes += key.len() + ARGUMENT_BYTES;
                self.watched.insert((database, owned(key)), revision);
            }
        }
        Ok(Reply::OK)
    }

    pub(super) fn queue(&mut self, run: Run, request: &[Bytes]) -> Result {
        if let Some(queued) = self.queued.as_mut().filter(|_| !self.has_failed) {
            queued.push(run, request);
            check_size(self.watched_bytes + queued.encoded.len())
                .inspect_err(|_| self.has_failed = true)?;
        }
        Ok(Reply::status("QUEUED"))
    }

    /// The watched keys of database 0, and the scope with the others.
    pub(super) fn conditions(self, database: u8) -> (Vec<Watched>, Scope) {
        let all = self.watched.into_iter().map(|((it, key), revision)| (it, (key, revision)));
        let (first, watched): (Vec<_>, _) = all.partition(|(database, _)| *database == 0);
        (
            first.into_iter().map(|(_, watched)| watched).collect(),
            Scope { database, watched, receivers: Vec::new() },
        )
    }
}

fn check_size(transaction_bytes: usize) -> Result<()> {
    if transaction_bytes > TRANSACTION_BYTES_MAX {
        return Err(
            format!("ERR the transaction has more than {TRANSACTION_BYTES_MAX} bytes").into()
        );
    }
    Ok(())
}
