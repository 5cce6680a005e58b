//! The log of the process: lines of text, or of JSON as in etcd.

pub(crate) mod etcd_messages;
mod json;
mod output;
mod rotation;

use crate::config::{LogConfig, LogFormat};
use driftless::LEADERSHIP_LOG_TARGET;
use driftless_etcd_api::escape::escape_controls;
use jiff::Timestamp;
use log::{Level, LevelFilter, Log, Metadata, Record};
use output::Output;
pub(crate) use output::append_to;
use parking_lot::Mutex;
use std::backtrace::{Backtrace, BacktraceStatus};
use std::io;
use std::path::PathBuf;
use std::sync::OnceLock;

static OUTPUTS: Mutex<Vec<Output>> = Mutex::new(Vec::new());

/// The format that the options name.
static FORMAT: OnceLock<LogFormat> = OnceLock::new();

struct Logger;

/// Logs messages of at least this level. Does not replace a logger that the process already has.
pub(crate) fn start(level: LevelFilter, config: &LogConfig) -> io::Result<()> {
    if let Some(format) = config.format {
        let _ = FORMAT.set(format);
    }
    let outputs = config.outputs.iter().map(|output| Output::open(output, config.rotation));
    let outputs = outputs.collect::<io::Result<_>>()?;
    if log::set_logger(&Logger).is_ok() {
        *OUTPUTS.lock() = outputs;
        log::set_max_level(level);
        if format() == LogFormat::Json {
            std::panic::set_hook(Box::new(report_panic));
        }
    }
    Ok(())
}

/// Reports options that the member cannot start with: in the log if that is open, and always on
/// standard error.
pub(crate) fn refuse_start(error: &dyn std::fmt::Display) {
    let line = match format() {
        LogFormat::Json => json::line("fatal", "server/src/command.rs", &error.to_string(), None),
        LogFormat::Text => format!("error: {error}\n"),
    };
    write_everywhere(Level::Error, &line);
}

/// Reports a problem of a log file, which may be the only output.
fn warn_everywhere(message: &str) {
    write_everywhere(
        Level::Warn,
        &line(Level::Warn, "server/src/logger/rotation.rs", message, None),
    );
}

fn write_everywhere(level: Level, line: &str) {
    let mut outputs = OUTPUTS.lock();
    let others = outputs.iter_mut().filter(|output| !matches!(output, Output::Stderr));
    for output in others.chain([&mut Output::Stderr]) {
        let _ = output.write(level, line);
    }
}

/// Writes only to standard error, because the thread may hold the lock of the outputs.
fn report_panic(panic: &std::panic::PanicHookInfo<'_>) {
    let (thread, backtrace) = (std::thread::current(), Backtrace::capture());
    let mut message = format!("thread '{}' {panic}", thread.name().unwrap_or_default());
    if backtrace.status() == BacktraceStatus::Captured {
        message = format!("{message}\n{backtrace}");
    }
    let caller = panic.location().map_or_default(ToString::to_string);
    let _ = Output::Stderr.write(Level::Error, &json::line("panic", &caller, &message, None));
}

fn line(level: Level, caller: &str, message: &str, of_etcd: Option<&str>) -> String {
    let level = level.as_str().to_ascii_lowercase();
    match format() {
        LogFormat::Json => json::line(&level, caller, message, of_etcd),
        LogFormat::Text => {
            format!("{:.3} {level:5} {}\n", Timestamp::now(), escape_controls(message))
        }
    }
}

/// In the place of etcd, programs expect JSON, also through a terminal. Elsewhere, scripts expect text.
fn format() -> LogFormat {
    *FORMAT.get_or_init(|| if program_name() == "etcd" { LogFormat::Json } else { LogFormat::Text })
}

/// `etcd` if the program was started under that name.
pub(crate) fn program_name() -> &'static str {
    let program = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    if program.file_stem().is_some_and(|stem| stem == "etcd") { "etcd" } else { "driftless" }
}

impl Log for Logger {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let (level, target) = (metadata.level(), metadata.target());
        // From other libraries, only warnings and errors are logged. The library's messages
        // about leaders are replaced by those of the server, which contain the members' names.
        let is_of_interest = level <= log::Level::Warn
            || target.starts_with("driftless")
                && (target != LEADERSHIP_LOG_TARGET || log::max_level() >= LevelFilter::Debug);
        level <= log::max_level() && is_of_interest
    }

    fn log(&self, record: &Record<'_>) {
        if !self.enabled(record.metadata()) {
            return;
        }
        let file = record.file().unwrap_or_default();
        let folders = ["crates/server/", "crates/library/", "crates/"];
        let file = folders.iter().find_map(|folder| file.strip_prefix(folder)).unwrap_or(file);
        let caller = format!("{file}:{}", record.line().unwrap_or(0));
        let message = record.args().to_string();
        let label = record.key_values().get("label".into());
        let of_etcd = label.and_then(|label| label.to_borrowed_str());
        let further = of_etcd.and_then(awaited_by_scripts).map(|message| (message, None));

        let mut outputs = OUTPUTS.lock();
        for (message, of_etcd) in std::iter::once((&*message, of_etcd)).chain(further) {
            let line = line(record.level(), &caller, message, of_etcd);
            // Each line is a single write. Errors cannot be reported.
            for output in outputs.iter_mut() {
                let _ = output.write(record.level(), &line);
            }
        }
    }

    fn flush(&self) {}
}

/// A further line for an event, with the words of etcd for which start scripts wait without a time limit.
fn awaited_by_scripts(of_etcd: &str) -> Option<&'static str> {
    match of_etcd {
        etcd_messages::PEER_ACTIVE => Some("established TCP streaming connection with remote peer"),
        // JSON has these words in the first line.
        etcd_messages::REMOVED if format() == LogFormat::Text => Some(etcd_messages::REMOVED),
        _ => None,
    }
}

/// Formats seconds since 1970 as RFC 3339, in UTC.
pub(crate) fn timestamp(seconds: u64, millis: u32) -> String {
    let time = Timestamp::new(seconds as i64, millis as i32 * 1_000_000);
    format!("{:.3}", time.unwrap_or(Timestamp::MAX))
}

#[cfg(test)]
mod tests {
    use super::timestamp;

    #[test]
    fn dates_match_the_calendar() {
        for (seconds, expected) in [
            (0, "1970-01-01T00:00:00.007Z"),
            (951_782_399, "2000-02-28T23:59:59.007Z"),
            (951_782_400, "2000-02-29T00:00:00.007Z"),
            (951_868_800, "2000-03-01T00:00:00.007Z"),
            (1_735_689_599, "2024-12-31T23:59:59.007Z"),
            (4_107_542_400, "2100-03-01T00:00:00.007Z"),
        ] {
            assert_eq!(timestamp(seconds, 7), expected);
        }
    }
}
