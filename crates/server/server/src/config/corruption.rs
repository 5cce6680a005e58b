//! etcd's options and feature gates for finding members that differ.

use super::ConfigError;
use super::flag::Setting;
use super::given::Given;
use super::options::{self, FEATURE_GATES};
use std::time::Duration;

/// The feature gates that have an effect, and the options of etcd 3.5 with the same meaning.
const GATES: [(&str, &Setting<bool>); 2] = [
    ("InitialCorruptCheck", &options::INITIAL_CORRUPT_CHECK),
    ("CompactHashCheck", &options::COMPACT_HASH_CHECK_ENABLED),
];

/// When the members compare their states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CorruptionCheck {
    /// Whether this member serves only after the comparison at its start.
    pub(crate) before_serving: bool,
    /// The time between two comparisons.
    pub(crate) interval: Duration,
}

impl CorruptionCheck {
    pub(super) fn from_given(
        given: &Given,
        warnings: &mut Vec<String>,
    ) -> Result<Self, ConfigError> {
        let mut given = given.clone();
        let (gates, mut others) = (given.get(&FEATURE_GATES)?.unwrap_or_default(), Vec::new());
        for gate in gates.split(',').map(str::trim).filter(|gate| !gate.is_empty()) {
            let bad =
                || FEATURE_GATES.invalid(gate, "NAME=true or NAME=false, separated by commas");
            let (name, value) = gate.split_once('=').ok_or_else(bad)?;
            match GATES.iter().find(|(known, _)| known.eq_ignore_ascii_case(name.trim())) {
                Some((_, option)) => {
                    given.set(option, value);
                    given.get(option).map_err(|_| bad())?;
                }
                None => others.push(name.trim()),
            }
        }
        if !others.is_empty() {
            warnings.push(format!("feature gates that have no effect here: {}", others.join(", ")));
        }
        let every = |time: Duration| if time.is_zero() { Duration::MAX } else { time };
        let mut interval = every(given.get(&options::CORRUPT_CHECK_TIME)?);
        if given.get(&options::COMPACT_HASH_CHECK_ENABLED)? {
            interval = interval.min(every(given.get(&options::COMPACT_HASH_CHECK_TIME)?));
        }
        Ok(Self { before_serving: given.get(&options::INITIAL_CORRUPT_CHECK)?, interval })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::given::from_arguments;

    fn check(arguments: &str) -> Result<(bool, u64, usize), ConfigError> {
        let given = from_arguments(arguments.split_terminator(';').map(str::to_owned))?;
        let mut warnings = Vec::new();
        let check = CorruptionCheck::from_given(&given, &mut warnings)?;
        Ok((check.before_serving, check.interval.as_secs(), warnings.len()))
    }

    #[test]
    fn options_and_gates_set_when_members_are_compared() {
        for (arguments, expected) in [
            ("", (false, 300, 0)),
            ("--experimental-initial-corrupt-check;--corrupt-check-time=1h", (true, 3600, 0)),
            ("--corrupt-check-time=0s", (false, u64::MAX, 0)),
            ("--compact-hash-check-time=5s", (false, 300, 0)),
            ("--compact-hash-check-enabled;--compact-hash-check-time=5s", (false, 5, 0)),
            ("--feature-gates=InitialCorruptCheck=true, CompactHashCheck = true,", (true, 60, 0)),
            ("--initial-corrupt-check;--feature-gates=InitialCorruptCheck=false", (false, 300, 0)),
            ("--feature-gates=LeaseCheckpoint=true", (false, 300, 1)),
        ] {
            assert_eq!(check(arguments).unwrap(), expected, "{arguments}");
        }
        for gate in ["InitialCorruptCheck", "InitialCorruptCheck=maybe"] {
            let error = check(&format!("--feature-gates={gate}")).unwrap_err().to_string();
            assert!(error.contains("--feature-gates") && error.contains(gate), "{error}");
        }
    }
}
