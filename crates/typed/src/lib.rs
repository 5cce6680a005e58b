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
//! | `state.rs`, `frozen.rs` | its readers, and its snapshots (ADR 10) |
//! | `stored.rs` | the rules for the data of other versions of the program |
//! | `checks.rs` | the copy that finds mistakes in the tests of an application |
//! | `feed.rs` | the recent events, for subscribers (ADR 12) |
//! | `encoding/` | the rules for what is stored and what is equal |
//! | `remote/` | the client with its retries, and the port, which `driftless` and `driftless-sim` drive |
//! | `remote/hosts/` | the streams between a client and a host of many groups, and their routing |
//!
//! The ADRs are in `docs/contributors/adr/`.

#![forbid(unsafe_code)]

mod admission;
mod agenda;
mod app;
mod checks;
mod encoding;
mod entry;
mod error;
mod feed;
mod frozen;
mod machine;
mod panics;
mod remote;
mod replica;
mod sessions;
mod state;
mod stored;

pub use agenda::{AgreedTime, TimerId};
pub use app::{App, Context, Events, Queries};
pub use error::CallError;
pub use machine::Typed;
pub use remote::request_id::{InvalidRequestId, RequestId};
pub use state::Reader;

// For `driftless` and the simulator.
pub use admission::{AGREEMENT_WAIT, Admitted, admit, admit_own};
pub use encoding::{
    Summary, decode_request, decode_request_marked, decode_strictly, decode_tolerantly, encode,
    encode_checked, encode_request, encode_summarized, fingerprint, summarize,
};
pub use entry::{ClientAddress, Entry, Origin, failed, reply_in, succeeded, value_in};
pub use error::{command_error, read_error, unavailable};
pub use feed::{Cursor, Delivery, Emitted, EventBudget};
pub use machine::inspected;
pub use panics::{current_command, panic_message, refusal_for_panic};
pub use remote::caller::{Caller, Done, Wish};
pub use remote::hosts::acceptor::{AcceptedStream, Acceptor};
pub use remote::hosts::caller_cache::CallerCache;
pub use remote::hosts::connections::{ConnectionId, SocketOrder};
pub use remote::hosts::known_hosts::KnownHosts;
pub use remote::hosts::multiplexer::{InvalidFrame, Multiplexer, StreamId, StreamRead};
pub use remote::hosts::routing::{GroupLookup, Routing, redirection, route_stream};
pub use remote::port::{Budget, Limits, Port, PortMember, Stage, TICK_INTERVAL, Ticket};
pub use remote::route::HOST_IDS;
pub use remote::wire;
pub use replica::Step;
pub use state::{
    answer_query, client_address_of, cursor_of, explain, is_answering, share_events, steps_of,
};
