//! Errors of commands, and their exit codes.

use driftless_api::escape::escape_within_lines;
use driftless_backup::{BackupError, CopyError};
use driftless_member::VerifyError;
use std::fmt::{self, Display};
use std::io;
use std::process::ExitCode;

/// Why a command failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// An error, or the request was refused. The message names the cause and the remedy.
    Failed(String),
    /// No member could be reached, or none answered in time.
    Unreachable(String),
    /// The key or the lease does not exist.
    Absent(String),
    /// A command that this one has run failed with this exit code, and has reported why.
    Command(u8),
    /// The reader of the output has closed it: `driftless get … | head -1`.
    OutputClosed,
}

impl Failure {
    /// A failure with this message.
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self::Failed(message.into())
    }

    /// Prints the message to stderr and ends the process, where no error can be returned.
    pub(crate) fn exit(self) -> ! {
        std::process::exit(self.print_message().into())
    }

    /// Prints the message to stderr and returns the exit code.
    pub(crate) fn report(self) -> ExitCode {
        self.print_message().into()
    }

    fn print_message(self) -> u8 {
        let (message, code) = match self {
            Self::Failed(message) => (message, 1),
            Self::Unreachable(message) => (message, 3),
            Self::Absent(message) => (message, 4),
            Self::Command(code) => return code,
            Self::OutputClosed => return 0,
        };
        // If stderr is closed too, the message is lost.
        let _ = io::Write::write_all(
            &mut io::stderr(),
            format!("driftless: {}\n", escape_within_lines(message.trim_end())).as_bytes(),
        );
        code
    }
}

impl Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed(message) | Self::Unreachable(message) | Self::Absent(message) => {
                f.write_str(&escape_within_lines(message))
            }
            Self::Command(code) => write!(f, "a command ended with exit code {code}"),
            Self::OutputClosed => f.write_str("the output was closed"),
        }
    }
}

impl From<driftless_client::Error> for Failure {
    fn from(error: driftless_client::Error) -> Self {
        let kind = if error.is_unanswered() { Self::Unreachable } else { Self::Failed };
        kind(error.to_string())
    }
}

impl From<driftless_torture::Error> for Failure {
    fn from(error: driftless_torture::Error) -> Self {
        match error {
            driftless_torture::Error::Output(error) => output_failed(&error),
            error => Self::Failed(error.to_string()),
        }
    }
}

impl From<CopyError> for Failure {
    fn from(error: CopyError) -> Self {
        match error {
            CopyError::Output(error) => output_failed(&error),
            error if error.is_unanswered() => Self::Unreachable(error.to_string()),
            error => Self::Failed(error.to_string()),
        }
    }
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<VerifyError> for Failure {
    fn from(error: VerifyError) -> Self {
        Self::Failed(error.to_string())
    }
}

/// Adds the failed operation to an error.
pub(crate) trait Context<T> {
    /// `operation` is the failed operation, as in "cannot read ./data/cluster.json".
    fn context(self, operation: impl Display) -> Result<T, Failure>;
}

impl<T, E: Display> Context<T> for Result<T, E> {
    fn context(self, operation: impl Display) -> Result<T, Failure> {
        self.map_err(|error| Failure::Failed(format!("{operation}: {error}")))
    }
}

/// A closed pipe is not an error.
pub(crate) fn output_failed(error: &io::Error) -> Failure {
    if error.kind() == io::ErrorKind::BrokenPipe {
        Failure::OutputClosed
    } else {
        Failure::Failed(format!("cannot write the output: {error}"))
    }
}
