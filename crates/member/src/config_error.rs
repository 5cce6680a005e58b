//! Errors in the configuration. The messages say how to correct them.

use std::fmt;

/// An error in the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConfigError {
    /// An argument that does not begin with a dash.
    NotAFlag {
        /// The argument.
        argument: String,
    },
    /// An option that does not exist.
    UnknownFlag {
        /// The given name.
        name: String,
        /// The option with the most similar name.
        nearest: Option<&'static str>,
    },
    /// An option at the end of the command line without its value.
    NoValue {
        /// The option.
        name: &'static str,
    },
    /// An invalid value.
    BadValue {
        /// The option.
        name: &'static str,
        /// The given value.
        value: String,
        /// A description of the valid values.
        expected: &'static str,
    },
    /// An invalid or unsupported URL.
    BadUrl {
        /// The option.
        name: &'static str,
        /// The given URL.
        url: String,
        /// The reason, and the correct format.
        why: &'static str,
    },
    /// An unsupported option that would be unsafe to ignore.
    NotSupported {
        /// The option.
        name: &'static str,
        /// The missing feature, or what to use instead.
        why: &'static str,
    },
    /// A file with certificates that cannot be used.
    BadTlsFile {
        /// The option.
        name: &'static str,
        /// The file.
        path: String,
        /// The cause.
        why: String,
    },
    /// Options that contradict each other.
    Contradiction(String),
    /// A configuration file that cannot be read or parsed.
    BadFile {
        /// The file.
        path: String,
        /// The cause.
        why: String,
    },
    /// An unknown key in a configuration file. Not returned any more, because unknown keys are
    /// ignored.
    UnknownKey {
        /// The file.
        path: String,
        /// The key.
        key: String,
        /// The option with the most similar name.
        nearest: Option<&'static str>,
    },
    /// An error in the options of a configuration file.
    InFile {
        /// The file.
        path: String,
        /// The error.
        error: Box<ConfigError>,
    },
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotAFlag { argument } => {
                write!(f, "`{argument}` is not an option: options begin with --")
            }
            Self::UnknownFlag { name, nearest: Some(nearest) } => {
                write!(f, "unknown option --{name}; did you mean --{nearest}?")
            }
            Self::UnknownFlag { name, nearest: None } => {
                write!(f, "unknown option --{name}; `driftless serve --help` lists the options")
            }
            Self::NoValue { name } => write!(f, "--{name} needs a value"),
            Self::BadValue { name, value, expected } => {
                write!(f, "invalid value `{value}` for --{name}: it must be {expected}")
            }
            Self::BadUrl { name, url, why } => write!(f, "--{name}: invalid URL `{url}`: {why}"),
            Self::NotSupported { name, why } => {
                write!(
                    f,
                    "--{name} cannot be used: {why}. To start without this feature, remove the \
                     option"
                )
            }
            Self::BadTlsFile { name, path, why } => {
                write!(f, "--{name}: {path} cannot be used: {why}")
            }
            Self::Contradiction(what) => f.write_str(what),
            Self::BadFile { path, why } => {
                write!(f, "the configuration file {path} cannot be used: {why}")
            }
            Self::UnknownKey { path, key, nearest } => {
                write!(f, "the configuration file {path}: unknown option `{key}`; ")?;
                match nearest {
                    Some(nearest) => write!(f, "did you mean `{nearest}`?"),
                    None => f.write_str(
                        "`driftless serve --help` lists the options; omit the leading dashes",
                    ),
                }
            }
            Self::InFile { path, error } => write!(f, "the configuration file {path}: {error}"),
        }
    }
}

impl std::error::Error for ConfigError {}

impl ConfigError {
    /// Adds the configuration file to the error, if the options are from one.
    #[doc(hidden)]
    #[must_use]
    pub fn in_file(self, path: Option<&str>) -> Self {
        match path {
            Some(path) => Self::InFile { path: path.to_owned(), error: Box::new(self) },
            None => self,
        }
    }
}
