//! Errors of starting and running a node, with their remedies.

use crate::operations::join::JoinError;
use crate::storage::export_file::ExportFileError;
use crate::storage::restore::RestoreMemberError;
use driftless_node::StopReason;
use driftless_node::log::OpenError;
use driftless_node::raft::NodeId;
use std::io;
use std::path::PathBuf;

/// Why a node was not started.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The given members do not include this member.
    #[error("member {node_id} is not among the given members: add it with its own peer address")]
    NotAMember {
        /// The member.
        node_id: NodeId,
    },
    /// An address in the list of members is incomplete, or occurs twice.
    #[error(
        "the members include {address:?}: give each member an address of its own, as host:port"
    )]
    MemberAddress {
        /// The address.
        address: String,
    },
    /// Listening on the peer address failed.
    #[error("{}", listen_failure("peer", address, error))]
    Listen {
        /// The address.
        address: String,
        /// The cause.
        #[source]
        error: io::Error,
    },
    /// Listening on the address for clients failed.
    #[error("{}", listen_failure("client", address, error))]
    ListenForClients {
        /// The address.
        address: String,
        /// The cause.
        #[source]
        error: io::Error,
    },
    /// The data directory cannot be created or accessed.
    #[error("the data directory {} cannot be used: {error}; \
         check the path, its owner and its permissions", directory.display())]
    Directory {
        /// The directory.
        directory: PathBuf,
        /// The cause.
        #[source]
        error: io::Error,
    },
    /// The state machine has failed while it was opened.
    #[error("the state machine cannot be opened: {why}")]
    StateMachine {
        /// The cause and the remedy.
        why: String,
    },
    /// The content of the data directory cannot be used.
    #[error("{}: {error}", directory.display())]
    Data {
        /// The directory.
        directory: PathBuf,
        /// The cause.
        #[source]
        error: OpenError,
    },
    /// An earlier start has ended with [`StopReason::SecondCluster`].
    #[error(
        "{0}: this member has started a new cluster on an empty disk, and a member of an earlier cluster has called \
         it. To return to that cluster, move this directory aside, and start this member as a replacement for a lost \
         disk. If you have reset the cluster on purpose, run `driftless data keep-cluster --data-dir {0}`",
        directory.display()
    )]
    SecondCluster {
        /// The data directory.
        directory: PathBuf,
    },
    /// The node refused its options or its data.
    #[error("{0}")]
    Node(driftless_node::StartError),
    /// Creating a thread or a random number failed.
    #[error("system error: {0}")]
    System(#[source] io::Error),
    /// The member cannot [join through](crate::Builder::join_through) this address.
    #[error("cannot join through {address}: {error}")]
    Join {
        /// The address.
        address: String,
        /// The cause.
        #[source]
        error: JoinError,
    },
    /// The member cannot [start from](crate::Builder::start_from) this file.
    #[error("cannot start from {}: {error}", file.display())]
    Export {
        /// The file.
        file: PathBuf,
        /// The cause.
        #[source]
        error: ExportFileError,
    },
    /// The data directory could not be created from an export.
    #[error("{0}")]
    Restore(RestoreMemberError),
    /// An option or the data directory suits a [`Host`](crate::Host) and not a member, or the reverse.
    #[error("{0}")]
    Host(&'static str),
}

/// Explains why listening on `address` has failed.
fn listen_failure(port: &str, address: &str, error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::AddrInUse => format!(
            "the {port} address {address} is in use: \
             stop the program that listens there, or choose another port"
        ),
        io::ErrorKind::AddrNotAvailable => format!(
            "the {port} address {address} is not an address of this machine: \
             listen on one that is, or on 0.0.0.0"
        ),
        io::ErrorKind::InvalidInput => {
            format!("the {port} address {address} is invalid: write it as host:port")
        }
        io::ErrorKind::PermissionDenied => format!(
            "listening on the {port} address {address} is not permitted: \
             choose a port above 1023"
        ),
        _ => format!("cannot listen on the {port} address {address}: {error}"),
    }
}

/// Why a node stopped unexpectedly.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NodeFailure {
    /// The node stopped by itself, because it could have broken a promise otherwise.
    #[error("{0}")]
    Stopped(StopReason),
    /// The node or the state machine panicked.
    #[error(
        "the node panicked, which is a bug in it or in the state machine: see the message \
         on standard error"
    )]
    Panicked,
}

impl NodeFailure {
    /// Whether the member was removed from its cluster, so that restarting it is useless.
    pub fn is_removal(&self) -> bool {
        *self == Self::Stopped(StopReason::Removed)
    }
}
