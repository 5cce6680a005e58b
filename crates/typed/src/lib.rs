//! A serde struct as a state machine. Applications use this package through `driftless`.
//!
//! An [`App`] has commands, replies and one function. [`Typed`] makes it a
//! [`StateMachine`](driftless_machine::StateMachine): it encodes them, keeps the agreed time and the
//! timers, applies each request of a client once, and takes snapshots from a second copy of the state.
//! There are no threads, sockets or clocks here, so the simulator runs the same code.

#![forbid(unsafe_code)]

mod agenda;
mod app;
mod encoding;
mod entry;
mod error;
mod journal;
mod machine;
mod replica;
mod sessions;

pub use agenda::TimerId;
pub use app::{App, Context, Queries};
pub use error::CallError;
pub use machine::{Reader, Typed};

/// What `driftless` and the simulator need besides. It may change in any version.
#[doc(hidden)]
pub mod internal {
    pub use crate::encoding::{
        Summary, decode_request, decode_request_marked, decode_strictly, decode_tolerantly, encode,
        encode_checked, encode_request, encode_summarized, fingerprint, is_small, summarize,
    };
    pub use crate::entry::{ClientAddress, Entry, Origin, failed, succeeded, value_in};
    pub use crate::replica::Step;
}
