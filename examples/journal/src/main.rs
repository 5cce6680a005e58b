//! Every pod runs this program. `docs/library/kubernetes.md` explains it.

mod journal;

use axum::{extract::State, http::StatusCode, routing::get};
use driftless::{Builder, Typed};
use journal::{Journal, Member};
use std::{env, error::Error, process::ExitCode, time::Duration};
use tokio::{net::TcpListener, task::spawn_blocking, time::sleep};

async fn run() -> Result<(), Box<dyn Error>> {
    let own = setting("PEER_ADDRESS", "127.0.0.1:7000");
    let directory = setting("DATA_DIR", "journal-data");
    let builder = Builder::at_address(&own, "journal", directory, Typed::<Journal>::new())
        .members(setting("INITIAL_MEMBERS", "127.0.0.1:7000").split(','))
        .allow_joins() // The NetworkPolicy keeps other pods out.
        .listen(setting("LISTEN_PEERS", &own))
        .listen_for_clients(setting("LISTEN_CLIENTS", "127.0.0.1:8000"));
    let mut sigterm = Box::pin(terminated()?);
    let member = tokio::select! {
        started = spawn_blocking(|| builder.start()) => started??.handle(),
        () = &mut sigterm => std::process::exit(0), // The start may still wait for other pods.
    };

    let routes = journal::routes().route("/ready", get(ready)).with_state(member.clone());
    let listener = TcpListener::bind(setting("LISTEN_HTTP", "127.0.0.1:9000")).await?;
    tokio::select! {
        ended = member.ended() => ended?,
        served = axum::serve(listener, routes).with_graceful_shutdown(terminated()?) => served?,
        () = async { sigterm.await; sleep(Duration::from_secs(10)).await } => {} // A request is stuck.
    }
    member.stop_gracefully(Duration::from_secs(5)).await;
    Ok(())
}

async fn ready(State(member): State<Member>) -> (StatusCode, String) {
    match member.with_timeout(Duration::from_secs(3)).ready().await {
        Ok(()) => (StatusCode::OK, "ready\n".into()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    }
}

fn setting(name: &str, default: &str) -> String {
    env::var(name).unwrap_or_else(|_| default.to_owned())
}

#[cfg(unix)]
fn terminated() -> std::io::Result<impl Future<Output = ()>> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut sigterm = signal(SignalKind::terminate())?;
    Ok(async move { _ = sigterm.recv().await })
}

#[cfg(windows)]
fn terminated() -> std::io::Result<impl Future<Output = ()>> {
    let mut interrupt = tokio::signal::windows::ctrl_c()?;
    Ok(async move { _ = interrupt.recv().await })
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    env_logger::init_from_env(env_logger::Env::new().default_filter_or("info"));
    let Err(error) = run().await else { return ExitCode::SUCCESS };
    eprintln!("error: {error}");
    ExitCode::FAILURE
}
