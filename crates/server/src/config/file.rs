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
use saphyr::{ScalarStyle, Yaml, YamlLoader};
use saphyr_parser::Parser;

/// The nested maps, and the prefix that their options have on the command line.
const GROUPS: [(&str, &str); 4] = [
    ("client-transport-security", ""),
    ("peer-transport-security", "peer-"),
    ("discovery-config", "discovery-"),
    ("socket-options", "socket-"),
];

/// Parses `text`, the content of the file at `path`. Returns the options, and a warning if it has
/// unknown keys.
pub(super) fn parse(path: &str, text: &str) -> Result<(Given, Option<String>), ConfigError> {
    // Some editors on Windows write a byte order mark.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let mut file = File { path, given: Given::default(), unknown: Vec::new() };
    let mut loader = YamlLoader::<Yaml<'_>>::default();
    loader.early_parse(false);
    loader.allow_duplicate_keys(true);
    let parsed = Parser::new_from_str(text).load(&mut loader, false);
    if let Err(error) = parsed.and_then(|()| loader.error().cloned().map_or(Ok(()), Err)) {
        return Err(file.broken(error.to_string()));
    }
    match loader.into_documents().first() {
        Some(Yaml::Mapping(options)) => {
            for (key, value) in options {
                file.add_entry(key, value)?;
            }
        }
        Some(other) if text_of(other).is_none_or(|text| !text.is_empty()) => {
            return Err(file.broken("the content must be a map from options to values".to_owned()));
        }
        None | Some(_) => {}
    }
    let ignored = (!file.unknown.is_empty()).then(|| {
        format!(
            "the configuration file {path}: unknown keys are ignored: {}",
            file.unknown.join(", ")
        )
    });
    Ok((file.given, ignored))
}

/// A configuration file while it is parsed.
struct File<'a> {
    path: &'a str,
    given: Given,
    /// Unknown keys, formatted for the warning.
    unknown: Vec<String>,
}

impl File<'_> {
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
                for (key, value) in options {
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
    // Go encodes durations in files as integers, in nanoseconds.
    if flag.kind == Kind::Duration && parse_integer(text).is_some() {
        return format!("{}ns", text.replace('_', ""));
    }
    text.to_owned()
}

/// The text of a scalar, which is empty for null. `None` for lists and maps.
fn text_of<'y>(value: &'y Yaml<'_>) -> Option<&'y str> {
    match value {
        Yaml::Representation(text, ScalarStyle::Plain, _)
            if matches!(&**text, "~" | "null" | "Null" | "NULL") =>
        {
            Some("")
        }
        Yaml::Representation(text, ..) => Some(text),
        Yaml::Tagged(_, value) => text_of(value),
        _ => None,
    }
}
