//! [`Error`]: why a run failed, or a member could not be started.

use driftless_server_data::VerifyError;
use std::io;
use std::path::PathBuf;

/// Why a run failed, or a member could not be started.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages show what the fields are")]
pub enum Error {
    /// The run began, and failed.
    #[error(
        "torture FAILED with seed {seed}: {error}\nThe members' data and logs are in {}.",
        directory.display()
    )]
    Failed { seed: u64, directory: PathBuf, error: Box<Error> },
    /// A check found a fault, which the text describes.
    #[error("{0}")]
    Check(String),
    /// A member's log cannot be checked.
    #[error(transparent)]
    Verify(#[from] VerifyError),
    /// A call to the operating system failed.
    #[error("{operation}: {error}")]
    Io { operation: String, error: io::Error },
    /// The program of a member ended before it got its token.
    #[error("{} ended immediately", .0.display())]
    EndedImmediately(PathBuf),
    /// The directory for the members' data has files.
    #[error("{} is not empty: choose a new directory", .0.display())]
    NotEmpty(PathBuf),
    /// No ports were found for the members.
    #[error("there are no {count} consecutive free ports between {lowest} and {highest}")]
    NoFreePorts { count: u16, lowest: u64, highest: u64 },
    /// The progress cannot be reported.
    #[error("cannot write the output: {0}")]
    Output(io::Error),
}

impl Error {
    pub(crate) fn check(finding: impl Into<String>) -> Self {
        Self::Check(finding.into())
    }
}

/// Adds the failed operation to an error of the operating system.
pub(crate) trait Context<T> {
    fn context(self, operation: impl Into<String>) -> Result<T, Error>;
}

impl<T, E: Into<io::Error>> Context<T> for Result<T, E> {
    fn context(self, operation: impl Into<String>) -> Result<T, Error> {
        self.map_err(|error| Error::Io { operation: operation.into(), error: error.into() })
    }
}
