//! The types of options, and how their values are parsed.

use super::flag::{Flag, Kind, ValueType};
use super::{AllowList, ConfigError, Endpoint, Url};
use driftless_server_data::elements;
use log::LevelFilter;
use std::path::PathBuf;
use std::time::Duration;

/// Implements [`ValueType`]: the type in a declaration, the type of its value, its [`Kind`], the name
/// of the value in the help, and the parser.
macro_rules! value_types {
    ($(
        $type:ty => $value:ty, $kind:ident, $name:literal,
        |$flag:pat_param, $text:ident| $parse:expr;
    )*) => {$(
        impl ValueType for $type {
            type Value = $value;
            const KIND: Kind = Kind::$kind;
            const VALUE_NAME: &str = $name;

            fn parse($flag: &Flag, $text: &str) -> Result<$value, ConfigError> {
                $parse
            }
        }
    )*};
}

value_types! {
    bool => bool, Switch, "", |flag, text| switch(flag, text);
    u32 => u32, Integer, "", |flag, text| integer(flag, text, flag.expected);
    u64 => u64, Integer, "", |flag, text| integer(flag, text, flag.expected);
    i64 => i64, Integer, "", |flag, text| integer(flag, text, flag.expected);
    usize => usize, Integer, "", |flag, text| integer(flag, text, flag.expected);
    Millis => Duration, Integer, "MS", |flag, text| milliseconds(flag, text);
    Duration => Self, Duration, "TIME", |flag, text|
        parse_duration(text).ok_or_else(|| flag.invalid(text, DURATION));
    String => String, Text, "", |_, text| Ok(text.to_owned());
    PathBuf => PathBuf, Text, "FILE", |_, text| Ok(text.into());
    Vec<String> => Self, Text, "", |_, text| Ok(elements(text).map(str::to_owned).collect());
    Vec<Url> => Self, Text, "URL,...", |flag, text| Url::parse_list(flag.name, text);
    Vec<Endpoint> => Self, Text, "URL,...", |flag, text| Endpoint::parse_list(flag.name, text);
    AllowList => Self, Text, "", |_, text| Ok(Self::parse(text));
    Origins => AllowList, Text, "", |flag, text| origins(flag, text);
    TlsVersion => Self, Text, "VERSION", |flag, text| tls_version(flag, text);
    LevelFilter => Self, Text, "", |flag, text| log_level(flag, text);
}

const DURATION: &str = "a duration such as 500ms, 10s, 5m or 1h30m";

/// A duration that is written as a number of milliseconds, or with a unit.
pub(super) enum Millis {}

fn milliseconds(flag: &Flag, text: &str) -> Result<Duration, ConfigError> {
    // Rounding removes the error of floating point.
    let with_unit = parse_duration(text).filter(|_| !text.starts_with('-'));
    let with_unit = with_unit.map(|duration| (duration.as_secs_f64() * 1e3).round() as u64);
    let number = integer(flag, text, "a number of milliseconds, or a duration such as 1s");
    number.or_else(|error| with_unit.ok_or(error)).map(Duration::from_millis)
}

/// An [`AllowList`] whose elements have a scheme.
pub(super) enum Origins {}

/// A version of TLS.
#[derive(Clone, Copy)]
pub(super) enum TlsVersion {
    Tls12,
    Tls13,
}

/// As in etcd, 0 selects the default.
pub(super) struct ZeroIsDefault<T>(std::marker::PhantomData<T>);

impl<T: ValueType<Value: Default + PartialEq>> ValueType for ZeroIsDefault<T> {
    type Value = T::Value;
    const KIND: Kind = T::KIND;
    const VALUE_NAME: &str = T::VALUE_NAME;

    fn parse(flag: &Flag, text: &str) -> Result<T::Value, ConfigError> {
        let value = T::parse(flag, text)?;
        if value == T::Value::default() { T::parse(flag, flag.default) } else { Ok(value) }
    }
}

impl<T: ValueType> ValueType for Option<T> {
    type Value = Option<T::Value>;
    const KIND: Kind = T::KIND;
    const VALUE_NAME: &str = T::VALUE_NAME;

