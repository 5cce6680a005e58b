//! The table on Driftless, with default options, or without confirmed outcomes.

use crate::member::{FILL, INSERT, LAST_ROW, SCHEMA, SELECT, System};
use driftless::{Builder, Handle, NodeId, Role, Typed};
use driftless_sqlite::{Context, Result, Sql, SqlApp, Sqlite};

pub(crate) struct Items<const CONFIRMS: bool>;

impl<const CONFIRMS: bool> SqlApp for Items<CONFIRMS> {
    type Command = (String, bool);
    type Reply = usize;

    const SCHEMA: &[&str] = &[SCHEMA];

    fn apply(sql: &Sql, (value, fills): (String, bool), _: &mut Context<Self>) -> Result<usize> {
        Ok(sql.execute(if fills { FILL } else { INSERT }, [value])?)
    }

    fn confirms_outcomes() -> bool {
        CONFIRMS
    }
}

pub(crate) fn start<const CONFIRMS: bool>(
    id: u64,
    peers: &str,
    listen: &str,
    is_replacement: bool,
) -> Handle<Typed<Sqlite<Items<CONFIRMS>>>> {
    let builder = Builder::new(NodeId(id), "items", id.to_string(), Typed::new());
    let builder = builder.members(peers.split(',')).listen(listen).readmit_lost_disks();
    let builder = if is_replacement { builder.replace_lost_disk() } else { builder };
    builder.start().expect("the member starts").handle()
}

impl<const CONFIRMS: bool> System for Handle<Typed<Sqlite<Items<CONFIRMS>>>> {
    async fn leads(&self) -> bool {
        self.status().role == Role::Leader
    }

    async fn create(&self) {}

    async fn insert(&self, value: String, fills: bool) {
        assert!(self.call((value, fills)).await.expect("the insert succeeds") > 0);
    }

    async fn select(&self, id: i64) -> String {
        let read = self.read(|sql| sql.query_row(SELECT, [id], |row| row.get(0))).await;
        read.expect("the member answers").expect("the row exists")
    }

    async fn last_row(&self) -> Option<i64> {
        self.reader().read(|sql| sql.query_row(LAST_ROW, [], |row| row.get(0))).ok()?.ok()
    }

    async fn special(&self, request: &str) {
        match request {
            "shorten-log" => _ = self.snapshot().await.expect("the member syncs"),
            "export" => {
                self.export("export").await.expect("the export succeeds");
            }
            _ => {
                let (mut comparison, now) = (self.watch_comparison(), self.status().applied_index);
                // The comparison may have begun a moment ago. The earlier ones were of a small database.
                let is_recent = |at: driftless::raft::Index| at.0 + 100 > now.0;
                comparison
                    .wait_for(|it| it.confirmed_at.is_some_and(is_recent))
                    .await
                    .expect("the member runs");
            }
        }
    }
}
