//! The trace of a simulation: a hash that is equal for equal runs, and the lines for a reader.

use crate::engine::clock::WorldTime;
use crate::random::Digest;
use std::fmt::Write as _;

/// Receives the event log, line by line.
pub type Narrator<'a> = Box<dyn FnMut(&str) + 'a>;

/// The hash of all events so far, and the receiver of the event log.
#[derive(Default)]
pub(crate) struct Trace<'a> {
    pub(crate) digest: Digest,
    pub(crate) narrator: Option<Narrator<'a>>,
}

impl Trace<'_> {
    /// Passes a line to the narrator, if the run is narrated.
    pub(crate) fn log(&mut self, now: WorldTime, what: impl FnOnce() -> String) {
        if let Some(narrator) = &mut self.narrator {
            let mut line = format!("{:>12.6} s  ", now as f64 / 1e6);
            line.write_str(&what()).expect("a string accepts all text");
            narrator(&line);
        }
    }
}
