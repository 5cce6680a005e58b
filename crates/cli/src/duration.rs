//! Durations on the command line, such as `500ms`, `1m30s` or `7d`.

use jiff::{SignedDuration, Span, ZonedDateTime};
use std::time::Duration;

/// A year. Larger values could overflow the clock.
const SECONDS_MAX: u64 = 31_536_000;

/// Parses a positive duration with a unit.
pub(crate) fn with_unit(text: &str) -> Result<Duration, String> {
    let positive = parse(text).filter(|duration| !duration.is_zero());
    positive.ok_or_else(|| "specify a duration, such as 12h or 7d".to_owned())
}

/// Parses a positive duration. A number without a unit means seconds, and may have a fraction.
pub(crate) fn seconds(text: &str) -> Result<Duration, String> {
    let duration = match text.parse() {
        Ok(number) => Duration::try_from_secs_f64(number).unwrap_or_default(),
        Err(_) => parse(text).ok_or("specify a duration, such as 5s, 500ms or 1m30s")?,
    };
    if duration.is_zero() || duration.as_secs() > SECONDS_MAX {
        return Err(format!("must be more than 0 seconds and at most {SECONDS_MAX}"));
    }
    Ok(duration)
}

/// Parses the TTL of a lease, in seconds.
pub(crate) fn ttl(text: &str) -> Result<i64, String> {
    let whole = || parse(text).filter(|duration| duration.subsec_nanos() == 0);
    let seconds = text.parse().ok().or_else(|| whole()?.as_secs().try_into().ok());
    seconds
        .filter(|seconds| *seconds > 0)
        .ok_or_else(|| "specify whole seconds, at least 1, such as 30, 30s or 5m".to_owned())
}

/// Parses a duration in milliseconds, which is also the meaning of a number without a unit.
pub(crate) fn milliseconds(text: &str) -> Result<u64, String> {
    let whole = || parse(text).filter(|duration| duration.subsec_nanos() % 1_000_000 == 0);
    let milliseconds = text.parse().ok().or_else(|| whole()?.as_millis().try_into().ok());
    milliseconds.ok_or_else(|| "specify whole milliseconds, such as 500, 500ms or 1s".to_owned())
}

fn parse(text: &str) -> Option<Duration> {
    if let Ok(exact) = text.parse::<SignedDuration>() {
        return exact.try_into().ok();
    }
    // The length of days and months depends on the calendar.
    let now = ZonedDateTime::now();
    let before = now.checked_sub(text.parse::<Span>().ok()?).ok()?;
    let milliseconds = now.timestamp().as_millisecond() - before.timestamp().as_millisecond();
    Some(Duration::from_millis(milliseconds.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_without_a_unit_keeps_its_meaning() {
        for (text, ms) in
            [("5", 5_000), ("0.5", 500), ("500ms", 500), ("1m30s", 90_000), ("1.5s", 1_500)]
        {
            assert_eq!(seconds(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        assert_eq!(["30", "30s", "2m"].map(ttl), [Ok(30), Ok(30), Ok(120)]);
        assert_eq!(["50", "50ms", "1.5s"].map(milliseconds), [Ok(50), Ok(50), Ok(1_500)]);
        assert_eq!(with_unit("12h"), Ok(Duration::from_hours(12)));
        assert_eq!(with_unit("1 minute"), Ok(Duration::from_secs(60)));
        assert!(with_unit("7d").is_ok());
    }

    #[test]
    fn invalid_durations_are_refused() {
        for wrong in ["", "0", "0s", "-1", "-1h", "1h ago", "week", "nan", "1e19"] {
            assert!(seconds(wrong).is_err() && ttl(wrong).is_err(), "{wrong:?}");
            assert!(with_unit(wrong).is_err(), "{wrong:?}");
        }
        assert!(with_unit("5").is_err() && seconds("2y").is_err());
        assert!(ttl("1500ms").is_err() && milliseconds("1500us").is_err());
    }
}
