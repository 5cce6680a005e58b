//! The bytes by which members compare their databases: the schema, and the rows of each table in the order of their keys.
//! The files themselves differ, because the members cut the log into different batches.

use crate::catalogue::OF_APPLICATION;
use crate::compared::{COMPARED_TABLES, put};
use crate::trouble::{MachineFailure, Trouble};
use crate::views::View;
use driftless_machine::Snapshot;
use rusqlite::{Connection, Result};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::mpsc;
use std::{io, thread};
use twox_hash::XxHash64;

const PIECE_BYTES: usize = 256 << 10;

/// The statements that read the rows.
const SELECT_EACH_TABLE: &str = "
    SELECT name, format(iif(wr, 'SELECT * FROM \"%w\" NOT INDEXED', 'SELECT _rowid_, * FROM \"%w\" NOT INDEXED'), name)
    FROM pragma_table_list";

/// Statements that read the stored columns of a table. SQLite allows 2,000 columns in a table, and no more in a result.
const SELECT_STORED_COLUMNS: &str = "
    SELECT format('SELECT %s%s FROM \"%w\" NOT INDEXED', iif(t.wr, '', '_rowid_, '), group_concat(format('\"%w\"', c.name) ORDER BY cid), ?1)
    FROM pragma_table_list(?1) t, pragma_table_xinfo(?1) c WHERE hidden <> 2 GROUP BY cid / 1000 ORDER BY cid / 1000";

/// A hash of the contents.
pub(crate) fn fingerprint(connection: &Connection) -> Result<u64> {
    let mut hasher = XxHash64::with_seed(0);
    encode(connection, &mut |piece| {
        hasher.write(&piece);
        true
    })?;
    Ok(hasher.finish())
}

/// Passes the contents to `take` in pieces, until it returns false.
fn encode(connection: &Connection, take: &mut dyn FnMut(Vec<u8>) -> bool) -> Result<()> {
    let schema = format!(
        "SELECT type, name, sql FROM sqlite_schema s WHERE {OF_APPLICATION} ORDER BY type, name"
    );
    let mut encoder = Encoder { connection, piece: Vec::new(), take, is_wanted: true };
    encoder.put_rows(&schema)?;

    let mut tables = connection
        .prepare(&format!("{SELECT_EACH_TABLE} WHERE {COMPARED_TABLES} ORDER BY name"))?;
    let tables: Vec<(String, String)> =
        tables.query_map([], |row| row.try_into())?.collect::<Result<_>>()?;
    for (table, select_all) in tables {
        match encoder.put_rows(&select_all) {
            // A virtual column can fail for a row that is older than the column. It fails at that row on all members.
            Err(error) if Trouble::of(&error).is_none() => {
                let mut selects = connection.prepare(SELECT_STORED_COLUMNS)?;
                for select in selects.query_map([table], |row| row.get::<_, String>(0))? {
                    encoder.put_rows(&select?)?;
                }
            }
            result => result?,
        }
    }

    // An empty piece means the end.
    encoder.piece.push(0);
    encoder.pass_on();
    Ok(())
}

struct Encoder<'a> {
    connection: &'a Connection,
    piece: Vec<u8>,
    take: &'a mut dyn FnMut(Vec<u8>) -> bool,
    /// Whether `take` wants further pieces.
    is_wanted: bool,
}

impl Encoder<'_> {
    fn put_rows(&mut self, select: &str) -> Result<()> {
        self.piece.extend(select.as_bytes());
        let mut statement = self.connection.prepare(select)?;
        let columns = statement.column_count();
        let mut rows = statement.query([])?;
        while self.is_wanted
            && let Some(row) = rows.next()?
        {
            for column in 0..columns {
                put(row.get_ref(column)?, |bytes| self.piece.extend_from_slice(bytes));
            }
            if self.piece.len() >= PIECE_BYTES {
                self.pass_on();
                self.piece.reserve(2 * PIECE_BYTES);
            }
        }
        Ok(())
    }

    fn pass_on(&mut self) {
        self.is_wanted = self.is_wanted && (self.take)(std::mem::take(&mut self.piece));
    }
}

/// The contents of a view. A thread keeps the statement open between two reads, and works only during a read, so that
/// the member can limit its share of the time.
pub(crate) struct Contents {
    /// `None` once the thread has it.
    view: Option<View>,
    thread: Option<Reading>,
}

struct Reading {
    requests: mpsc::Sender<()>,
    pieces: mpsc::Receiver<io::Result<Vec<u8>>>,
}

impl Contents {
    pub(crate) fn of(view: View) -> Self {
        Self { view: Some(view), thread: None }
    }
}

impl Snapshot for Contents {
    fn read_chunk(&mut self, _: usize, out: &mut Vec<u8>) -> io::Result<()> {
        if let Some(view) = self.view.take() {
            let ((requests, requested), (sender, pieces)) = (mpsc::channel(), mpsc::channel());
            thread::Builder::new()
                .name("sqlite-compare".into())
                .spawn(move || read(view, &requested, &sender))?;
            self.thread = Some(Reading { requests, pieces });
        }
        let Reading { requests, pieces } =
            self.thread.as_ref().ok_or_else(|| io::Error::other("it has no thread"))?;
        let _ = requests.send(());
        out.append(&mut pieces.recv().map_err(|_| io::Error::other("its thread has ended"))??);
        Ok(())
    }
}

fn read(view: View, requested: &mpsc::Receiver<()>, pieces: &mpsc::Sender<io::Result<Vec<u8>>>) {
    let mut take = |piece| pieces.send(Ok(piece)).is_ok() && requested.recv().is_ok();
    let _ = requested.recv();
    let encoded = view.sql().own(|connection| encode(connection, &mut take));

    let end = match (encoded, view.sql().take_trouble()) {
        (Ok(()), _) => Ok(Vec::new()),
        // This member then differs from all others, and gets their state without a restart.
        (Err(_), Some(Trouble::Machine(MachineFailure::Damage(why)))) => {
            log::error!("{} is damaged: {why}", view.files().database().display());
            take(RandomState::new().hash_one(why).to_le_bytes().into());
            Ok(Vec::new())
        }
        (Err(error), _) => Err(io::Error::other(error)),
    };
    // The member may replace the files as soon as it has the end.
    drop(view);
    let _ = pieces.send(end);
}
