//! The work of the log's thread. The real thread and the simulator use the same code.
//!
//! The host sends [`LogTask`]s, and gets a [`LogReport`] after each run. A run is one of two things:
//!
//! - A *write*: the waiting records of all members share one write and one sync.
//! - A batch of *background tasks*: reads, compactions, cleaning and all other jobs. A batch is small, so
//!   that a member that reads much delays no commit for long.
//!
//! | file | job |
//! |---|---|
//! | `task.rs` | the tasks and the report |
//! | `port.rs` | sorts the tasks, and does one run |
//! | `scheduler.rs` | chooses between a write and the background tasks |
//! | `writer.rs` | makes the waiting records durable, also on a nearly full disk |
//! | `cleaner.rs` | frees the oldest segment |
//! | `peers.rs` | a member's known peers as bytes |

mod cleaner;
mod peers;
mod port;
mod scheduler;
mod task;
#[cfg(test)]
mod tests;
mod writer;

pub use port::{IdleRun, LogPort, LogRun, NextRun, Stored, StoredMember};
pub(crate) use task::Release;
pub use task::{LogReport, LogTask, MemberResult};
pub(crate) use writer::first_record;
