//! The parts of a simulation that know no member: time, the event queue, connections and the trace.

pub(crate) mod clock;
pub(crate) mod event_text;
pub(crate) mod network;
pub(crate) mod schedule;
pub(crate) mod trace;
