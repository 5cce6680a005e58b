//! The client commands: `get`, `put`, `del`, `watch`, `lock`, `status`, `member` and others.

mod compact;
mod endpoints;
mod follow;
pub(crate) mod guard;
mod health;
mod history;
mod inspect;
mod job;
mod key_output;
mod key_requests;
mod keys;
mod leases;
mod locks;
mod login;
mod members;
mod pages;
mod range_parts;
mod revert;
mod status;
mod tls;
mod txn;
mod txn_input;
mod usage;
mod users;
mod watch;

pub(crate) use tls::variable;

use crate::duration;
use crate::failure::{Context, Failure};
use clap::{Args, Subcommand};
use driftless_etcd_client::{Cluster, Endpoint};
use std::time::Duration;

/// The client commands.
#[derive(Subcommand)]
pub(crate) enum ClientCommand {
    Get(keys::GetArguments),
    Put(keys::PutArguments),
    Del(keys::DelArguments),
    Txn(txn::TxnArguments),
    #[command(alias = "compaction")]
    Compact(compact::CompactArguments),
    Watch(watch::WatchArguments),
    History(history::HistoryArguments),
    Revert(revert::RevertArguments),
    Usage(usage::UsageArguments),
    Follow(follow::FollowArguments),
    #[command(subcommand)]
    Lease(leases::LeaseCommand),
    Lock(locks::LockArguments),
    Elect(locks::ElectArguments),
    Status(status::StatusArguments),
    #[command(subcommand)]
    Endpoint(health::EndpointCommand),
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
    endpoints: endpoints::Endpoints,

    #[command(flatten)]
    tls: tls::TlsArguments,

    #[command(flatten)]
    login: login::LoginArguments,

    /// How long to wait for the answer of a member, such as 500ms or 1m [default: 5s]
    #[arg(long, visible_alias = "command-timeout", value_name = "TIME")]
    #[arg(value_parser = duration::seconds, help_heading = "Connection")]
    timeout: Option<Duration>,

    /// How long to wait for a connection to a member [default: --timeout]
    #[arg(long, value_name = "TIME", value_parser = duration::seconds, help_heading = "Connection")]
    dial_timeout: Option<Duration>,

    /// Print JSON, one object per line
    #[arg(long, help_heading = "Output")]
    pub(crate) json: bool,
}

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);

impl Connection {
    pub(crate) fn cluster(&self) -> Result<Cluster, Failure> {
        self.cluster_at(self.endpoints.find()?, &self.tls)
    }

    /// Whether an option or a variable lists the members.
    pub(crate) fn names_endpoints(&self) -> Result<bool, Failure> {
        Ok(self.endpoints.named()?.is_some())
    }

    fn cluster_at(
        &self,
        endpoints: Vec<Endpoint>,
        tls: &tls::TlsArguments,
    ) -> Result<Cluster, Failure> {
        let given = |option: Option<Duration>, name| match (option, tls::variable(name)) {
            (None, Some(value)) => {
                duration::seconds(value.trim()).map(Some).context(format!("ETCDCTL_{name}"))
            }
            _ => Ok(option),
        };
        let timeout = given(self.timeout, "COMMAND_TIMEOUT")?.unwrap_or(DEFAULT_TIMEOUT);
        let mut connector = self.login.apply(tls.connector()?)?;
        if let Some(dial_timeout) = given(self.dial_timeout, "DIAL_TIMEOUT")? {
            connector = connector.with_dial_timeout(dial_timeout);
        }
        Ok(Cluster::new(endpoints, connector, timeout))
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
            ClientCommand::Put(arguments) => keys::put(&arguments).await,
            ClientCommand::Del(arguments) => keys::del(&arguments).await,
            ClientCommand::Txn(arguments) => txn::txn(&arguments).await,
            ClientCommand::Compact(arguments) => compact::compact(&arguments).await,
            ClientCommand::Watch(arguments) => watch::watch(&arguments).await,
            ClientCommand::History(arguments) => history::run(&arguments).await,
            ClientCommand::Revert(arguments) => Box::pin(revert::run(&arguments)).await,
            ClientCommand::Usage(arguments) => usage::run(&arguments).await,
            ClientCommand::Follow(arguments) => follow::follow(&arguments).await,
            ClientCommand::Lease(command) => leases::run(command).await,
            ClientCommand::Lock(arguments) => Box::pin(locks::lock(&arguments)).await,
            ClientCommand::Elect(arguments) => Box::pin(locks::elect(&arguments)).await,
            ClientCommand::Status(arguments) => status::run(&arguments).await,
            ClientCommand::Endpoint(command) => health::run(command).await,
            ClientCommand::Members(arguments) => inspect::members(&arguments).await,
            ClientCommand::Member(command) => members::run(command).await,
            ClientCommand::MoveLeader(arguments) => members::move_leader(&arguments).await,
            ClientCommand::Auth(command) => users::run_auth(command).await,
            ClientCommand::User(command) => users::run_user(command).await,
            ClientCommand::Role(command) => users::run_role(command).await,
        }
    })
}
