//! The meaning of the status of a failed call for the request and the member.

use driftless_etcd_api::error_texts;
use driftless_etcd_api::escape::escape_controls;
use std::error::Error as _;
use std::io;
use tonic::{Code, Status};

/// The innermost cause, because the outer error is only "transport error".
pub fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    let mut cause = error;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    escape_controls(&cause.to_string()).into_owned()
}

/// The error of a member, for a person.
pub fn describe(status: &Status) -> String {
    let cause = status.source().map(root_cause);
    let text = match (&cause, status.message()) {
        (Some(cause), "" | "transport error") => cause.as_str(),
        (_, "") => status.code().description(),
        (_, message) => message,
    };
    let text = escape_controls(text);
    if is_unhealthy_cluster(status) {
        return format!(
            "{text}: nothing was changed. Retry after the member that received the request has \
             been connected to all voters for five seconds. `driftless status` shows the state of \
             the members; if a voter has failed permanently, remove it first"
        );
    }
    match status.code() {
        _ if text == "etcdserver: user name is empty" => {
            format!("{text}: authentication is enabled, so give --user")
        }
        Code::Unimplemented => format!("{text} (the server does not support this call)"),
        Code::Unknown | Code::Unavailable => text.into_owned(),
        code => format!("{text} ({code:?})"),
    }
}

pub(crate) fn has_no_leader(status: &Status) -> bool {
    status.message() == error_texts::NO_LEADER
}

pub(crate) fn is_from_learner(status: &Status) -> bool {
    status.message() == error_texts::LEARNER
}

pub(crate) fn is_from_witness(status: &Status) -> bool {
    status.message() == error_texts::WITNESS
}

/// Whether the member refused the encrypted connection. With TLS 1.3, this client learns that only
/// after it has sent the request.
pub(crate) fn is_refused_by_tls(status: &Status) -> bool {
    let mut cause = status.source();
    while let Some(error) = cause {
        let failed = error.downcast_ref::<h2::Error>().and_then(h2::Error::get_io);
        if failed.is_some_and(|error| error.kind() == io::ErrorKind::InvalidData) {
            return true;
        }
        cause = error.source();
    }
    false
}

/// Whether a membership change was refused because members are not healthy. It was certainly
/// not made, although etcd's error code means that the result is unknown.
pub(crate) fn is_unhealthy_cluster(status: &Status) -> bool {
    status.message() == error_texts::UNHEALTHY
}

/// Whether the member did not answer the request, so that the result is unknown.
pub fn is_unanswered(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled)
        || status.source().is_some()
        || status.message() == error_texts::TRANSFER_TIMED_OUT
}
