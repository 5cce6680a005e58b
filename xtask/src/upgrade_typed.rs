//! Upgrading a cluster of a typed application from an earlier release of the library.
//!
//! `crates/driftless/examples/typed_tickets.rs` is built with both libraries. Its members are killed
//! and replaced one at a time, while clients of both builds take tickets. Each member returns so late
//! that it needs a snapshot. Every ticket must be issued and must expire exactly once. A member exits
//! if it reports diverged members, and that fails the upgrade.

use crate::Failure;
use crate::ports::reserve_port;
use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

const MEMBERS: [usize; 3] = [0, 1, 2];
/// The number of tickets that each client takes in each stage. A stage has several snapshots then.
const TICKETS: usize = 25;
/// Longer than any expected wait on the slowest machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Upgrades from the program `old` to `new`, with data directories in `folder`.
pub(crate) fn run(old: &Path, new: &Path, folder: &Path) -> Result<(), Failure> {
    let _ = std::fs::remove_dir_all(folder);
    let address = |_| format!("127.0.0.1:{}", reserve_port());
    let mut cluster = Cluster {
        folder,
        peers: MEMBERS.map(address).join(","),
        addresses: MEMBERS.map(address),
        members: [None, None, None],
        clients: vec![],
        tickets: vec![],
    };
    for member in MEMBERS {
        cluster.start(member, old)?;
    }
    let last = cluster.wait_for(0, "leader")? as usize - 1;
    let [first, second] = [1, 2].map(|step| (last + step) % MEMBERS.len());
    // Each member has a client of each build, because a client begins with its first address.
    for member in MEMBERS {
        cluster.start_client(member, old)?;
        cluster.start_client(member, new)?;
    }
    cluster.work()?;

    // A new member gets its snapshot from an old one.
    cluster.replace(first, new)?;
    // The release opens a directory that the new version has written.
    cluster.replace(first, old)?;
    cluster.replace(first, new)?;
    cluster.replace(second, new)?;
    // A new member leads, and an old one gets its snapshot from a new one.
    cluster.replace(last, old)?;
    cluster.replace(last, new)?;
    for member in MEMBERS {
        cluster.wait_for(member, "is_agreed")?;
    }
    // Digests of different versions are not compared, so only now every member can be confirmed. A
    // restart clears an earlier confirmation.
    for member in MEMBERS {
        cluster.kill(member)?;
        cluster.start(member, new)?;
        cluster.wait_for(member, "is_confirmed")?;
    }
    cluster.work()?;
    cluster.end_clients()?;
    cluster.check_tickets()
}

struct Cluster<'a> {
    folder: &'a Path,
    peers: String,
    /// The client addresses of the members.
    addresses: [String; 3],
    members: [Option<Member>; 3],
    clients: Vec<Client>,
    /// The tickets that the clients have printed.
    tickets: Vec<u64>,
}

struct Member {
    process: Process,
    statuses: BufReader<ChildStdout>,
}

struct Client {
    name: String,
    process: Process,
    lines: Receiver<io::Result<String>>,
}

/// A child that is killed when this is dropped.
struct Process(Child);

