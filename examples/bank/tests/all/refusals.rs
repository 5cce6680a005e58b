//! The guide's typed errors, and its function for SQL.

use driftless::{LocalCluster, Typed};
use driftless_sqlite::{Context, Function, Result, Sql, SqlApp, Sqlite};
use serde::{Deserialize, Serialize};

struct Withdrawals;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Refusal {
    Overdraft,
}

impl SqlApp for Withdrawals {
    type Command = (String, u32);
    type Reply = std::result::Result<i64, Refusal>;

    fn is_failure(reply: &Self::Reply) -> bool {
        reply.is_err()
    }

    const SCHEMA: &[&str] = &[
        "CREATE TABLE accounts (name TEXT, balance INTEGER)",
        "INSERT INTO accounts VALUES ('Émile', 100)",
        "UPDATE accounts SET name = fold(name)",
    ];

    const FUNCTIONS: &[Function] = &[Function {
        name: "fold",
        arguments: 1,
        since: 2,
        call: |arguments| Ok(arguments.get::<String>(0)?.to_lowercase().into()),
    }];

    fn apply(
        sql: &Sql,
        (name, amount): (String, u32),
        _: &mut Context<Self>,
    ) -> Result<Self::Reply> {
        let withdraw =
            "UPDATE accounts SET balance = balance - ? WHERE name = fold(?) RETURNING balance";
        let balance = sql.query_row(withdraw, (amount, name), |row| row.get(0))?;
        Ok(if balance < 0 { Err(Refusal::Overdraft) } else { Ok(balance) })
    }
}

#[tokio::test]
async fn a_refused_withdrawal_has_a_type_and_no_effect() {
    let cluster = LocalCluster::start(3, |_| Typed::<Sqlite<Withdrawals>>::new()).unwrap();
    let client = cluster.client().await.unwrap();
    assert_eq!(client.call(("ÉMILE".into(), 101)).await, Ok(Err(Refusal::Overdraft)));
    assert_eq!(client.call(("émile".into(), 30)).await, Ok(Ok(70)));
}
