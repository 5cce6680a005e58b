//! The reply to a call that the library could not complete.

use crate::reply::Error;
use driftless::CallError;

/// The first word says whether a retry is safe.
pub(super) fn failure(error: &CallError) -> Error {
    let kind = match error {
        _ if error.may_be_done() => "UNKNOWN",
        CallError::Busy | CallError::Unavailable { .. } => "TRYAGAIN",
        _ => "ERR",
    };
    format!("{kind} {error}").into()
}
