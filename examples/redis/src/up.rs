//! `driftless-redis up`: three members as child processes, for trying it out.

use std::error::Error;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;
use std::{env, thread};

/// The distance from a member's port for clients to its port for peers.
const PEER_PORT_OFFSET: u16 = 10_000;
/// Long enough to see the others serve without the member.
const RESTART_DELAY: Duration = Duration::from_secs(2);

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The port of the first member. The others have the next two, and peers use those plus 10,000.
    #[arg(long, default_value_t = 6379, value_parser = clap::value_parser!(u16).range(1..=55_533))]
    port: u16,
    /// The directory for the data of all members.
    #[arg(long, default_value = "driftless-redis-data")]
    dir: PathBuf,
    /// Further options for each member, as for `serve`.
    #[arg(last = true, value_name = "OPTIONS")]
    serve: Vec<OsString>,
}

/// Runs until a member fails. The members end with this process.
pub(crate) fn run(options: &Options) -> Result<(), Box<dyn Error>> {
    let list = |first: u16| [0, 1, 2].map(|index| format!("127.0.0.1:{}", first + index)).join(",");
    let (addresses, peers) = (list(options.port), list(options.port + PEER_PORT_OFFSET));
    let (failures, failure) = mpsc::channel();
    for id in 1..=3 {
        let mut command = Command::new(env::current_exe()?);
        command
            .args(["serve", "--supervised", "--id", &id.to_string()])
            .args(["--addresses", &addresses, "--peers", &peers, "--dir"])
            .arg(options.dir.join(format!("member-{id}")))
            .args(&options.serve)
            .stdin(Stdio::piped());
        let failures = failures.clone();
        thread::spawn(move || failures.send(supervise(id, command)));
    }
    log::info!("try `redis-cli -p {}`; Ctrl-C stops the members", options.port);
    Err(failure.recv()?.into())
}

/// Restarts a member after a signal. Returns why it has ended otherwise.
fn supervise(id: u8, mut command: Command) -> String {
    loop {
        let ended = command.spawn().and_then(|mut member| {
            log::info!("member {id} is process {}", member.id());
            // `wait` would close it.
            let _input = member.stdin.take();
            member.wait()
        });
        match ended {
            Ok(status) if status.code().is_none() => {
                log::warn!("member {id} has ended with {status}");
            }
            Ok(status) => return format!("member {id} has ended with {status}"),
            Err(error) => return format!("member {id} cannot be started: {error}"),
        }
        thread::sleep(RESTART_DELAY);
    }
}
