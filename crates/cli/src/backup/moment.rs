//! Finds the moment of a continuous backup that a command names.

use crate::failure::Failure;
use crate::time::format_time;
use driftless_backup::continuous::{BackupDirectory, Moment, MomentError};

/// The moment with a revision or a time, or else the last one. `option` is the one that takes a revision.
pub(crate) fn find(
    backup: &BackupDirectory,
    revision: Option<i64>,
    time_ms: Option<i64>,
    option: &str,
) -> Result<Moment, Failure> {
    let moment = match (revision, time_ms) {
        (Some(revision), _) => backup.at_revision(revision),
        (None, Some(time_ms)) => backup.at_time(time_ms),
        (None, None) => backup.last(),
    };
    moment.map_err(|error| Failure::new(explain(&error, option)))
}

pub(crate) fn describe(moment: &Moment) -> String {
    format!("revision {} at {}", moment.revision, format_time(moment.time_ms))
}

fn explain(error: &MomentError, option: &str) -> String {
    match error {
        MomentError::TooEarly { first: Some(first) } => {
            format!("the backup begins later, with {}", describe(first))
        }
        MomentError::NotReceived { last } => format!(
            "the backup has not received the state at that moment. The last state before is {}: to \
             restore it, use {option} {}",
            describe(last),
            last.revision
        ),
        MomentError::Damaged { last, error } => format!(
            "{error}. The last state before the damage is {}: to restore it, use {option} {}",
            describe(last),
            last.revision
        ),
        error => error.to_string(),
    }
}
