//! The options that were given, as text.

use super::ConfigError;
use super::flag::{Flag, Kind, Setting, ValueType};
use super::options::{HELP, VERSION, find, similar};
use std::collections::BTreeMap;

/// The given options with their unparsed values. They are from flags and environment variables, of
/// which flags take precedence, or from the configuration file alone.
#[derive(Clone, Debug, Default)]
pub(super) struct Given(BTreeMap<&'static str, String>);

impl Given {
    /// Parses the given value of an option, or its default.
    pub(super) fn get<T: ValueType>(&self, option: &Setting<T>) -> Result<T::Value, ConfigError> {
        T::parse(option, self.text(option).unwrap_or(option.default))
    }

    /// The given value, unparsed. An empty value counts as not given, because templates write empty
    /// values for unset options.
    pub(super) fn text(&self, flag: &Flag) -> Option<&str> {
        self.0.get(flag.name).map(|text| text.trim()).filter(|text| !text.is_empty())
    }

    /// Sets an option, and replaces an earlier value.
    pub(super) fn set(&mut self, flag: &Flag, value: impl Into<String>) {
        self.0.insert(flag.name, value.into());
    }

    /// Removes an option, and returns its value.
    pub(super) fn remove(&mut self, flag: &Flag) -> Option<String> {
        self.0.remove(flag.name)
    }

    /// The options with a value, ordered by name.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&'static Flag, &str)> {
        self.0
            .keys()
            .filter_map(|name| find(name))
            .filter_map(|flag| Some((flag, self.text(flag)?)))
    }
}

/// Parses a command line as Go programs do. An option begins with one or two dashes. Its value
/// follows after `=` or is the next argument. A switch needs no value.
pub(super) fn from_arguments(
    arguments: impl IntoIterator<Item = String>,
) -> Result<Given, ConfigError> {
    let mut given = Given::default();
    let mut arguments = arguments.into_iter();
    while let Some(argument) = arguments.next() {
        if argument == "--" {
            // Arguments after `--` are not options, and etcd accepts no other arguments.
            return arguments
                .next()
                .map_or(Ok(given), |argument| Err(ConfigError::NotAFlag { argument }));
        }
        if matches!(argument.as_str(), "grpc-proxy" | "gateway") {
            return Err(ConfigError::Contradiction(format!(
                "Driftless has no `{argument}`: run `etcd {argument}` with etcd's own program, \
                 which works in front of Driftless"
            )));
        }
        let rest = argument.strip_prefix("--").or_else(|| argument.strip_prefix('-'));
        let Some(rest) = rest.filter(|rest| !rest.is_empty()) else {
            return Err(ConfigError::NotAFlag { argument });
        };
        let (name, value) = match rest.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (rest, None),
        };
        let name = if name == "h" { HELP.name } else { name };
        let flag = find(name).ok_or_else(|| ConfigError::UnknownFlag {
            name: name.to_owned(),
            nearest: similar(name),
        })?;
        let value = match value {
            Some(value) => value,
            None if flag.kind == Kind::Switch => "true".to_owned(),
            None => arguments.next().ok_or(ConfigError::NoValue { name: flag.name })?,
        };
        given.set(flag, value);
    }
    Ok(given)
}

/// Adds the options in `ETCD_*` environment variables, except those that were given as flags.
/// Unknown variables are no error, because they may be for other programs.
pub(super) fn add_environment(
    given: &mut Given,
    environment: impl IntoIterator<Item = (String, String)>,
) {
    for (variable, value) in environment {
        let Some(name) = variable.strip_prefix("ETCD_") else { continue };
        let name = name.to_ascii_lowercase().replace('_', "-");
        // Container images of etcd set ETCD_VERSION to a version number.
        let is_request = name == VERSION.name || name == HELP.name;
        if let Some(flag) = find(&name)
            && !is_request
            && !value.is_empty()
            && !given.0.contains_key(flag.name)
        {
            given.set(flag, value);
        }
    }
}
