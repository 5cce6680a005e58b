//! The log of the process, on standard error.

use driftless::LEADERSHIP_LOG_TARGET;
use driftless_api::escape::escape_controls;
use jiff::Timestamp;
use log::{LevelFilter, Log, Metadata, Record};
use std::io::Write;
use std::time::{SystemTime, UNIX_EPOCH};

struct Logger;

/// Logs messages of at least this level. Does nothing if the process already has a logger.
pub(crate) fn start(level: LevelFilter) {
    if log::set_logger(&Logger).is_ok() {
        log::set_max_level(level);
    }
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
        let level = match record.level() {
            log::Level::Error => "error",
            log::Level::Warn => "warn ",
            log::Level::Info => "info ",
            log::Level::Debug => "debug",
            log::Level::Trace => "trace",
        };
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let time = timestamp(now.as_secs(), now.subsec_millis());
        // A single write, so that lines of several threads do not mix. Errors cannot be
        // reported.
        let line = format!("{time} {level} {}\n", escape_controls(&record.args().to_string()));
        let _ = std::io::stderr().lock().write_all(line.as_bytes());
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
