//! Version 1 of the bank, whose transfers have a date. A real program would change `bank.rs` instead.

use crate::bank::{Bank, Command, execute};
use driftless_sqlite::{Context, Result, Sql, SqlApp, SqlQueries};

pub(crate) struct DatedBank;

impl SqlApp for DatedBank {
    type Command = Command;
    type Reply = i64;

    const SCHEMA: &[&str] = &[Bank::SCHEMA[0], "ALTER TABLE transfers ADD COLUMN made_at TEXT"];

    fn apply(sql: &Sql, command: Command, _: &mut Context<Self>) -> Result<i64> {
        let is_transfer = matches!(command, Command::Transfer { .. });
        let id = execute(sql, command)?;
        if is_transfer && sql.version() >= 1 {
            sql.execute("UPDATE transfers SET made_at = datetime('now') WHERE id = ?", [id])?;
        }
        Ok(id)
    }
}

impl SqlQueries for DatedBank {
    type Query = String;
    type Answer = i64;

    fn query(sql: &Sql, name: String) -> Result<i64> {
        Bank::query(sql, name)
    }
}
