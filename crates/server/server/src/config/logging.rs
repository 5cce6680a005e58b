//! Where the log goes, and in which format.

use super::given::Given;
use super::{ConfigError, options};
use serde_json::Value;
use std::path::PathBuf;

/// The options of the log, except its level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogConfig {
    /// `None`: the logger chooses by the name of the program.
    pub(crate) format: Option<LogFormat>,
    pub(crate) outputs: Vec<LogOutput>,
    pub(crate) rotation: Option<Rotation>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogFormat {
    Json,
    Text,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LogOutput {
    Stderr,
    Stdout,
    Journal,
    File(PathBuf),
}

/// When a log file is rotated, and which old files are kept. A limit of 0 keeps all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rotation {
    pub(crate) size_bytes: usize,
    pub(crate) age_days: u32,
    pub(crate) backups: u32,
    pub(crate) compress: bool,
}

impl LogConfig {
    pub(super) fn from_given(given: &Given) -> Result<Self, ConfigError> {
        let of_logger = match given.get(&options::LOGGER)?.as_deref() {
            None | Some("zap") => None,
            Some("capnslog") => Some(LogFormat::Text),
            Some(other) => return Err(options::LOGGER.invalid(other, "zap or capnslog")),
        };
        let format = match given.get(&options::LOG_FORMAT)?.as_deref() {
            None => of_logger,
            Some("json") => Some(LogFormat::Json),
            Some("console") => Some(LogFormat::Text),
            Some(other) => return Err(options::LOG_FORMAT.invalid(other, "json or console")),
        };
        let names = match given.get(&options::LOG_OUTPUT)? {
            Some(names) if given.text(&options::LOG_OUTPUTS).is_none() => names,
            _ => given.get(&options::LOG_OUTPUTS)?,
        };
        let mut outputs = Vec::new();
        for name in names {
            let output = match name.as_str() {
                "default" | "stderr" => LogOutput::Stderr,
                "stdout" => LogOutput::Stdout,
                "systemd/journal" => LogOutput::Journal,
                path => LogOutput::File(path.strip_prefix("file://").unwrap_or(path).into()),
            };
            if !outputs.contains(&output) {
                outputs.push(output);
            }
        }
        if outputs.is_empty() {
            outputs.push(LogOutput::Stderr);
        }
        let rotation = given.get(&options::ENABLE_LOG_ROTATION)?.then(|| {
            let text = given.text(&options::LOG_ROTATION_CONFIG_JSON).unwrap_or("{}");
            let expected = r#"JSON such as {"maxsize": 100, "maxbackups": 5, "compress": true}"#;
            Rotation::parse(text)
                .ok_or_else(|| options::LOG_ROTATION_CONFIG_JSON.invalid(text, expected))
        });
        Ok(Self { format, outputs, rotation: rotation.transpose()? })
    }
}

impl Rotation {
    /// Like Go's decoder, ignores unknown keys, the case of keys, and `null`. A negative number is like 0.
    fn parse(text: &str) -> Option<Self> {
        let object: Option<serde_json::Map<String, Value>> = serde_json::from_str(text).ok()?;
        let field = |name| {
            object
                .iter()
                .flatten()
                .find(|(key, it)| key.eq_ignore_ascii_case(name) && !it.is_null())
        };
        let number = |name| {
            let number = field(name).map_or(Some(0), |(_, it)| it.as_i64())?;
            Some(number.clamp(0, u32::MAX.into()) as u32)
        };
        let megabytes = Some(number("maxsize")?).filter(|size| *size > 0).unwrap_or(100);
        Some(Self {
            size_bytes: (megabytes as usize).saturating_mul(1 << 20),
            age_days: number("maxage")?,
            backups: number("maxbackups")?,
            compress: field("compress").map_or(Some(false), |(_, it)| it.as_bool())?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Rotation;

    #[test]
    fn null_and_negative_numbers_mean_the_defaults() {
        for text in
            ["null", r#"{"maxsize": null, "MaxAge": -1, "maxbackups": -1, "compress": null}"#]
        {
            assert_eq!(Rotation::parse(text).unwrap(), Rotation::parse("{}").unwrap());
        }
        assert_eq!(Rotation::parse(r#"{"maxsize": "1"}"#), None);
    }
}
