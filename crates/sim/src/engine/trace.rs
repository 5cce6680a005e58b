//! The trace of a simulation: a hash that is equal for equal runs, and the lines for a reader.

use crate::engine::clock::WorldTime;
use crate::random::Digest;
use crate::world::Narrator;
use std::fmt::Write as _;

/// See the module documentation.
#[derive(Default)]
pub(crate) struct Trace<'a> {
    pub(crate) digest: Digest,
    pub(crate) narrator: Option<Narrator<'a>>,
}

impl Trace<'_> {
    /// Passes a line to the narrator, if there is one.
    pub(crate) fn log(&mut self, now: WorldTime, what: impl FnOnce() -> String) {
        if let Some(narrator) = &mut self.narrator {
            let mut line = format!("{:>12.6} s  ", now as f64 / 1e6);
            line.write_str(&what()).expect("a string accepts all text");
            narrator(&line);
        }
    }
}
