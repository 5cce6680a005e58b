//! Accounts in 32 Raft groups. The hosts 1 to 3 begin, and the groups spread over those that join.
use accounts::{Accounts, Deposit, SHARDS, shard_of};
use driftless::{Builder, GroupError, GroupId, Groups, Host, HostClient, NodeId, Typed};
use std::{collections::BTreeSet, env, error::Error, time::Duration};

const USAGE: &str =
    "serve ADDRESS PEER,PEER,PEER ID | join ADDRESS OWN,PEER ID | deposit ADDRESS ACCOUNT AMOUNT";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [verb, address, text, number] = arguments.try_into().or(Err(USAGE))?;
    let number = number.parse()?;
    if verb == "deposit" {
        let (account, hosts) = (text.parse()?, HostClient::connect("accounts", address).await?);
        let shard = hosts.group::<Accounts>(shard_of(account));
        let balance = shard.call(Deposit { account, amount: number }).await?;
        println!("{}", balance.ok_or("the balance would overflow")?);
        return Ok(());
    }
    let groups = Groups::new().typed(.., |_| Typed::<Accounts>::new()).listen_for_clients(address);
    let builder = Builder::new(NodeId(number), "accounts", format!("accounts-{number}"), groups);
    let host = match (verb.as_str(), text.split_once(',')) {
        ("serve", _) => builder.members(text.split(',')),
        ("join", Some((own, peers))) => builder.member(NodeId(number), own).join_through(peers),
        _ => return Err(USAGE.into()),
    }
    .start_host()?;
    let mut placed_on = 0;
    loop {
        // Only a change of the hosts moves shards, so an operator can drain a host.
        if placed_on != host.hosts().members.len() {
            match place_shards(&host, NodeId(number)).await {
                Ok(hosts) => placed_on = hosts,
                Err(error) => eprintln!("the shards are not placed yet: {error}"),
            }
        }
        if let Ok(ended) = tokio::time::timeout(Duration::from_secs(1), host.wait()).await {
            return Ok(ended?);
        }
    }
}

/// Creates the shards, and returns the number of hosts. The host with the highest ID also gives each
/// shard three consecutive hosts.
async fn place_shards(host: &Host, id: NodeId) -> Result<usize, GroupError> {
    for shard in 0..SHARDS {
        host.create_group(GroupId(shard), [1, 2, 3].map(NodeId)).await?;
    }
    let all: Vec<NodeId> = host.hosts().members.into_keys().collect();
    if all.last() != Some(&id) {
        return Ok(all.len());
    }
    for (shard, current) in host.groups().await? {
        let ring = all.iter().copied().cycle().skip(shard.0 as usize);
        let wanted: BTreeSet<NodeId> = ring.take(3).collect();
        if !wanted.iter().eq(&current) {
            host.move_group(shard, wanted).await?;
            println!("moved shard {}", shard.0);
        }
    }
    println!("the shards are on {} hosts", all.len());
    Ok(all.len())
}
