//! Reads `--config-file`, in etcd's YAML format: a map from options to values, with nested maps for
//! some groups.
//!
//! The type of a value depends on its option, not on YAML's rules for scalars. So a name can be
//! `on` or `1.0`, and a switch `yes`.

use super::ConfigError;
use super::flag::{Flag, Kind};
use super::given::Given;
use super::options::{self, find, similar};
use super::values::parse_integer;
use super::yaml::{self, Entry, InvalidMerge, text_of};
use saphyr::{Mapping, Yaml};

/// The nested maps, and the prefix that their options have on the command line.
const GROUPS: [(&str, &str); 4] = [
    ("client-transport-security", ""),
    ("peer-transport-security", "peer-"),
    ("discovery-config", "discovery-"),
    ("socket-options", "socket-"),
];

/// Parses `text`, the content of the file at `path`. Returns the options and the warnings.
pub(super) fn parse(path: &str, text: &str) -> Result<(Given, Vec<String>), ConfigError> {
    // Some editors on Windows write a byte order mark.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let mut file = File::read(path, text, MergeKeys::Expand)?;
    let mut warnings = Vec::new();
    if !file.unknown.is_empty() {
        let keys = file.unknown.join(", ");
        warnings.push(format!("the configuration file {path}: unknown keys are ignored: {keys}"));
    }
    // In etcd, a merge key overrides the keys before it. Releases up to 0.1.5 applied those keys, and
    // an upgrade must not change an option such as `data-dir`.
    for (flag, explicit) in File::read(path, text, MergeKeys::Skip)?.given.iter() {
        if file.given.text(flag).is_some_and(|merged| merged != explicit) {
            warnings.push(format!(
                "the configuration file {path}: `{}` is set before a merge key (`<<`) that has \
                 another value for it. Driftless uses the explicit value, but etcd uses the merged \
                 value: remove the option, or move it below the merge key",
                flag.name
            ));
        }
        file.given.set(flag, explicit);
    }
    Ok((file.given, warnings))
}

/// How a pass over the file treats YAML's merge keys.
#[derive(Clone, Copy)]
enum MergeKeys {
    Expand,
    Skip,
}

/// A configuration file while it is parsed.
struct File<'a> {
    path: &'a str,
    merge_keys: MergeKeys,
    given: Given,
    /// Unknown keys, formatted for the warning.
    unknown: Vec<String>,
}

impl<'a> File<'a> {
    fn read(path: &'a str, text: &str, merge_keys: MergeKeys) -> Result<Self, ConfigError> {
        let mut file = Self { path, merge_keys, given: Given::default(), unknown: Vec::new() };
        let document = yaml::load(text).map_err(|error| file.broken(error.to_string()))?;
        match &document {
            Some(Yaml::Mapping(options)) => {
                for (key, value) in file.entries(options)? {
                    file.add_entry(key, value)?;
                }
            }
            Some(other) if text_of(other).is_none_or(|text| !text.is_empty()) => {
                let why = "the content must be a map from options to values";
                return Err(file.broken(why.to_owned()));
            }
            None | Some(_) => {}
        }
        Ok(file)
    }

    fn entries<'y>(&self, map: &'y Mapping<'y>) -> Result<Vec<Entry<'y>>, ConfigError> {
        match self.merge_keys {
            MergeKeys::Skip => Ok(yaml::explicit_entries(map)),
            MergeKeys::Expand => yaml::merged_entries(map).map_err(|InvalidMerge| {
                let why = "the value of the merge key `<<` must be a map or a list of maps";
                self.broken(why.to_owned())
            }),
        }
    }

    fn broken(&self, why: String) -> ConfigError {
        ConfigError::BadFile { path: self.path.to_owned(), why }
    }

    fn add_entry(&mut self, key: &Yaml<'_>, value: &Yaml<'_>) -> Result<(), ConfigError> {
        // Like Go's decoder, ignore the case of keys.
        let key = text_of(key).unwrap_or_default().to_ascii_lowercase();
        let Some((group, prefix)) = GROUPS.into_iter().find(|(group, _)| *group == key) else {
            return self.add(&key, &key, value);
        };
        match value {
            Yaml::Mapping(options) => {
                for (key, value) in self.entries(options)? {
                    let key = text_of(key).unwrap_or_default().to_ascii_lowercase();
                    let prefixed = format!("{prefix}{key}");
                    // These options have different names in nested maps.
                    let name = match (prefix, key.as_str()) {
                        ("peer-", "allowed-cn") => options::PEER_CERT_ALLOWED_CN.name,
                        ("peer-", "allowed-hostname") => options::PEER_CERT_ALLOWED_HOSTNAME.name,
                        ("", "allowed-hostname") => options::CLIENT_CERT_ALLOWED_HOSTNAME.name,
                        ("", "crl-file") => options::CLIENT_CRL_FILE.name,
                        _ => &prefixed,
                    };
                    self.add(&key, name, value)?;
                }
                Ok(())
            }
            value if text_of(value).is_some_and(str::is_empty) => Ok(()),
            _ => Err(self.broken(format!("{group} must be a map"))),
        }
    }

    /// Adds the option `name`, which has the key `key` in the file.
    fn add(&mut self, key: &str, name: &str, value: &Yaml<'_>) -> Result<(), ConfigError> {
        let Some(flag) = find(name) else {
            self.unknown.push(match similar(name) {
                Some(similar) => format!("`{key}` (did you mean `{similar}`?)"),
                None => format!("`{key}`"),
            });
            return Ok(());
        };
        let text = match value {
            Yaml::Sequence(items) => {
                let items: Option<Vec<&str>> = items.iter().map(text_of).collect();
                items.map(|items| items.join(","))
            }
            value => text_of(value).map(|text| as_given(flag, text)),
        };
        let text = text.ok_or_else(|| self.broken(format!("{key} must be one value or a list")))?;
        self.given.set(flag, text);
        Ok(())
    }
}

/// Converts a value to the format of the command line.
fn as_given(flag: &Flag, text: &str) -> String {
    match (flag.kind, whole_number(text)) {
        // Go encodes durations in files as integers, in nanoseconds.
        (Kind::Duration, Some(number)) => format!("{number}ns"),
        (Kind::Integer, Some(number)) => number.to_string(),
        _ => text.to_owned(),
    }
}

/// etcd converts the file to JSON, which turns floats such as `8e9` and `100.0` into integers.
fn whole_number(text: &str) -> Option<i128> {
    parse_integer(text).or_else(|| {
        let float: f64 = text.replace('_', "").parse().ok()?;
        float.to_string().parse().ok()
    })
}
