//! Opens the data directories and the export of an application in SQLite that an earlier release wrote.
//!
//! The members were killed, so their newest rows are only in the WAL and in the Raft log.

use crate::support::rows;
use driftless::{Builder, NodeId, Running, Typed};
use driftless_harness::{TIMEOUT, eventually_async, hold_port, reserve_port};
use driftless_sqlite::{Context, Result, Sql, SqlApp, Sqlite};
use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;

const RELEASES: [&str; 1] = ["7efe1abc"];
/// The name of the cluster and its peer ports, which the logs contain.
const CLUSTER: &str = "trial";
const PEER_PORTS: [u16; 3] = [25604, 25608, 25612];

/// The queries whose rows `expected.txt` has.
const QUERIES: [&str; 3] = [
    "SELECT id || '|' || text || '|' || made || '|' || dice FROM notes",
    "SELECT rowid || '|' || note || '|' || tag FROM tags",
    "SELECT rowid FROM search WHERE search MATCH 'note'",
];

/// Its commands are statements. Its schema must keep the text that it has in the data.
struct Statements;

type Member = Running<Typed<Sqlite<Statements>>>;

impl SqlApp for Statements {
    type Command = Vec<String>;
    type Reply = String;

    const SCHEMA: &[&str] = &[
        "CREATE TABLE notes (id INTEGER PRIMARY KEY AUTOINCREMENT, text TEXT UNIQUE, made TEXT DEFAULT \
         CURRENT_TIMESTAMP); CREATE TABLE tags (note REFERENCES notes, tag); CREATE VIRTUAL TABLE search USING fts5 (text)\n",
        "ALTER TABLE notes ADD COLUMN dice\n",
    ];

    fn apply(sql: &Sql, statements: Vec<String>, _: &mut Context<Self>) -> Result<String> {
        statements.iter().map(|statement| rows(sql, statement)).collect()
    }
}

/// The releases run one at a time, because their members have the same ports.
#[tokio::test]
async fn the_directories_of_each_release_can_be_opened() {
    // Another run of this test may have the ports.
    let hold = || PEER_PORTS.into_iter().map(hold_port).collect::<std::io::Result<Vec<_>>>().ok();
    let _held = eventually_async("the peer ports are free", async || hold()).await;
    for release in RELEASES {
        let home = unpacked(release);
        let start = |id| builder(&home.path().join(format!("n{id}")), PEER_PORTS, id).start();
        check(home.path(), |id| start(id).unwrap()).await;
    }
}

#[tokio::test]
async fn a_cluster_starts_from_the_export_of_each_release() {
    for release in RELEASES {
        let home = unpacked(release);
        let ports = [(); 3].map(|()| reserve_port());
        let start = |id| {
            let builder = builder(&home.path().join(format!("new-{id}")), ports, id);
            builder.start_from(home.path().join("export")).start().unwrap()
        };
        check(home.path(), start).await;
    }
}

/// All members have the expected rows. A new row continues the sequence, and survives a restart.
async fn check(home: &Path, start: impl Fn(u64) -> Member) {
    let expected = fs::read_to_string(home.join("expected.txt")).unwrap();
    let expected = expected.lines().collect::<Vec<_>>().join(" ");
    let members = [1, 2, 3].map(&start);
    for member in &members {
        let mut found = Vec::new();
        for query in QUERIES {
            found.push(read(member, query).await);
        }
        assert_eq!(found.join(" "), expected);
    }

    let insert = vec!["INSERT INTO notes (text) VALUES ('new') RETURNING id".to_owned()];
    assert_eq!(members[0].handle().with_timeout(TIMEOUT).call(insert).await.unwrap(), "41");
    stop(members).await;

    let members = [1, 2, 3].map(&start);
    for member in &members {
        assert_eq!(read(member, "SELECT text FROM notes WHERE id = 41").await, "new");
        let comparison = member.handle().watch_comparison();
        let is_confirmed = async || comparison.borrow().is_confirmed.then_some(());
        eventually_async("the state is confirmed", is_confirmed).await;
        assert!(comparison.borrow().differing.is_empty());
    }
    stop(members).await;
}

async fn read(member: &Member, query: &str) -> String {
    member.handle().with_timeout(TIMEOUT).read(|sql| rows(sql, query)).await.unwrap().unwrap()
}

fn unpacked(release: &str) -> TempDir {
    let archive = format!("../../checks/released/sqlite/{release}.tar.gz");
    let archive = File::open(Path::new(env!("CARGO_MANIFEST_DIR")).join(archive)).unwrap();
    let home = driftless_harness::directory_for_members();
    tar::Archive::new(flate2::read::GzDecoder::new(archive)).unpack(&home).unwrap();
    home
}

fn builder(directory: &Path, ports: [u16; 3], id: u64) -> Builder<Typed<Sqlite<Statements>>> {
    Builder::new(NodeId(id), CLUSTER, directory, Typed::new())
        .members(ports.map(|port| format!("127.0.0.1:{port}")))
        .election_timeout(Duration::from_millis(400))
}

async fn stop(members: [Member; 3]) {
    for member in members {
        member.stop().await;
    }
}
