//! The bank without a cluster, as the guide shows it.

use crate::bank::Command;
use crate::dated::DatedBank;
use driftless::Tester;
use driftless_sqlite::{Result, Sqlite};

#[test]
fn only_transfers_after_the_migration_have_a_date() -> Result<()> {
    let mut bank = Tester::<Sqlite<DatedBank>>::at_version(0);
    for name in ["alice", "bob"] {
        bank.call(Command::Open { name: name.into(), balance: 100 })?;
    }
    let transfer = || Command::Transfer { from: "alice".into(), to: "bob".into(), amount: 30 };
    bank.call(transfer())?;

    bank.upgrade()?;
    bank.call(transfer())?;
    let dates: Vec<Option<String>> =
        bank.read(|sql| sql.query_all("SELECT made_at FROM transfers", [], |row| row.get(0)))?;
    assert_eq!(dates, [None, Some("2030-01-01 00:00:00".to_owned())]);
    assert_eq!(bank.query("bob".into())?, 160);
    Ok(())
}
