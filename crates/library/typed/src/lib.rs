//! Part of the library: a serde struct as a state machine.
//!
//! This crate is internal. Applications use the items that `driftless` re-exports, and the others may change in any version.
//!
//! An [`App`] has commands, replies and one function. [`Typed`] makes it a
//! [`StateMachine`](driftless_machine::StateMachine): it encodes them, keeps the agreed time and the
//! timers, applies each request of a client once, and takes the snapshots. The
//! client and its port are here too.
//! There are no threads or sockets here, and no clock affects the state, so the simulator runs the same code.
//!
//! # Code map
//!
//! | path | contents |
//! |---|---|
//! | `replica.rs` | the replicated state: the application, its timers (`agenda.rs`) and the sessions of its clients |
//! | `state.rs`, `reader.rs`, `interrupt.rs` | its lock, its readers, and the end of a long read |
//! | `backend.rs` | what differs between the two kinds of state |
//! | `in_memory/` | a struct: its snapshots (ADR 10), and the copy that finds mistakes in its tests |
//! | `in_database/`, `rows.rs` | a database: its transactions, and the library's rows in it (ADR 18) |
//! | `stored.rs` | the rules for the data of other versions of the program |
//! | `feed.rs` | the recent events, for subscribers (ADR 12) |
//! | `confirmation.rs` | keeps events and the results of reads back until a majority has confirmed them (ADR 20) |
//! | `tester.rs` | runs an application in its tests, without a cluster |
//! | `encoding/` | the rules for what is stored and what is equal |
//! | `remote/` | the client with its retries, and the port, which `driftless` and `driftless-sim` drive |
//! | `remote/hosts/` | the streams between a client and a host of many groups, and their routing |
//!
//! The ADRs are in `docs/contributors/adr/`.

#![forbid(unsafe_code)]

mod admission;
mod agenda;
mod app;
mod backend;
mod backend_types;
mod confirmation;
mod context;
mod encoding;
mod entry;
mod error;
mod failures;
mod feed;
mod in_database;
mod in_memory;
mod interrupt;
mod machine;
mod panics;
mod reader;
mod remote;
mod replica;
mod rows;
mod sessions;
mod state;
mod stored;
mod tester;

pub use agenda::{AgreedTime, TimerId};
pub use app::{App, Events, Queries};
pub use backend::Backend;
pub use backend_types::{BackendEvents, BackendQueries, BackendTypes};
pub use context::Context;
pub use error::CallError;
pub use failures::{CommandError, EncodingError, MemberError};
pub use machine::Typed;
pub use reader::Reader;
pub use remote::request_id::{InvalidRequestId, RequestId};
pub use tester::Tester;

// For `driftless` and the simulator.
pub use admission::{AGREEMENT_WAIT, Admitted, admit, admit_own};
pub use confirmation::{Provisional, unconfirmed_read};
pub use encoding::{
    Summary, decode_request, decode_strictly, decode_tolerantly, encode, encode_checked,
    encode_request, fingerprint, summarize,
};
pub use entry::{ClientAddress, Entry, Origin, failed, reply_in, succeeded, value_in};
pub use error::{command_error, read_error, unavailable};
pub use feed::{Cursor, Delivery, Emitted, EventBudget};
pub use interrupt::{Interrupt, is_interrupted};
pub use machine::{inspected, on_test_disk};
pub use panics::{current_command, panic_message, refusal_for_panic};
pub use reader::{
    answer_query, client_address_of, cursor_of, explain, has_views, is_answering,
    read_provisionally, read_until, share_events, steps_of,
};
pub use remote::caller::{Caller, Done, Wish};
pub use remote::hosts::acceptor::{AcceptedStream, Acceptor};
pub use remote::hosts::caller_cache::CallerCache;
pub use remote::hosts::connections::{ConnectionId, SocketOrder};
pub use remote::hosts::known_hosts::KnownHosts;
pub use remote::hosts::multiplexer::{InvalidFrame, Multiplexer, StreamId, StreamRead};
pub use remote::hosts::routing::{GroupLookup, Routing, redirection, route_stream};
pub use remote::port::{Budget, Limits, Port, PortMember, Query, Stage, TICK_INTERVAL, Ticket};
pub use remote::route::HOST_IDS;
pub use remote::wire;
pub use replica::Step;

// For `driftless-sqlite` and the simulator.
pub use agenda::next_random;
pub use backend::{TestDisk, TestDiskOf};
pub use backend_types::{Outcome, Rules};
pub use in_database::InDatabase;
pub use in_database::database::{
    Behaviour, Conditions, Database, ExportJob, Syncer, TrialJob, VisitRow,
};
