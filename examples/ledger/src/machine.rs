//! The state machine: the balances of accounts, in a redb database.
//!
//! A state machine with its own disk has one rule: the effects of a batch, its position and its
//! sidecar are written in one transaction. A batch need not be durable: after a power cut, `open`
//! reports the position that has survived, and the member applies the log from there. The member asks
//! for a sync before it shortens its log, so it keeps no second copy of the data.

use driftless::Bytes;
use driftless::machine::{
    AppliedPosition, Batch, Durable, Failure, RestoreError, Snapshot, StateMachine, SyncJob,
};
use redb::{
    Database, Durability, OwnedRange, ReadableDatabase, ReadableTable, Table, TableDefinition,
};
use std::error::Error;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::sync::Arc;

type Result<T, E = Box<dyn Error + Send + Sync>> = std::result::Result<T, E>;

const BALANCES: TableDefinition<&str, u64> = TableDefinition::new("balances");
/// One row: the term, the index and the sidecar of the last batch.
const APPLIED: TableDefinition<(), (u64, u64, &[u8])> = TableDefinition::new("applied");

/// Syncs shorten the replay after a crash, and let redb reuse pages.
const BATCHES_PER_SYNC: u64 = 25;

/// The command `alice 10` deposits, and `alice -10` withdraws. The reply is the new balance, or
/// `refused`.
pub(crate) struct Ledger {
    database: Arc<Database>,
    opened: Durable,
    batches: u64,
    failure: Option<Failure>,
}

impl Ledger {
    /// Reads the position here, because [`StateMachine::open`] cannot return an error.
    pub(crate) fn new(database: Database) -> Result<Self> {
        let transaction = database.begin_write()?;
        let opened = transaction.open_table(APPLIED)?.get(())?.map(|row| {
            let (term, index, sidecar) = row.value();
            Durable { position: AppliedPosition { term, index }, sidecar: sidecar.to_vec().into() }
        });
        if opened.is_none() {
            // Position 0 means the empty state. Balances without a position are left by `restore`.
            transaction.delete_table(BALANCES)?;
            transaction.open_table(BALANCES)?;
        }
        transaction.commit()?;
        let opened = opened.unwrap_or_default();
        Ok(Self { database: Arc::new(database), opened, batches: 0, failure: None })
    }

    fn write_batch(&mut self, batch: &Batch<'_>) -> Result<Vec<Bytes>> {
        let mut transaction = self.database.begin_write()?;
        self.batches += 1;
        if !self.batches.is_multiple_of(BATCHES_PER_SYNC) {
            transaction.set_durability(Durability::None)?;
        }
        let mut balances = transaction.open_table(BALANCES)?;
        let replies = batch.commands.iter().map(|command| execute(&mut balances, command));
        let replies = replies.collect::<Result<Vec<Bytes>>>()?;
        drop(balances);
        let (AppliedPosition { term, index }, sidecar) = (batch.through, (batch.sidecar)(&replies));
        transaction.open_table(APPLIED)?.insert((), (term, index, &sidecar[..]))?;
        transaction.commit()?;
        Ok(replies)
    }

    fn write_snapshot(&self, snapshot: &mut dyn Read) -> Result<()> {
        let transaction = self.database.begin_write()?;
        // The old position is wrong for the new state, and only the next batch brings a new one. A
        // member that restarts before then restores the snapshot again.
        transaction.delete_table(APPLIED)?;
        transaction.delete_table(BALANCES)?;
        let mut balances = transaction.open_table(BALANCES)?;
        for line in BufReader::new(snapshot).lines() {
            let line = line?;
            let (account, balance) = line.split_once(' ').ok_or("a line has no balance")?;
            balances.insert(account, balance.parse::<u64>()?)?;
        }
        drop(balances);
        Ok(transaction.commit()?)
    }

    /// An error of this disk must not become a reply, because the other members do not have it. The
    /// member stops instead.
    fn fail(&mut self, error: &dyn Error) {
        self.failure = Some(Failure { command: None, why: format!("the database fails: {error}") });
    }
}

fn execute(balances: &mut Table<'_, &str, u64>, command: &[u8]) -> Result<Bytes> {
    let Some((account, amount)) = parse(command) else { return Ok("refused".into()) };
    let balance = balances.get(account)?.map_or(0, |balance| balance.value());
    let Some(balance) = balance.checked_add_signed(amount) else { return Ok("refused".into()) };
    balances.insert(account, balance)?;
    Ok(balance.to_string().into())
}

fn parse(command: &[u8]) -> Option<(&str, i64)> {
    let (account, amount) = str::from_utf8(command).ok()?.split_once(char::is_whitespace)?;
    Some((account, amount.parse().ok()?))
}

impl StateMachine for Ledger {
    type Reader = Balances;

    fn open(&mut self) -> Durable {
        self.opened.clone()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        self.write_batch(batch).inspect_err(|error| self.fail(&**error)).unwrap_or_default()
    }

    /// Any batch may wait for the disk, so all are applied on another thread than the heartbeats.
    fn try_apply(&mut self, _: &Batch<'_>) -> Option<Vec<Bytes>> {
        None
    }

    fn failure(&self) -> Option<Failure> {
        self.failure.clone()
    }

    fn reader(&self) -> Balances {
        Balances(self.database.clone())
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        let rows = || Ok(self.database.begin_read()?.open_table(BALANCES)?.range_owned(..)?);
        Box::new(Rows(rows()))
    }

    /// In redb, a durable commit makes all earlier ones durable.
    fn sync_job(&mut self) -> Option<SyncJob> {
        let database = self.database.clone();
        Some(Box::new(move || {
            database.begin_write().map_err(io::Error::other)?.commit().map_err(io::Error::other)
        }))
    }

    fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>> {
        Some(self.snapshot())
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let written = self.write_snapshot(snapshot).inspect_err(|error| self.fail(&**error));
        Ok(written.map_err(io::Error::other)?)
    }
}

/// Reads balances from any thread.
#[derive(Clone)]
pub(crate) struct Balances(Arc<Database>);

impl Balances {
    pub(crate) fn of(&self, account: &str) -> Result<u64> {
        let balances = self.0.begin_read()?.open_table(BALANCES)?;
        Ok(balances.get(account)?.map_or(0, |balance| balance.value()))
    }
}

/// A snapshot, with a line for each account. Its read transaction does not see later batches.
struct Rows(Result<OwnedRange<&'static str, u64>>);

impl Snapshot for Rows {
    fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> io::Result<()> {
        let rows = self.0.as_mut().map_err(|error| io::Error::other(error.to_string()))?;
        let end = out.len().saturating_add(bytes_max);
        for row in rows {
            let (account, balance) = row.map_err(io::Error::other)?;
            writeln!(out, "{} {}", account.value(), balance.value())?;
            if out.len() >= end {
                break;
            }
        }
        Ok(())
    }
}
