//! Reads `--config-file`, in etcd's YAML format: a map from options to values, with nested maps for
//! some groups.
//!
//! The type of a value depends on its option, not on YAML's rules for scalars. So a name can be
//! `on` or `1.0`, and a switch `yes`.

use super::ConfigError;
use super::flag::{Flag, Kind, Support};
use super::given::Given;
use super::options::{self, find, similar};
use super::values::parse_integer;
use super::yaml::{self, Entry, InvalidMerge, text_of, untagged};
use saphyr::{Mapping, Yaml};

/// The nested maps, and the prefix that their options have on the command line.
const GROUPS: [(&str, &str); 4] = [
    ("client-transport-security", ""),
    ("peer-transport-security", "peer-"),
    ("discovery-config", "discovery-"),
    ("socket-options", "socket-"),
];

/// etcd also applies these fields of its Go structs, which are its only way to name a CRL in a file.
const GO_FIELDS: [(&str, &str, &str); 6] = [
    ("clienttlsinfo", "crlfile", options::CLIENT_CRL_FILE.flag.name),
    ("clienttlsinfo", "allowedcn", options::ALLOWED_CN.flag.name),
    ("clienttlsinfo", "allowedhostname", options::CLIENT_CERT_ALLOWED_HOSTNAME.flag.name),
    ("peertlsinfo", "crlfile", options::PEER_CRL_FILE.flag.name),
    ("peertlsinfo", "allowedcn", options::PEER_CERT_ALLOWED_CN.flag.name),
    ("peertlsinfo", "allowedhostname", options::PEER_CERT_ALLOWED_HOSTNAME.flag.name),
];

/// Parses `text`, the content of the file at `path`. Returns the options and the warnings.
pub(super) fn parse(path: &str, text: &str) -> Result<(Given, Vec<String>), ConfigError> {
    // Some editors on Windows write a byte order mark.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let mut file = File::read(path, text, MergeKeys::Expand)?;
    let mut warnings = file.warnings;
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
    for (flag, value) in file.go_fields.iter() {
        if file.given.text(flag).is_none() {
            file.given.set(flag, value);
        }
    }
    Ok((file.given, warnings))
}

/// How a pass over the file treats YAML's merge keys.
#[derive(Clone, Copy, Default)]
enum MergeKeys {
    #[default]
    Expand,
    Skip,
}

/// A configuration file while it is parsed.
#[derive(Default)]
struct File<'a> {
    path: &'a str,
    merge_keys: MergeKeys,
    given: Given,
    /// The options in [`GO_FIELDS`]. Other keys take precedence.
    go_fields: Given,
    warnings: Vec<String>,
    /// Unknown keys, formatted for the warning.
    unknown: Vec<String>,
}

impl<'a> File<'a> {
    fn read(path: &'a str, text: &str, merge_keys: MergeKeys) -> Result<Self, ConfigError> {
        let mut file = Self { path, merge_keys, ..Self::default() };
        let text = yaml::with_required_spaces(text).map_err(|it| file.broken(it.to_string()))?;
        let document = yaml::load(&text).map_err(|error| file.broken(error.to_string()))?;
        match document.as_ref().map(untagged) {
            Some(Yaml::Mapping(options)) => {
                for (key, value) in file.entries(options)? {
                    file.add_entry(key, untagged(value))?;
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
        if let Yaml::Mapping(fields) = value
            && GO_FIELDS.iter().any(|it| it.0 == key)
        {
            for (field, value) in self.entries(fields)? {
                let field = text_of(field).unwrap_or_default().to_ascii_lowercase();
                let known = GO_FIELDS.iter().find(|it| it.0 == key && it.1 == field);
                match known.and_then(|it| find(it.2)).zip(text_of(value)) {
                    Some((flag, text)) => self.go_fields.set(flag, text),
                    None => self.unknown.push(format!("`{key}.{field}`")),
                }
            }
            return Ok(());
        }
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
                    self.add(&key, name, untagged(value))?;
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
        if matches!(flag.support, Support::Used) {
            self.compare_with_etcd(key, flag, value)?;
        }
        self.given.set(flag, text);
        Ok(())
    }

    /// Reports a value that etcd reads differently. A value that has worked in release 0.1.5 keeps its effect.
    fn compare_with_etcd(
        &mut self,
        key: &str,
        flag: &Flag,
        value: &Yaml<'_>,
    ) -> Result<(), ConfigError> {
        let items = value.as_sequence().map_or(&[][..], Vec::as_slice);
        if let Some(tag) = items.iter().chain([value]).find_map(yaml::unsupported_tag) {
            return Err(
                self.broken(format!("{key} has the tag `!!{tag}`: use quoted text instead"))
            );
        }
        let digits = text_of(value).unwrap_or_default().replace(['_', '+'], "");
        let is_octal =
            digits.starts_with('0') && u64::from_str_radix(&digits, 8).is_ok_and(|it| it > 7);
        let difference = if is_octal && matches!(flag.kind, Kind::Integer | Kind::Duration) {
            "is decimal for Driftless, but octal for etcd: remove the leading zero"
        } else if items.iter().filter_map(text_of).any(|item| item.contains(',')) {
            "has an element with a comma. Driftless splits the element there, but etcd does not"
        } else if self.given.text(flag).is_some() {
            "repeats an option. Driftless uses the last value, but etcd may not: remove one key"
        } else {
            return Ok(());
        };
        self.warnings.push(format!("the configuration file {}: `{key}` {difference}", self.path));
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
