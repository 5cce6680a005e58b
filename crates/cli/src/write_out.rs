//! The format that `--write-out` selects, and the writer of stderr.

use driftless_etcd_api::escape::escape_within_lines;
use std::io::{self, Write as _};
use std::sync::OnceLock;

/// The values of `--write-out`.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum WriteOut {
    /// For people; the default
    Table,
    /// Keys and values on lines of their own, as in etcdctl
    Simple,
    /// Like --json, and errors are JSON too
    Json,
}

static WRITE_OUT: OnceLock<WriteOut> = OnceLock::new();

/// Selects the format for the rest of this process.
pub(crate) fn set_write_out(format: WriteOut) {
    WRITE_OUT.get_or_init(|| format);
}

/// Whether keys and values are printed as in `etcdctl`.
pub(crate) fn is_simple() -> bool {
    WRITE_OUT.get() == Some(&WriteOut::Simple)
}

/// Whether errors and notices are JSON. With `--json` alone they are text, as in all releases.
pub(crate) fn is_stderr_json() -> bool {
    WRITE_OUT.get() == Some(&WriteOut::Json)
}

/// Writes a line to stderr. If that is closed, the line is lost.
pub(crate) fn print_stderr(text: &str) {
    let _ = io::stderr().write_all((escape_within_lines(text) + "\n").as_bytes());
}
