//! Reads the command line, the environment variables and the configuration file.

use super::given::{add_environment, from_arguments};
use super::{ConfigError, MemberConfig, file, image, options, variable_warnings};
use std::path::Path;

/// The action that a command line requests.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CommandLine {
    /// Run a member.
    Serve(Box<MemberConfig>),
    /// Print the version.
    Version,
    /// Print the options.
    Help,
}

impl CommandLine {
    /// Reads a command line (without the program name) and environment variables. If they name a
    /// configuration file, it is read too.
    pub fn read(
        arguments: impl IntoIterator<Item = String>,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, ConfigError> {
        let mut given = from_arguments(arguments)?;
        if given.get(&options::HELP)? {
            return Ok(Self::Help);
        }
        if given.get(&options::VERSION)? {
            return Ok(Self::Version);
        }
        // This option is set by the program that starts the member, so it also has an effect
        // together with a configuration file.
        let until_stdin_closes = given.remove(&options::UNTIL_STDIN_CLOSES);
        let flags = given.iter().count();
        let environment: Vec<_> = environment.into_iter().collect();
        let is_in_image = environment.iter().any(|(name, _)| name == image::VARIABLE);
        let mut warnings = variable_warnings(&environment, &["ETCD_", "DRIFTLESS_"]);
        add_environment(&mut given, environment);
        let path = given.get(&options::CONFIG_FILE)?;
        if let Some(path) = &path {
            if flags > 0 && given.iter().count() > 1 {
                warnings.push(format!(
                    "ignoring all other options, because --config-file {path} is set"
                ));
            }
            let text = std::fs::read_to_string(path).map_err(|error| ConfigError::BadFile {
                path: path.clone(),
                why: error.to_string(),
            })?;
            let (in_file, file_warnings) = file::parse(path, &text)?;
            given = in_file;
            warnings.extend(file_warnings);
        }
        if let Some(value) = until_stdin_closes {
            given.set(&options::UNTIL_STDIN_CLOSES, value);
        }
        // A container with its own working directory means that one.
        if is_in_image && std::env::current_dir().is_ok_and(|it| it == Path::new("/")) {
            image::find_data_dir(&mut given, Path::new("/"), &image::volumes())?;
        }
        match MemberConfig::from_given(&given, path.as_deref(), warnings) {
            Ok(config) => Ok(Self::Serve(Box::new(config))),
            Err(error) => Err(error.in_file(path.as_deref())),
        }
    }
}
