//! The log of the process: lines of text, or of JSON as in etcd.

mod json;
mod output;

use crate::config::{LogConfig, LogFormat};
use driftless::LEADERSHIP_LOG_TARGET;
use driftless_api::escape::escape_controls;
use jiff::Timestamp;
use log::{Level, LevelFilter, Log, Metadata, Record};
use output::Output;
pub(crate) use output::append_to;
use parking_lot::Mutex;
use std::io;
use std::path::PathBuf;

static OUTPUTS: Mutex<Vec<(Output, LogFormat)>> = Mutex::new(Vec::new());

struct Logger;

/// Logs messages of at least this level. Does not replace a logger that the process already has.
pub(crate) fn start(level: LevelFilter, config: &LogConfig) -> io::Result<()> {
    let outputs = config.outputs.iter().map(|output| {
        let output = Output::open(output, config.rotation)?;
        let format = config.format.unwrap_or_else(|| default_format(&output));
        Ok((output, format))
    });
    let outputs = outputs.collect::<io::Result<_>>()?;
    if log::set_logger(&Logger).is_ok() {
        *OUTPUTS.lock() = outputs;
        log::set_max_level(level);
    }
    Ok(())
}

/// Reports options that the member cannot start with: in the log if that is open, and always on
/// standard error.
pub(crate) fn refuse_start(error: &dyn std::fmt::Display) {
    let mut stderr_format = default_format(&Output::Stderr);
    let line = |format| match format {
        LogFormat::Json => json::line("fatal", "server/src/command.rs", &error.to_string()),
        LogFormat::Text => format!("error: {error}\n"),
    };
    for (output, format) in OUTPUTS.lock().iter_mut() {
        match output {
            Output::Stderr => stderr_format = *format,
            _ => drop(output.write(Level::Error, &line(*format))),
        }
    }
    let _ = Output::Stderr.write(Level::Error, &line(stderr_format));
}

/// In the place of etcd, log shippers read the log. Elsewhere, scripts expect text.
fn default_format(output: &Output) -> LogFormat {
    if program_name() == "etcd" && !output.is_terminal() {
        LogFormat::Json
    } else {
        LogFormat::Text
    }
}

fn program_name() -> &'static str {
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
        let level = record.level().as_str().to_ascii_lowercase();
        let message = record.args().to_string();
        // Each line is a single write. Errors cannot be reported.
        for (output, format) in OUTPUTS.lock().iter_mut() {
            let line = match format {
                LogFormat::Json => {
                    let file = record.file().unwrap_or_default().trim_start_matches("crates/");
                    json::line(&level, &format!("{file}:{}", record.line().unwrap_or(0)), &message)
                }
                LogFormat::Text => {
                    format!("{:.3} {level:5} {}\n", Timestamp::now(), escape_controls(&message))
                }
            };
            let _ = output.write(record.level(), &line);
        }
    }

    fn flush(&self) {}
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
