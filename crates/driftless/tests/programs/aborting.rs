//! A program for `panic = "abort"`, which a test builds and runs. It prints the message with which it
//! expects to end.

use driftless::{App, Builder, CallError, Client, Context, NodeId, Typed};
use driftless_typed::client_address_of;
use serde::{Deserialize, Serialize};
use std::error::Error;

#[derive(Default, Serialize, Deserialize)]
struct Shares;

impl App for Shares {
    type Command = u8;
    type Reply = u8;

    fn check(people: &u8) -> Result<(), String> {
        assert!(*people < 100, "too many");
        Ok(())
    }

    fn apply(&mut self, people: u8, _: &mut Context<Self>) -> u8 {
        100 / people
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let directory = std::env::args().nth(1).ok_or("name a data directory")?;
    let builder = Builder::new(NodeId(1), "test", directory, Typed::<Shares>::new());
    let member =
        builder.member(NodeId(1), "127.0.0.1:0").listen_for_clients("127.0.0.1:0").start()?;
    let (handle, address) = (member.handle(), member.client_address().ok_or("it has no port")?);
    let client = Client::<Shares>::connect("test", address.to_string()).await?;
    for _ in 0..3 {
        for result in [client.call(200).await, handle.call(200).await] {
            assert!(matches!(result, Err(CallError::Invalid(why)) if why.contains("too many")));
        }
        assert_eq!(client.call(4).await, Ok(25));
    }
    // The member's own entries, for its address and for the first comparison, must come first.
    let comparison = handle.watch_comparison();
    while !comparison.borrow().is_confirmed || client_address_of(handle.reader(), 1).is_none() {
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    // The status is published at the end of a turn, and the read is answered in a later one.
    handle.read(|_| ()).await?;
    // A tick precedes the command, because at least this much time has passed since the last one.
    tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    println!("`apply` has panicked at entry {} (", handle.status().last.index.0 + 2);
    Ok(handle.call(0).await.map(drop)?)
}
