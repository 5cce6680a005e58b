//! [`Position`]: names an entry in the log of either program.

use serde::{Deserialize, Serialize};

/// The term and the index of an entry, in Raft's order of logs (§5.4.1).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Position {
    /// The term.
    pub term: u64,
    /// The index.
    pub index: u64,
}
