//! Accounts in 32 Raft groups. The hosts 1 to 3 begin, and `driftless app rebalance` spreads the groups over those that join.

use accounts::{Accounts, Deposit, SHARDS, shard_of};
use driftless::{
    Builder, GroupError, GroupId, Groups, HostClient, NodeId, NodeOptions, Typed, Zone,
};
use std::env;
use std::error::Error;
use tokio::task::JoinSet;

const USAGE: &str =
    "serve ADDRESS PEER,PEER,PEER ID | join ADDRESS OWN,PEER ID | deposit ADDRESS ACCOUNT AMOUNT";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [verb, address, text, number] = arguments.try_into().or(Err(USAGE))?;
    let number = number.parse()?;
    // All hosts and clients need the same number.
    let shards = env::var("SHARDS").map_or(Ok(SHARDS), |text| text.parse())?;
    if verb == "deposit" {
        let (account, hosts) = (text.parse()?, HostClient::connect("accounts", address).await?);
        let shard = hosts.group::<Accounts>(shard_of(account, shards));
        let balance = shard.call(Deposit { account, amount: number }).await?;
        println!("{}", balance.ok_or("the balance would overflow")?);
        return Ok(());
    }
    let groups = Groups::new().typed(.., |_| Typed::<Accounts>::new()).listen_for_clients(address);
    // Hosts 1 and 4 share a zone, as do 2 and 5, and 3 and 6.
    let mut options = NodeOptions::new(NodeId(number));
    options.raft.zone = Zone(number % 3);
    let builder = Builder::new(NodeId(number), "accounts", format!("accounts-{number}"), groups)
        .options(options)
        .allow_joins();
    let host = match (verb.as_str(), text.split_once(',')) {
        ("serve", _) => builder.members(text.split(',')),
        ("join", Some((own, peers))) => builder.member(NodeId(number), own).join_through(peers),
        _ => return Err(USAGE.into()),
    }
    .start_host()?;
    let mut creations = JoinSet::new();
    for shard in (0..shards).map(GroupId) {
        let host = host.clone();
        creations.spawn(async move { host.create_group_anywhere(shard, 3).await });
    }
    for created in creations.join_all().await {
        match created {
            Ok(()) | Err(GroupError::Deleted(_)) => {}
            Err(error) => eprintln!("a shard was not created: {error}"),
        }
    }
    println!("host {number} has started");
    Ok(host.run_until_signal().await?)
}
