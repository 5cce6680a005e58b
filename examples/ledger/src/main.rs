//! Replicated accounts that need not fit into memory. Start three members, each with its own ID,
//! and type `alice 10` to deposit, `alice -3` to withdraw, or `alice` for the balance:
//!
//!     ledger 1 127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003 ./ledger-1
//!
//! If `ledger.redb` is damaged, delete it: the member gets the data from the others.

mod machine;

use driftless::{Builder, Handle, NodeId};
use machine::Ledger;
use std::path::Path;
use tokio::time::{Duration, Instant};

type Error = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [id, members, directory] = &args[..] else {
        return Err("usage: ledger ID PEER_ADDRESS,... DIRECTORY".into());
    };
    let directory = Path::new(directory);
    std::fs::create_dir_all(directory)?;
    let ledger = Ledger::new(redb::Database::create(directory.join("ledger.redb"))?)?;
    let builder = Builder::new(NodeId(id.parse()?), "ledger", directory.join("raft"), ledger);
    // The member has its own thread, so this one may wait for input.
    let node = builder.members(members.split(',')).start()?;
    let handle = node.handle();
    for line in std::io::stdin().lines() {
        let answer = answer(line?.trim(), &handle).await;
        println!("{}", answer.unwrap_or_else(|why| format!("error: {why}")));
    }
    node.stop().await;
    Ok(handle.ended().await?)
}

async fn answer(line: &str, handle: &Handle<Ledger>) -> Result<String, Error> {
    let deadline = Instant::now() + Duration::from_secs(20);
    if line.contains(' ') {
        let applied = handle.propose(line.to_owned().into(), deadline).await?;
        return Ok(String::from_utf8_lossy(&applied.reply).into_owned());
    }
    handle.read_barrier(deadline).await?;
    Ok(handle.reader().of(line)?.to_string())
}
