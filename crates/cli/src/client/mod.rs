//! The client commands: `get`, `put`, `del`, `watch`, `lock`, `status`, `member` and others.

mod compact;
mod endpoints;
mod follow;
mod inspect;
mod job;
mod keys;
mod leases;
mod locks;
mod login;
mod members;
mod status;
mod tls;
mod users;
mod watch;

pub(crate) use endpoints::Endpoints;
pub(crate) use tls::TlsArguments;

use crate::failure::{Context, Failure};
use clap::{Args, Subcommand};
use driftless_client::Cluster;
use std::time::Duration;

/// The client commands.
#[derive(Subcommand)]
pub(crate) enum ClientCommand {
    Get(keys::GetArguments),
    Put(keys::PutArguments),
    Del(keys::DelArguments),
    Compact(compact::CompactArguments),
    Watch(watch::WatchArguments),
    Follow(follow::FollowArguments),
    #[command(subcommand)]
    Lease(leases::LeaseCommand),
    Lock(locks::LockArguments),
    Elect(locks::ElectArguments),
    Status(status::StatusArguments),
    Members(inspect::MembersArguments),
    #[command(subcommand)]
    Member(members::MemberCommand),
    MoveLeader(members::MoveLeaderArguments),
    #[command(subcommand)]
    Auth(users::AuthCommand),
    #[command(subcommand)]
    User(users::UserCommand),
    #[command(subcommand)]
    Role(users::RoleCommand),
}

/// Options for connecting to the cluster and for the output.
#[derive(Args)]
pub(crate) struct Connection {
    #[command(flatten)]
    endpoints: Endpoints,

    #[command(flatten)]
    tls: TlsArguments,

    #[command(flatten)]
    login: login::LoginArguments,

    /// Seconds to wait for the answer of a member
    #[arg(
        long,
        default_value = "5",
        value_name = "SECONDS",
        value_parser = seconds,
        help_heading = "Connection"
    )]
    timeout: Duration,

    /// Print JSON, one object per line
    #[arg(long, help_heading = "Output")]
    pub(crate) json: bool,
}

impl Connection {
    pub(crate) fn cluster(&self) -> Result<Cluster, Failure> {
        let connector = self.login.apply(self.tls.connector()?)?;
        Ok(Cluster::new(self.endpoints.find()?, connector, self.timeout))
    }
}

/// A year. Larger values could overflow the clock.
const SECONDS_MAX: u64 = 31_536_000;

/// Parses a positive number of seconds, which may have a fraction.
pub(crate) fn seconds(text: &str) -> Result<Duration, String> {
    let number: f64 = text.parse().map_err(|_| "not a number of seconds".to_owned())?;
    match Duration::try_from_secs_f64(number) {
        Ok(duration) if !duration.is_zero() && duration.as_secs() <= SECONDS_MAX => Ok(duration),
        _ => Err(format!("must be more than 0 seconds and at most {SECONDS_MAX}")),
    }
}

pub(crate) fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().context("cannot start")
}

/// Runs a client command.
pub(crate) fn run(command: ClientCommand) -> Result<(), Failure> {
    runtime()?.block_on(async {
        match command {
            ClientCommand::Get(arguments) => keys::get(&arguments).await,
            ClientCommand::Put(arguments) => keys::put(arguments).await,
            ClientCommand::Del(arguments) => keys::del(&arguments).await,
            ClientCommand::Compact(arguments) => compact::compact(&arguments).await,
            ClientCommand::Watch(arguments) => watch::watch(&arguments).await,
            ClientCommand::Follow(arguments) => follow::follow(&arguments).await,
            ClientCommand::Lease(command) => leases::run(command).await,
            ClientCommand::Lock(arguments) => Box::pin(locks::lock(&arguments)).await,
            ClientCommand::Elect(arguments) => Box::pin(locks::elect(&arguments)).await,
            ClientCommand::Status(arguments) => status::run(&arguments).await,
            ClientCommand::Members(arguments) => inspect::members(&arguments).await,
            ClientCommand::Member(command) => members::run(command).await,
            ClientCommand::MoveLeader(arguments) => members::move_leader(&arguments).await,
            ClientCommand::Auth(command) => users::run_auth(command).await,
            ClientCommand::User(command) => users::run_user(command).await,
            ClientCommand::Role(command) => users::run_role(command).await,
        }
    })
}
