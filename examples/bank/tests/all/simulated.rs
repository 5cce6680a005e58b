//! The bank in simulated clusters, as the guide shows it.

use crate::bank::Command;
use crate::dated::DatedBank;
use driftless_sim::random::Random;
use driftless_sqlite::Sqlite;

#[test]
fn no_money_appears_or_disappears() {
    let command = |random: &mut Random| {
        let [from, to] = [(); 2].map(|()| random.below(4).to_string());
        match random.below(10) {
            0 => Command::Open { name: from, balance: 100 },
            amount => Command::Transfer { from, to, amount: 5 * amount as u32 },
        }
    };
    let is_balanced = |bank: &Sqlite<DatedBank>| {
        let check = "SELECT total(balance) = 100 * count(*) FROM accounts";
        bank.query_row(check, [], |row| row.get(0)) == Ok(true)
    };
    driftless_sim::simulate(0..4, command, is_balanced).unwrap();
}
