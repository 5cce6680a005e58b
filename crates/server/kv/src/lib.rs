//! Part of the server: a multi-version key-value state machine with the semantics of etcd.
//!
//! This crate is internal: its items may change in any version.
//!
//! Each write creates a revision. All versions of a key are kept until they are compacted, and
//! can be read at any revision. Requests and responses have etcd's fields, so an etcd server
//! is a thin layer over this crate. The crate does not use sockets, clocks or consensus: an
//! application applies [`Command`]s to a [`Store`] through
//! [`driftless_machine::StateMachine`], and any thread reads through a [`Reader`].
//!
//! ```
//! use driftless_kv::{Command, PutRequest, RangeRequest, Reply, Response, Store};
//! use driftless_machine::{Batch, StateMachine};
//!
//! let mut store = Store::new();
//! let put = PutRequest { key: "k".into(), value: "v".into(), ..PutRequest::default() };
//! let replies = store.apply(&Batch::new(&[Command::Put(put).encode()]));
//! let Reply(Ok(Response::Put(response))) = Reply::decode(&replies[0])? else { panic!() };
//! assert_eq!(response.revision, 2);
//!
//! let range = RangeRequest { key: "k".into(), ..RangeRequest::default() };
//! assert_eq!(store.reader().range(&range)?.kvs[0].value, "v");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Check each command with [`check`] before you propose it. A proposed command that can be
//! decoded is applied. Errors are replies too, and are the same on every member.
//!
//! # Code map
//!
//! | path | contents |
//! |---|---|
//! | `machine.rs` | the implementation of `StateMachine` |
//! | `store/`, `lease/`, `auth/`, `standby/` | the replicated tables |
//! | `apply/` | the execution of commands |
//! | `reader.rs`, `reader/` | reads |
//! | `permissions.rs` | the check of every command and every read of keys |
//! | `value_file/`, `eviction.rs` | the file with the values, and which of them stay in memory |
//! | `snapshot.rs`, `checkpoint.rs` | the state with its values, and with references to that file |
//! | `frozen_versions.rs` | the versions of one moment, for snapshots and backups |
//! | `conversion.rs` | a received snapshot becomes a checkpoint |
//! | `store/index/counts.rs` | the number of keys in a range, at any revision |
//! | `lease/lessor.rs` | the lessor, which decides for a leader when leases end |
//! | `lease/queues.rs` | the order of the waiters of a lock |

#![forbid(unsafe_code)]

mod alarm;
mod apply;
pub mod auth;
mod builder;
pub mod check;
mod checkpoint;
mod checksum;
mod command;
mod command_bytes;
mod comparison;
mod conversion;
mod cost;
mod encoding;
mod eviction;
mod frozen_versions;
mod history;
mod key_value;
pub mod lease;
mod machine;
mod operations;
mod permissions;
mod pinned_range;
mod point;
mod range;
mod range_cursor;
mod range_parts;
mod reader;
mod renewal;
mod reply;
mod response_space;
mod restore;
mod shared;
mod snapshot;
pub mod standby;
mod store;
mod unloaded;
mod value_file;
mod value_storage;
mod version;
mod watch;

pub use command::{
    Command, CompactionRequest, Compare, CompareResult, CompareTarget, DeleteRangeRequest,
    MemberAttributes, MemberIntent, PutRequest, RangeRequest, RequestOp, SortOrder, SortTarget,
    TXN_DEPTH_MAX, TxnRequest,
};
pub use encoding::DecodeError;
pub use key_value::{Event, EventKind, KeyValue};
pub use machine::Store;
pub use pinned_range::{Interrupted, KeysPart, PinnedRange, release_ranges};
pub use reader::{Reader, Size, StateHash};
pub use renewal::{RENEWAL_VERSION, Renewal};
pub use reply::{
    ApplyError, CompactionResponse, DeleteRangeResponse, PutResponse, RangeResponse, ReadError,
    Reply, Response, ResponseOp, TxnResponse,
};
pub use watch::{Compacted, Events, Follower, RevisionEvents, RevisionParts};

// For the server and its backups.
pub use {
    alarm::{Alarm, AlarmKind},
    builder::{BuildError, StoreBuilder, ValueSource},
    history::History,
    operations::Operations,
    point::{KeyValueRef, PointResponse},
    range_parts::{RangePart, RangeParts},
    reader::ValueFileSize,
    shared::StateReplaced,
    store::arena::Kept,
    unloaded::Unloaded,
    value_storage::{StoredValues, ValueStorage},
    version::Version,
};
