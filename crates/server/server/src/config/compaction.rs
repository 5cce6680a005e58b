//! `--auto-compaction-mode` and `--auto-compaction-retention`, parsed as in etcd
//! (`parseCompactionRetention` in `server/embed/etcd.go`).

use super::ConfigError;
use super::given::Given;
use super::options::{AUTO_COMPACTION_MODE as MODE, AUTO_COMPACTION_RETENTION as RETENTION};
use super::values::parse_duration;
use std::time::Duration;

/// The revisions that automatic compaction keeps. It compacts older ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AutoCompaction {
    /// All revisions: automatic compaction is disabled.
    #[default]
    Off,
    /// The revisions of this period.
    Periodic(Duration),
    /// This number of revisions.
    Revision(i64),
}

impl AutoCompaction {
    pub(super) fn from_given(
        given: &Given,
        warnings: &mut Vec<String>,
    ) -> Result<Self, ConfigError> {
        let (mode, retention) = (given.get(&MODE)?, given.get(&RETENTION)?);
        let by_revision = match mode.to_ascii_lowercase().as_str() {
            "periodic" => false,
            "revision" => true,
            _ => return Err(MODE.invalid(&mode, "`periodic` or `revision`")),
        };
        let bad = |expected| Err(RETENTION.invalid(&retention, expected));
        let number = retention.parse::<i64>().ok().filter(|number| *number >= 0);
        let duration = || parse_duration(&retention.to_ascii_lowercase());
        Ok(match (by_revision, number) {
            (_, Some(0)) => Self::Off,
            (true, Some(revisions)) => Self::Revision(revisions),
            // etcd keeps one revision for each nanosecond, and so compacts nothing.
            (true, None) => match duration() {
                Some(Duration::ZERO) => Self::Off,
                Some(period) => {
                    warnings.push(format!(
                        "--auto-compaction-retention {retention} is a duration, so it keeps that period: use \
                         --auto-compaction-mode periodic, or give a number of revisions"
                    ));
                    Self::Periodic(period)
                }
                None => return bad("a number of revisions, such as 1000"),
            },
            (false, Some(hours)) => {
                Self::Periodic(Duration::from_secs(hours.cast_unsigned().saturating_mul(3600)))
            }
            (false, None) => match duration() {
                Some(Duration::ZERO) => Self::Off,
                Some(period) => Self::Periodic(period),
                None => return bad("a number of hours, or a duration such as 30m"),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(mode: &str, retention: &str) -> Result<AutoCompaction, ConfigError> {
        let mut given = Given::default();
        given.set(&MODE, mode);
        given.set(&RETENTION, retention);
        AutoCompaction::from_given(&given, &mut Vec::new())
    }

    #[test]
    fn retention_is_parsed_like_in_etcd() {
        let minutes =
            |minutes: u64| Ok(AutoCompaction::Periodic(Duration::from_secs(60 * minutes)));
        for (mode, retention, expected) in [
            ("periodic", "1", minutes(60)),
            ("", "1h", minutes(60)),
            ("Periodic", " 1h30m ", minutes(90)),
            ("periodic", "30M", minutes(30)),
            ("periodic", "0", Ok(AutoCompaction::Off)),
            ("periodic", "0s", Ok(AutoCompaction::Off)),
            ("revision", "", Ok(AutoCompaction::Off)),
            ("revision", "0", Ok(AutoCompaction::Off)),
            ("revision", "1000", Ok(AutoCompaction::Revision(1000))),
            ("revision", "5m", minutes(5)),
        ] {
            assert_eq!(parse(mode, retention), expected, "{mode} {retention}");
        }
        assert_eq!(
            AutoCompaction::from_given(&Given::default(), &mut Vec::new()),
            Ok(AutoCompaction::Off)
        );
        for (mode, retention, named) in
            [("daily", "1", MODE), ("revision", "1x", RETENTION), ("periodic", "-1", RETENTION)]
        {
            let refused = parse(mode, retention).expect_err(retention).to_string();
            assert!(refused.contains(&format!("for --{}: it must be", named.name)), "{refused}");
        }
    }
}
