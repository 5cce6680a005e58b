//! Other hosts of the same cluster name get the address of a running client's hosts.

use super::{Command, Counter, Hosts, add, count, create, start};
use driftless::{CallError, GroupId};
use driftless_harness::TIMEOUT;

#[tokio::test]
async fn a_client_refuses_other_hosts_also_for_a_new_group_but_follows_a_restore() {
    let own = Hosts::new(1);
    let host = own.start(1);
    create(&host, [1], &[1]).await;
    add(&host, 1, 5).await;
    let client = own.connect(1).await;
    let file = own.cluster.directory_of(1).with_extension("export");
    host.export(&file).await.unwrap();
    host.stop().await;

    let staging = Hosts { clients: own.clients.clone(), ..Hosts::new(1) };
    let host = staging.start(1);
    create(&host, [1], &[1]).await;
    let group = client.group::<Counter>(GroupId(1)).with_timeout(TIMEOUT);
    let error = group.call(Command::Add(1)).await.unwrap_err();
    assert!(
        matches!(&error, CallError::Refused(why) if why.contains("another cluster")),
        "{error}"
    );
    assert_eq!(count(&host, 1).await, 0);
    host.stop().await;

    let restored = Hosts { clients: own.clients.clone(), ..Hosts::new(1) };
    let host = start(restored.builder(1).start_from(&file));
    assert_eq!(group.call(Command::Add(1)).await, Ok(6));
    host.stop().await;
}
