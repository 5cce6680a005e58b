//! The parts of a simulation that hold no member: time, events and their queue, connections and the trace.

pub(crate) mod clock;
pub(crate) mod event;
pub(crate) mod event_text;
pub(crate) mod network;
pub(crate) mod schedule;
pub(crate) mod trace;
