//! The service on openraft. The README lists how it differs from openraft's `raft-kv-rocksdb`.

mod log;
mod machine;
mod network;

use crate::wire::{self, Connection};
use crate::{Result, Settings};
use openraft::{BasicNode, Config, SnapshotPolicy};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{collections::BTreeMap, fmt, io, sync::Arc};

openraft::declare_raft_types!(pub Types: D = Set, R = Option<String>);

pub type Raft = openraft::Raft<Types, machine::Map>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Set {
    key: String,
    value: String,
}

impl fmt::Display for Set {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "set {}", self.key)
    }
}

pub async fn start(settings: Settings) -> Result<Raft> {
    // The timeouts are those of Driftless, and so is the log that a slow follower may need.
    let config = Config {
        heartbeat_interval: 100,
        election_timeout_min: 1000,
        election_timeout_max: 1300,
        install_snapshot_timeout: 60_000,
        max_payload_entries: 4096,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(settings.snapshot_every),
        max_in_snapshot_log_to_keep: 100_000,
        replication_lag_threshold: 100_000,
        ..Config::default()
    };
    let log = log::Log::open(&settings.directory.join("log"))?;
    let map = machine::Map::open(settings.directory.join("snapshot"))?;
    let raft = Raft::new(settings.id, Arc::new(config.validate()?), network::Network, log, map);
    let raft = raft.await?;
    network::listen(&settings.peers[&settings.id], raft.clone()).await?;
    if settings.id == 1 && !raft.is_initialized().await? {
        let members = settings.peers.iter().map(|(id, address)| (*id, BasicNode::new(address)));
        raft.initialize(members.collect::<BTreeMap<_, _>>()).await?;
    }
    let member = raft.clone();
    let answer = move |command: Vec<u8>| {
        let raft = raft.clone();
        async move {
            let written = raft.client_write(decode(&command)?).await;
            encode(&written.map_err(io::Error::other)?.data)
        }
    };
    wire::listen(&settings.client_address, answer).await?;
    Ok(member)
}

pub async fn set(connection: &Connection, key: String, value: String) -> Result<Option<String>> {
    Ok(decode(&connection.call_until_answered(encode(&Set { key, value })?).await)?)
}

fn encode<T: Serialize>(value: &T) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(128);
    postcard::to_extend(value, &mut bytes).map_err(io::Error::other)?;
    Ok(bytes)
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    postcard::from_bytes(bytes).map_err(io::Error::other)
}
