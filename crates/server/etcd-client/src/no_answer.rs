//! [`NoAnswer`]: why one member has not served a request, so that the client tries the next one.

use crate::status::{describe, root_cause};
use std::error::Error;
use std::io;
use tonic::Status;

/// Why a member has not answered. Each variant has the reason as a text for a person.
#[derive(Clone, Debug, thiserror::Error)]
pub enum NoAnswer {
    /// No process listens at the address of the member.
    #[error("{0}")]
    ConnectionRefused(String),
    /// Any other reason, such as a timeout or a member without a leader.
    #[error("{0}")]
    Other(String),
}

impl NoAnswer {
    /// The reason why a connection could not be opened.
    pub(crate) fn of_transport(error: &tonic::transport::Error) -> Self {
        Self::with_cause(error, root_cause(error))
    }

    /// The reason why a call has failed.
    pub fn of_status(status: &Status) -> Self {
        Self::with_cause(status, describe(status))
    }

    fn with_cause(error: &(dyn Error + 'static), text: String) -> Self {
        let causes = std::iter::successors(Some(error), |cause| (*cause).source());
        let mut io_errors = causes.filter_map(|cause| cause.downcast_ref::<io::Error>());
        if io_errors.any(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
            Self::ConnectionRefused(text)
        } else {
            Self::Other(text)
        }
    }
}

/// Whether no process listens at any of the addresses that were tried.
pub fn are_all_refused<T>(tried: &[(T, NoAnswer)]) -> bool {
    tried.iter().all(|(_, reason)| matches!(reason, NoAnswer::ConnectionRefused(_)))
}
