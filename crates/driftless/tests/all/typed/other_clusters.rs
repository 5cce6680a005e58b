//! Another cluster of the same name gets the address of a running client's cluster.

use super::{Command, Counter, Members, connect};
use driftless::CallError;

#[tokio::test]
async fn a_client_refuses_another_cluster_but_follows_a_restore() {
    let own = Members::new(1);
    let member = own.start(1, |port| port);
    member.handle().call(Command::Add(5)).await.unwrap();
    let client = connect(&own.clients[0]).await;
    let file = own.cluster.directory_of(1).with_extension("export");
    member.handle().export(&file).await.unwrap();
    member.stop().await;

    let staging = Members { clients: own.clients.clone(), ..Members::new(1) };
    let member = staging.start(1, |port| port);
    member.handle().call(Command::Add(100)).await.unwrap();
    let error = client.call(Command::Add(1)).await.unwrap_err();
    assert!(
        matches!(&error, CallError::Refused(why) if why.contains("another cluster")),
        "{error}"
    );
    assert_eq!(member.handle().read(|counter| counter.count).await, Ok(100));
    member.stop().await;

    let restored = Members::new(1);
    let builder = restored.builder::<Counter>(1).start_from(&file);
    let member = builder.listen_for_clients(&own.clients[0]).start().unwrap();
    assert_eq!(client.call(Command::Add(1)).await, Ok(6));
    member.stop().await;
}
