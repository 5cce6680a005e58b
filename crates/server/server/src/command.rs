//! `driftless serve`: parses the command line, runs the member, and returns the exit code.

use crate::config::{self, CommandLine};
use crate::error::ServeError;
use crate::logger;
use crate::serve::preflight::{Findings, preflight};
use crate::serve::run;
use crate::service::ETCD_VERSION;
use driftless_server_data::data_dir::Owner;
use std::io::{BufRead, Write};
use std::process::ExitCode;
use tokio::sync::oneshot;

/// The exit code if the log is damaged beyond what other members can repair. If there are
/// other members, this one can return with an empty data directory. Otherwise the directory
/// may be the only copy.
pub const DATA_LOST: u8 = 5;

/// The exit code if the options or the data directory must be changed before the member can
/// start. A supervisor should not restart it.
pub(crate) const WRONG_CONFIGURATION: u8 = 2;

/// Runs `serve` with these arguments (those after `serve`) and the environment of this
/// process. Messages go to standard error, or to `--log-outputs`.
pub fn serve_command(arguments: impl IntoIterator<Item = String>) -> ExitCode {
    let config = match CommandLine::read(arguments, environment()) {
        Ok(CommandLine::Serve(config)) => config,
        Ok(CommandLine::Version) => {
            let own = concat!("driftless ", env!("CARGO_PKG_VERSION"), "\n");
            let mut lines = [own.to_owned(), format!("etcd Version: {ETCD_VERSION}\n")];
            // Installers read the first line.
            if logger::program_name() == "etcd" {
                lines.reverse();
            }
            return print(&lines.concat());
        }
        Ok(CommandLine::Help) => return print(&config::help()),
        Err(error) => {
            logger::refuse_start(&with_variable_warnings(&error));
            return ExitCode::from(WRONG_CONFIGURATION);
        }
    };
    if let Err(error) = logger::start(config.log_level, &config.log) {
        logger::refuse_start(&format_args!("--log-outputs: cannot open {error}"));
        return ExitCode::from(WRONG_CONFIGURATION);
    }
    let parent = config.until_stdin_closes.then(|| {
        let (stop, stopped) = oneshot::channel();
        let token = config.auth.parent_token.clone();
        // Not tokio's stdin, whose blocking read would keep the runtime from stopping.
        std::thread::spawn(move || {
            let mut input = std::io::stdin().lock();
            // The parent process may send a token. Nothing else has a meaning.
            let mut line = String::new();
            if input.read_line(&mut line).is_ok() {
                token.set(line.trim_end());
            }
            let _ = std::io::copy(&mut input, &mut std::io::sink());
            let _ = stop.send(());
        });
        stopped
    });
    let stopped = async {
        match parent {
            // An error means that the thread has ended.
            Some(parent) => drop(parent.await),
            None => std::future::pending().await,
        }
    };
    // Operators start a member by hand as root, for example with `--force-new-cluster`.
    let owner = Owner::of_member(&config.data_dir, config.wal_dir.as_deref());
    let result = run(*config, stopped);
    if let Some(Err(error)) = owner.as_ref().map(Owner::restore) {
        log::warn!("{error}");
    }
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(ServeError::Config(error)) => {
            logger::refuse_start(&error);
            ExitCode::from(WRONG_CONFIGURATION)
        }
        Err(error) => {
            log::error!("{error}");
            if error.is_data_lost() {
                ExitCode::from(DATA_LOST)
            } else if error.is_wrong_configuration() {
                ExitCode::from(WRONG_CONFIGURATION)
            } else {
                ExitCode::FAILURE
            }
        }
    }
}

/// Runs `driftless preflight` with these options of etcd and the environment of this process.
pub fn preflight_command(arguments: impl IntoIterator<Item = String>) -> ExitCode {
    let findings = match CommandLine::read(arguments, environment()) {
        Ok(CommandLine::Serve(config)) => preflight(&config),
        Ok(CommandLine::Version | CommandLine::Help) => return print(&config::help()),
        Err(error) => {
            let mut findings = Findings::default();
            findings.obstacles.push(with_variable_warnings(&error));
            findings
        }
    };
    let printed = print(&findings.report());
    if findings.obstacles.is_empty() { printed } else { ExitCode::FAILURE }
}

/// A misspelled variable may be the cause of the error.
fn with_variable_warnings(error: &config::ConfigError) -> String {
    let environment: Vec<_> = environment().collect();
    let warnings = config::variable_warnings(&environment, &["ETCD_", "DRIFTLESS_"]);
    [vec![error.to_string()], warnings].concat().join("\nnote: ")
}

fn environment() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(key, value)| Some((key.into_string().ok()?, value.into_string().ok()?)))
}

/// Prints to standard output. The reader, such as `head`, may have closed it.
fn print(text: &str) -> ExitCode {
    let _ = std::io::stdout().write_all(text.as_bytes());
    ExitCode::SUCCESS
}
