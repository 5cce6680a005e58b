//! A cluster in memory, as the tests of an application use it.

use crate::journal::Journal;
use crate::literals::options;
use crate::soon;
use driftless::{LocalCluster, NodeId};

#[tokio::test]
async fn members_stop_start_and_join() {
    let mut cluster = LocalCluster::start_with(3, options, |_| Journal::default()).unwrap();
    let leader = cluster.leader().await;
    leader.propose("one".into(), soon()).await.unwrap();
    let id = leader.status().node_id;
    cluster.stop_member(id).await;
    cluster.leader().await.propose("two".into(), soon()).await.unwrap();
    cluster.start_member(id, Journal::default()).unwrap();
    let back = cluster.handle(id);
    back.read_barrier(soon()).await.unwrap();
    assert_eq!(*back.reader().lock().unwrap(), ["one", "two"]);
    let new = NodeId(4);
    cluster.join_member(new, Journal::default()).unwrap();
    back.add_learner(new, "local", soon()).await.unwrap();
    cluster.handle(new).read_barrier(soon()).await.unwrap();
    cluster.stop().await;

    let defaults = LocalCluster::<Journal>::options;
    for cluster in [
        LocalCluster::start(1, |_| Journal::default()).unwrap(),
        LocalCluster::start_on_current(1, defaults, |_| Journal::default()).unwrap(),
    ] {
        cluster.leader().await.propose("alone".into(), soon()).await.unwrap();
        cluster.stop().await;
    }
}
