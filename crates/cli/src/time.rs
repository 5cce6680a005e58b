//! Times in the forms that people write.

use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp, ZonedDateTime};

/// Parses a time in the past. Returns milliseconds since 1970.
pub(crate) fn parse_time(text: &str) -> Result<i64, String> {
    parse_time_at(text, &ZonedDateTime::now()).ok_or_else(|| {
        "specify a time, such as 2026-12-21T15:00:00Z, '2026-12-21 15:00', 15:00 or '10 minutes ago'"
            .to_owned()
    })
}

fn parse_time_at(text: &str, now: &ZonedDateTime) -> Option<i64> {
    if let Ok(timestamp) = text.parse::<Timestamp>() {
        return Some(timestamp.as_millisecond());
    }
    let local = |time: DateTime| time.to_zoned_datetime(now.time_zone().clone()).ok();
    if let Ok(time) = text.parse::<DateTime>() {
        return Some(milliseconds(&local(time)?));
    }
    if let Ok(time) = text.parse::<Time>() {
        let today = local(now.date().to_datetime(time))?;
        if today <= *now {
            return Some(milliseconds(&today));
        }
        return Some(milliseconds(&local(now.date().yesterday().ok()?.to_datetime(time))?));
    }
    let span: Span = text.parse().ok()?;
    Some(milliseconds(&now.checked_sub(span.abs()).ok()?))
}

fn milliseconds(time: &ZonedDateTime) -> i64 {
    time.timestamp().as_millisecond()
}

/// A time in the local time zone, in a form that [`parse_time`] accepts.
pub(crate) fn format_time(time_ms: i64) -> String {
    let time = Timestamp::from_millisecond(time_ms).unwrap_or(Timestamp::MAX);
    time.to_zoned_datetime(TimeZone::system()).strftime("%FT%T%.3f%:z").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_accepted_as_people_write_them() {
        let now: ZonedDateTime = "2026-12-21T15:30:00+01:00[+01:00]".parse().unwrap();
        let same = |text: &str| parse_time_at(text, &now).map(format_utc);
        for (text, expected) in [
            ("2026-12-21T15:00:00+02:00", "2026-12-21T13:00:00"),
            ("2026-12-21 14:00:00Z", "2026-12-21T14:00:00"),
            ("2026-12-21 15:00", "2026-12-21T14:00:00"),
            ("2026-12-20", "2026-12-19T23:00:00"),
            ("15:00", "2026-12-21T14:00:00"),
            ("15:29:59", "2026-12-21T14:29:59"),
            ("23:50", "2026-12-20T22:50:00"),
            ("10 minutes ago", "2026-12-21T14:20:00"),
            ("1h 30m", "2026-12-21T13:00:00"),
            ("2 days ago", "2026-12-19T14:30:00"),
        ] {
            assert_eq!(same(text).as_deref(), Some(expected), "{text}");
        }
        for wrong in ["", "yesterday", "2026-13-01", "25:00"] {
            assert_eq!(same(wrong), None, "{wrong:?}");
        }
    }

    fn format_utc(time_ms: i64) -> String {
        Timestamp::from_millisecond(time_ms).unwrap().strftime("%FT%T").to_string()
    }

    #[test]
    fn printed_times_are_accepted() {
        assert_eq!(parse_time(&format_time(1_797_865_392_123)), Ok(1_797_865_392_123));
    }
}