    fn parse(flag: &Flag, text: &str) -> Result<Self::Value, ConfigError> {
        (!text.is_empty()).then(|| T::parse(flag, text)).transpose()
    }
}

/// Accepts the values of Go's command line and those of YAML 1.1.
pub(super) fn switch(flag: &Flag, text: &str) -> Result<bool, ConfigError> {
    match text.to_ascii_lowercase().as_str() {
        "" | "false" | "0" | "f" | "no" | "n" | "off" => Ok(false),
        "true" | "1" | "t" | "yes" | "y" | "on" => Ok(true),
        _ => Err(flag.invalid(text, "true or false")),
    }
}

fn integer<T: TryFrom<i128>>(
    flag: &Flag,
    text: &str,
    expected: &'static str,
) -> Result<T, ConfigError> {
    let number = parse_integer(text).filter(|number| flag.bounds.contains(number));
    number.and_then(|number| number.try_into().ok()).ok_or_else(|| flag.invalid(text, expected))
}

fn origins(flag: &Flag, text: &str) -> Result<AllowList, ConfigError> {
    let origins = AllowList::parse(text);
    if let AllowList::Only(origins) = &origins
        && let Some(origin) = origins.iter().find(|origin| !origin.contains("://"))
    {
        let expected = "*, or origins with their scheme, such as https://ui.example.com";
        return Err(flag.invalid(origin, expected));
    }
    Ok(origins)
}

fn tls_version(flag: &Flag, text: &str) -> Result<TlsVersion, ConfigError> {
    match text.to_ascii_uppercase().as_str() {
        "TLS1.2" => Ok(TlsVersion::Tls12),
        "TLS1.3" => Ok(TlsVersion::Tls13),
        _ => Err(flag.invalid(text, "TLS1.2 or TLS1.3")),
    }
}

fn log_level(flag: &Flag, text: &str) -> Result<LevelFilter, ConfigError> {
    match text.to_ascii_lowercase().as_str() {
        "debug" => Ok(LevelFilter::Debug),
        "info" => Ok(LevelFilter::Info),
        "warn" | "warning" => Ok(LevelFilter::Warn),
        "error" | "dpanic" | "panic" | "fatal" => Ok(LevelFilter::Error),
        _ => Err(flag.invalid(text, "debug, info, warn, error, panic or fatal")),
    }
}

/// Parses an integer in the formats of Go and YAML, including `0x10`, `0o17`, `0b11` and `1_000`.
pub(super) fn parse_integer(text: &str) -> Option<i128> {
    let (is_negative, digits) = match text.strip_prefix('-') {
        Some(digits) => (true, digits),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    let digits = digits.replace('_', "").to_ascii_lowercase();
    let (radix, digits) = match digits.get(..2) {
        Some("0x") => (16, &digits[2..]),
        Some("0o") => (8, &digits[2..]),
        Some("0b") => (2, &digits[2..]),
        _ => (10, digits.as_str()),
    };
    if digits.starts_with(['+', '-']) {
        return None;
    }
    let number = i128::from_str_radix(digits, radix).ok()?;
    Some(if is_negative { -number } else { number })
}

/// Parses a duration in Go's format (`1m30s`, `500ms`). A negative one counts as zero.
pub(super) fn parse_duration(text: &str) -> Option<Duration> {
    let (is_negative, text) = match text.strip_prefix('-') {
        Some(text) => (true, text),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    if text.is_empty() {
        return None;
    }
    if text == "0" {
        return Some(Duration::ZERO);
    }
    let mut rest = text;
    let mut sum = 0.0;
    while !rest.is_empty() {
        let digits = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let (count, after) = rest.split_at(digits);
        let unit_end = after.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(after.len());
        let (unit, after) = after.split_at(unit_end);
        let seconds = match unit {
            "ns" => 1e-9,
            "us" | "\u{b5}s" | "\u{3bc}s" => 1e-6,
            "ms" => 1e-3,
            "s" => 1.0,
            "m" => 60.0,
            "h" => 3600.0,
            _ => return None,
        };
        sum += count.parse::<f64>().ok()? * seconds;
        rest = after;
    }
    if is_negative { Some(Duration::ZERO) } else { Duration::try_from_secs_f64(sum).ok() }
}
