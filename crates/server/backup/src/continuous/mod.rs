//! Continuous backups: snapshots, and a log of all revisions since the first of them.
//!
//! `recorder.rs` decides what is written, and [`LogAppender`] writes the log. [`BackupDirectory`]
//! finds the moments that can be restored, and loads one (`replay.rs`): the last snapshot before it,
//! and the revisions after that.

mod appender;
mod changes;
mod digest;
pub(crate) mod directory;
mod frame;
mod log;
mod notes;
mod recorder;
mod replay;
#[cfg(test)]
mod tests;
mod verify;

pub use crate::error::LogError;
pub use appender::LogAppender;
pub use changes::{Changes, Recorded};
pub use directory::is_file_of_backup;
pub use directory::{BackupDirectory, Moment, MomentError, Span};
pub use log::{LogHeader, LogReader};
pub(crate) use notes::UsersVersion;
pub use recorder::{Check, Recorder, Start};

use std::time::{SystemTime, UNIX_EPOCH};

/// The time of day in milliseconds since 1970.
pub(crate) fn now_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}
