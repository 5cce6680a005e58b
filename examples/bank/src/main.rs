//! A replicated bank in SQLite, and its client. `docs/library/sqlite.md` explains it.

mod bank;
mod dated;

use bank::{Bank, Command};
use driftless::{Builder, Client, NodeId, Typed};
use driftless_sqlite::{Result, SqlQueries, Sqlite};
use std::process::ExitCode;

const USAGE: &str = "usage:
  bank serve|serve-dated|serve-held ID PEER_ADDRESS,... CLIENT_ADDRESS DIRECTORY
  bank open CLIENT_ADDRESS,... NAME BALANCE
  bank transfer CLIENT_ADDRESS,... FROM TO AMOUNT
  bank balance CLIENT_ADDRESS,... NAME";

async fn serve<D: SqlQueries>(id: &str, peers: &str, clients: &str, directory: &str) -> Result<()> {
    let machine = Typed::<Sqlite<D>>::with_queries();
    let member = Builder::new(NodeId(id.parse()?), "bank", directory, machine)
        .members(peers.split(','))
        .listen_for_clients(clients)
        .start()?;
    Ok(member.run_until_signal().await?)
}

/// The program of `docs/library/releases.md`.
async fn serve_held(id: &str, peers: &str, clients: &str, directory: &str) -> Result<()> {
    let machine = Typed::<Sqlite<dated::DatedBank>>::with_queries();
    let member = Builder::new(NodeId(id.parse()?), "bank", directory, machine)
        .members(peers.split(','))
        .listen_for_clients(clients)
        .hold_upgrades()
        .start()?;
    Ok(member.run_until_signal().await?)
}

async fn run(arguments: &[&str]) -> Result<()> {
    let connect = Client::<Sqlite<Bank>>::connect;
    let answer = match *arguments {
        ["serve", id, peers, clients, directory] => {
            return serve::<Bank>(id, peers, clients, directory).await;
        }
        ["serve-dated", id, peers, clients, directory] => {
            return serve::<dated::DatedBank>(id, peers, clients, directory).await;
        }
        ["serve-held", id, peers, clients, directory] => {
            return serve_held(id, peers, clients, directory).await;
        }
        ["open", addresses, name, balance] => {
            let open = Command::Open { name: name.into(), balance: balance.parse()? };
            connect("bank", addresses).await?.call(open).await?
        }
        ["transfer", addresses, from, to, amount] => {
            let transfer =
                Command::Transfer { from: from.into(), to: to.into(), amount: amount.parse()? };
            connect("bank", addresses).await?.call(transfer).await?
        }
        ["balance", addresses, name] => {
            connect("bank", addresses).await?.query(name.into()).await?
        }
        _ => return Err(USAGE.into()),
    };
    println!("{answer}");
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    env_logger::init_from_env(env_logger::Env::new().default_filter_or("info"));
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let Err(error) = run(&arguments.iter().map(String::as_str).collect::<Vec<_>>()).await else {
        return ExitCode::SUCCESS;
    };
    eprintln!("error: {error}");
    ExitCode::FAILURE
}
