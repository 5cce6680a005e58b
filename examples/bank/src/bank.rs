//! The accounts, and the transfers between them.

use driftless_sqlite::{Context, Result, Sql, SqlApp, SqlQueries};
use serde::{Deserialize, Serialize};

pub(crate) struct Bank;

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    Open { name: String, balance: u32 },
    Transfer { from: String, to: String, amount: u32 },
}

impl SqlApp for Bank {
    type Command = Command;
    /// The number of the new account or transfer.
    type Reply = i64;

    const SCHEMA: &[&str] = &["
        CREATE TABLE accounts (name TEXT UNIQUE NOT NULL, balance INTEGER CHECK (balance >= 0));
        CREATE TABLE transfers (
            id INTEGER PRIMARY KEY,
            source TEXT REFERENCES accounts (name),
            target TEXT REFERENCES accounts (name),
            amount INTEGER
        );"];

    fn apply(sql: &Sql, command: Command, _: &mut Context<Self>) -> Result<i64> {
        execute(sql, command)
    }
}

pub(crate) fn execute(sql: &Sql, command: Command) -> Result<i64> {
    match command {
        Command::Open { name, balance } => {
            let open = "INSERT INTO accounts VALUES (?, ?) RETURNING rowid";
            Ok(sql.query_row(open, (name, balance), |row| row.get(0))?)
        }
        Command::Transfer { from, to, amount } => {
            sql.execute("UPDATE accounts SET balance = balance + ? WHERE name = ?", (amount, &to))?;
            sql.execute(
                "UPDATE accounts SET balance = balance - ? WHERE name = ?",
                (amount, &from),
            )?;
            let note =
                "INSERT INTO transfers (source, target, amount) VALUES (?, ?, ?) RETURNING id";
            Ok(sql.query_row(note, (from, to, amount), |row| row.get(0))?)
        }
    }
}

impl SqlQueries for Bank {
    type Query = String;
    type Answer = i64;

    fn query(sql: &Sql, name: String) -> Result<i64> {
        Ok(sql.query_row("SELECT balance FROM accounts WHERE name = ?", [name], |row| row.get(0))?)
    }
}
