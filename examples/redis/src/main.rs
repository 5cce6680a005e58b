//! The command `driftless-redis`.

mod member;
mod up;

use clap::Parser;
use std::io::Write;
use std::process::ExitCode;

/// A replicated Redis for locks and counters.
#[derive(Parser)]
#[command(version)]
enum Arguments {
    /// Starts three members on this machine, and restarts those that are killed.
    Up(up::Options),
    /// Runs one member.
    Serve(Box<member::Options>),
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let label = match &arguments {
        Arguments::Up(_) => "up".to_owned(),
        Arguments::Serve(options) => format!("member {}", options.id),
    };
    env_logger::Builder::from_env(env_logger::Env::new().default_filter_or("info"))
        .format(move |out, record| writeln!(out, "{label}: {}: {}", record.level(), record.args()))
        .init();
    let result = match arguments {
        Arguments::Up(options) => up::run(&options),
        Arguments::Serve(options) => member::run(*options),
    };
    result.map_or_else(
        |error| {
            log::error!("{error}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}
