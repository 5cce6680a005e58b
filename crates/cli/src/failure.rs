//! Errors of commands, and their exit codes.

use crate::write_out::{is_stderr_json, print_stderr};
use clap::error::ErrorKind;
use driftless_backup::{BackupError, CopyError};
use driftless_etcd_api::error_texts;
use driftless_etcd_api::escape::escape_within_lines;
use driftless_etcd_client::are_all_refused;
use driftless_server_data::VerifyError;
use serde_json::json;
use std::fmt::{self, Display};
use std::io;
use std::path::Path;
use std::process::ExitCode;

/// Why a command failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// An error, or the request was refused. The message names the cause and the remedy.
    Failed(String),
    /// The cluster refuses a change of members until enough of them have been connected for long enough.
    Unhealthy(String),
    /// The command line is invalid, or asks for the help or the version.
    Usage(clap::Error),
    /// No member could be reached, or none answered in time.
    Unreachable(String),
    /// The key or the lease does not exist.
    Absent(String),
    /// A child process failed with this exit code, and has reported why. Or a signal ended this
    /// process.
    Command(u8),
    /// The reader of the output has closed it: `driftless get … | head -1`.
    OutputClosed,
}

impl Failure {
    /// A failure with this message.
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self::Failed(message.into())
    }

    /// An invalid command line that its parser has accepted.
    pub(crate) fn usage(message: impl Display) -> Self {
        let message = escape_within_lines(&message.to_string()) + "\n";
        Self::Usage(clap::Error::raw(ErrorKind::InvalidValue, message))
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
            Self::Failed(message) | Self::Unhealthy(message) => (message, 1),
            Self::Usage(error) if error.use_stderr() && is_stderr_json() => {
                (usage_error(&error), 2)
            }
            Self::Usage(error) => {
                let _ = error.print();
                return if error.use_stderr() { 2 } else { 0 };
            }
            Self::Unreachable(message) => (message, 3),
            Self::Absent(message) => (message, 4),
            Self::Command(code) => return code,
            Self::OutputClosed => return 0,
        };
        let message = message.trim_end();
        if is_stderr_json() {
            print_stderr(&json!({ "error": message, "exit_code": code }).to_string());
        } else {
            print_stderr(&format!("driftless: {message}"));
        }
        code
    }
}

/// The message of the parser, without the usage that follows it.
pub(crate) fn usage_error(error: &clap::Error) -> String {
    let text = error.to_string();
    let Some(text) = text.strip_prefix("error: ") else {
        return "a command is missing; see --help".to_owned();
    };
    text.split("\n\n").next().unwrap_or_default().trim_end().to_owned()
}

impl Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed(message)
            | Self::Unhealthy(message)
            | Self::Unreachable(message)
            | Self::Absent(message) => f.write_str(&escape_within_lines(message)),
            Self::Usage(error) => f.write_str(&escape_within_lines(&usage_error(error))),
            Self::Command(code) => write!(f, "a command ended with exit code {code}"),
            Self::OutputClosed => f.write_str("the output was closed"),
        }
    }
}

impl From<driftless_etcd_client::Error> for Failure {
    fn from(error: driftless_etcd_client::Error) -> Self {
        let kind = if error.is_unanswered() { Self::Unreachable } else { Self::Failed };
        match &error {
            driftless_etcd_client::Error::Unreachable { tried, .. } if are_all_refused(tried) => {
                kind(format!("{error}\n{}", where_members_run(Path::new("/"))))
            }
            // etcd's API names this refusal only by its text.
            driftless_etcd_client::Error::Refused { status, .. }
                if status.message().contains(error_texts::UNHEALTHY) =>
            {
                Self::Unhealthy(error.to_string())
            }
            _ => kind(error.to_string()),
        }
    }
}

/// The advice if nothing listens. Beside an installed member, `driftless up` would start an unrelated cluster.
fn where_members_run(root: &Path) -> &'static str {
    let installed = ["etc/default/driftless", "var/lib/driftless", "var/lib/etcd"];
    if installed.iter().any(|path| root.join(path).exists()) {
        "A member is installed on this machine. Use its --advertise-client-urls as the endpoint, with \
         --cacert, --cert and --key if it needs TLS."
    } else {
        "`driftless up` starts a cluster on this machine."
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

#[cfg(test)]
mod tests {
    use super::where_members_run;

    #[test]
    fn a_new_cluster_is_not_advised_beside_an_installed_member() {
        let root = tempfile::tempdir().unwrap();
        assert!(where_members_run(root.path()).contains("driftless up"));
        std::fs::create_dir_all(root.path().join("var/lib/driftless")).unwrap();
        assert!(!where_members_run(root.path()).contains("driftless up"));
    }
}
