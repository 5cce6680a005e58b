//! Errors in the configuration. The messages say how to correct them.

const SEE_HELP: &str = "`driftless serve --help` lists the options";

/// An error in the configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// An argument that does not begin with a dash.
    #[error("`{argument}` is not an option: options begin with --")]
    NotAFlag {
        /// The argument.
        argument: String,
    },
    /// An option that does not exist.
    #[error(
        "unknown option --{name}; {}",
        nearest.map_or(SEE_HELP.to_owned(), |name| format!("did you mean --{name}?"))
    )]
    UnknownFlag {
        /// The given name.
        name: String,
        /// The option with the most similar name.
        nearest: Option<&'static str>,
    },
    /// An option at the end of the command line without its value.
    #[error("--{name} needs a value")]
    NoValue {
        /// The option.
        name: &'static str,
    },
    /// An invalid value.
    #[error("invalid value `{value}` for --{name}: it must be {expected}")]
    BadValue {
        /// The option.
        name: &'static str,
        /// The given value.
        value: String,
        /// A description of the valid values.
        expected: &'static str,
    },
    /// An invalid or unsupported URL.
    #[error("--{name}: invalid URL `{url}`: {why}")]
    BadUrl {
        /// The option.
        name: &'static str,
        /// The given URL.
        url: String,
        /// The reason, and the correct format.
        why: &'static str,
    },
    /// An unsupported option that would be unsafe to ignore.
    #[error("--{name} cannot be used: {why}. To start without this feature, remove the option")]
    NotSupported {
        /// The option.
        name: &'static str,
        /// The missing feature, or what to use instead.
        why: &'static str,
    },
    /// A file with certificates that cannot be used.
    #[error("--{name}: {path} cannot be used: {why}")]
    BadTlsFile {
        /// The option.
        name: &'static str,
        /// The file.
        path: String,
        /// The cause.
        why: String,
    },
    /// Options that contradict each other.
    #[error("{0}")]
    Contradiction(String),
    /// A configuration file that cannot be read or parsed.
    #[error("the configuration file {path} cannot be used: {why}")]
    BadFile {
        /// The file.
        path: String,
        /// The cause.
        why: String,
    },
    /// An unknown key in a configuration file. Not returned any more, because unknown keys are
    /// ignored.
    #[error("the configuration file {path}: unknown option `{key}`; {}", nearest.map_or(
        format!("{SEE_HELP}; omit the leading dashes"),
        |name| format!("did you mean `{name}`?"),
    ))]
    UnknownKey {
        /// The file.
        path: String,
        /// The key.
        key: String,
        /// The option with the most similar name.
        nearest: Option<&'static str>,
    },
    /// An error in the options of a configuration file.
    #[error("the configuration file {path}: {error}")]
    InFile {
        /// The file.
        path: String,
        /// The error.
        error: Box<ConfigError>,
    },
}

impl ConfigError {
    /// Adds the configuration file to the error, if the options are from one.
    #[must_use]
    pub fn in_file(self, path: Option<&str>) -> Self {
        match path {
            Some(path) => Self::InFile { path: path.to_owned(), error: Box::new(self) },
            None => self,
        }
    }
}