impl Cluster<'_> {
    fn start(&mut self, member: usize, program: &Path) -> Result<(), Failure> {
        let id = (member + 1).to_string();
        let mut command = Command::new(program);
        command.args(["member", &id, &self.peers, &self.addresses[member]]);
        let (process, statuses) = Process::spawn(command.arg(self.folder.join(id)))?;
        self.members[member] = Some(Member { process, statuses });
        Ok(())
    }

    fn start_client(&mut self, member: usize, program: &Path) -> Result<(), Failure> {
        let name = format!("client {} ({})", self.clients.len() + 1, program.display());
        let mut addresses = self.addresses.clone();
        addresses.rotate_left(member);
        let arguments = ["client", &self.clients.len().to_string(), &addresses.join(",")];
        let (process, output) = Process::spawn(Command::new(program).args(arguments))?;
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || output.lines().try_for_each(|line| sender.send(line)));
        self.clients.push(Client { name, process, lines });
        Ok(())
    }

    /// Fails if the member has ended by itself.
    fn kill(&mut self, member: usize) -> Result<(), Failure> {
        self.status(member, "issued")?;
        self.members[member] = None;
        Ok(())
    }

    /// Restarts a member with `program`. It receives a snapshot, and later saves its own.
    fn replace(&mut self, member: usize, program: &Path) -> Result<(), Failure> {
        self.kill(member)?;
        self.work()?;
        self.start(member, program)?;
        self.wait_for(member, "snapshots_received")?;
        self.wait_for(member, "snapshots_saved")?;
        self.work()
    }

    /// Waits until every client has taken more tickets.
    fn work(&mut self) -> Result<(), Failure> {
        for Client { lines, .. } in &self.clients {
            for line in lines.try_iter() {
                self.tickets.push(line?.parse()?);
            }
        }
        for Client { name, lines, .. } in &self.clients {
            for _ in 0..TICKETS {
                let line = lines.recv_timeout(TIMEOUT);
                let line = line.map_err(|why| format!("{name} gets no ticket: {why}"))?;
                self.tickets.push(line?.parse()?);
            }
        }
        Ok(())
    }

    fn end_clients(&mut self) -> Result<(), Failure> {
        for Client { name, mut process, lines } in self.clients.drain(..) {
            // This closes its standard input first.
            if !process.0.wait()?.success() {
                return Err(format!("{name} has failed").into());
            }
            for line in lines {
                self.tickets.push(line?.parse()?);
            }
        }
        Ok(())
    }

    /// The tickets must be 1, 2, 3 and so on, and every member must count as many.
    fn check_tickets(&mut self) -> Result<(), Failure> {
        self.tickets.sort_unstable();
        if let Some((due, got)) = (1..).zip(&self.tickets).find(|(due, got)| due != *got) {
            return Err(format!("ticket {due} was lost or repeated: a client has {got}").into());
        }
        let tickets = self.tickets.len() as u64;
        for member in MEMBERS {
            self.wait_until(member, "valid", |valid| valid == 0)?;
            for name in ["issued", "held", "expired"] {
                let (id, count) = (member + 1, self.status(member, name)?);
                if count != tickets {
                    return Err(
                        format!("member {id} has {name} {count} of {tickets} tickets").into()
                    );
                }
            }
        }
        println!(
            "{tickets} tickets were issued and expired once, and the members' states are equal"
        );
        Ok(())
    }

    /// Waits until a value in the status of a member is not 0.
    fn wait_for(&mut self, member: usize, name: &str) -> Result<u64, Failure> {
        self.wait_until(member, name, |value| value > 0)
    }

    fn wait_until(
        &mut self,
        member: usize,
        name: &str,
        is_met: fn(u64) -> bool,
    ) -> Result<u64, Failure> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let value = self.status(member, name)?;
            if is_met(value) {
                return Ok(value);
            }
            if Instant::now() > deadline {
                return Err(format!("timed out: member {} has {name}={value}", member + 1).into());
            }
            thread::sleep(Duration::from_millis(20));
        }
    }

    fn status(&mut self, member: usize, name: &str) -> Result<u64, Failure> {
        let running = self.members[member].as_mut().ok_or("the member does not run")?;
        let input = running.process.0.stdin.as_mut().ok_or("the member has no input")?;
        let mut line = String::new();
        if input.write_all(b"\n").is_err() || running.statuses.read_line(&mut line)? == 0 {
            return Err(format!("member {} has stopped", member + 1).into());
        }
        let mut pairs = line.split_whitespace().filter_map(|pair| pair.split_once('='));
        let (_, value) = pairs.find(|pair| pair.0 == name).ok_or("the status is incomplete")?;
        Ok(value.parse()?)
    }
}

impl Process {
    fn spawn(command: &mut Command) -> Result<(Self, BufReader<ChildStdout>), Failure> {
        let mut process = Self(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
        let output = process.0.stdout.take().ok_or("the process has no output")?;
        Ok((process, BufReader::new(output)))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
