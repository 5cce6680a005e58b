//! The table on hiqlite, with default options apart from the syncs of its log.

use crate::member::{FILL, INSERT, LAST_ROW, SCHEMA, SELECT, System};
use hiqlite::{Client, LogSync, Node, NodeConfig, Param};
use std::sync::Arc;
use tokio::sync::{Mutex, OnceCell};
use tokio::task::JoinHandle;

pub(crate) async fn start(
    id: u64,
    peers: String,
    clients: String,
    syncs_each_write: bool,
) -> Client {
    let addresses = (1..).zip(peers.split(',').zip(clients.split(',')));
    let node = |(id, (raft, api)): (u64, (&str, &str))| Node {
        id,
        addr_raft: raft.into(),
        addr_api: api.into(),
    };
    let mut config = NodeConfig {
        node_id: id,
        nodes: addresses.map(node).collect(),
        listen_addr_api: "127.0.0.1".into(),
        listen_addr_raft: "127.0.0.1".into(),
        data_dir: id.to_string().into(),
        secret_raft: "only for this benchmark".into(),
        secret_api: "only for this benchmark".into(),
        ..NodeConfig::default()
    };
    if syncs_each_write {
        config.wal_sync = LogSync::Immediate;
    }
    hiqlite::start_node(config).await.expect("the member starts")
}

/// A member whose start may still wait for the others.
#[derive(Clone)]
pub(crate) struct Starting(Arc<(Mutex<JoinHandle<Client>>, OnceCell<Client>)>);

impl Starting {
    pub(crate) fn new(starting: JoinHandle<Client>) -> Self {
        Self(Arc::new((Mutex::new(starting), OnceCell::new())))
    }

    async fn client(&self) -> &Client {
        let (starting, client) = &*self.0;
        client
            .get_or_init(async || (&mut *starting.lock().await).await.expect("the member starts"))
            .await
    }
}

impl System for Starting {
    async fn leads(&self) -> bool {
        let client = self.client().await;
        client.wait_until_healthy_db().await;
        client.is_leader_db().await
    }

    async fn create(&self) {
        let client = self.client().await;
        // The members join one after the other.
        while client
            .metrics_db()
            .await
            .expect("it has metrics")
            .membership_config
            .voter_ids()
            .count()
            < 3
        {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
        client.execute(SCHEMA, Vec::new()).await.expect("the table is new");
    }

    async fn insert(&self, value: String, fills: bool) {
        let inserted = self
            .client()
            .await
            .execute(if fills { FILL } else { INSERT }, vec![Param::Text(value)])
            .await;
        assert!(inserted.expect("the insert succeeds") > 0);
    }

    async fn select(&self, id: i64) -> String {
        let rows = self.client().await.query_consistent(SELECT, vec![Param::Integer(id)]).await;
        rows.expect("the member answers")[0].get("value")
    }

    async fn last_row(&self) -> Option<i64> {
        self.client().await.query_raw_one(LAST_ROW, Vec::new()).await.ok()?.get("id")
    }

    /// hiqlite has shortened its log by itself, after 10,000 entries.
    async fn special(&self, _: &str) {}
}
