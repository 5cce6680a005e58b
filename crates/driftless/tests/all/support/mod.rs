//! The members of a cluster in one process, each with its own thread and directory, and with
//! real sockets.

pub(crate) mod recorder;

use driftless::machine::StateMachine;
use driftless::{Builder, NodeId, NodeOptions, Running, StartError};
pub(crate) use driftless_harness::reserve_port;
pub(crate) use recorder::{Recorder, contents, soon};
use std::path::PathBuf;

/// The directories and addresses of three members.
pub(crate) struct Cluster {
    pub(crate) directory: tempfile::TempDir,
    pub(crate) addresses: Vec<String>,
    pub(crate) options: fn(NodeId) -> NodeOptions,
}

impl Cluster {
    pub(crate) fn new(members: usize, options: fn(NodeId) -> NodeOptions) -> Self {
        driftless_harness::limit_test_time();
        Self {
            directory: driftless_harness::directory_for_members(),
            addresses: (0..members).map(|_| format!("127.0.0.1:{}", reserve_port())).collect(),
            options,
        }
    }

    pub(crate) fn directory_of(&self, id: u64) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    pub(crate) fn builder(&self, id: u64) -> Builder<Recorder> {
        self.builder_of(id, Recorder::default())
    }

    pub(crate) fn builder_of<M: StateMachine>(&self, id: u64, machine: M) -> Builder<M> {
        let id = NodeId(id);
        let builder = Builder::new(id, "test", self.directory_of(id.0), machine);
        (1..)
            .map(NodeId)
            .zip(&self.addresses)
            .fold(builder.options((self.options)(id)), |builder, (member, address)| {
                builder.member(member, address)
            })
    }

    pub(crate) fn start(&self, id: u64) -> Result<Running<Recorder>, StartError> {
        self.builder(id).start()
    }

    pub(crate) fn start_all(&self) -> Vec<Running<Recorder>> {
        (1..=self.addresses.len() as u64).map(|id| self.start(id).unwrap()).collect()
    }
}

/// Short timeouts, for fast elections.
pub(crate) fn fast_elections(id: NodeId) -> NodeOptions {
    let mut options = NodeOptions::new(id);
    options.raft.election_timeout_us = 200_000;
    options.raft.election_jitter_us = 200_000;
    options.raft.heartbeat_interval_us = 30_000;
    options
}
