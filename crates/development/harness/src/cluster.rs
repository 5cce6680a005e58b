//! The launcher of a test's cluster: a temporary directory, reserved addresses, and the processes that use them.

use crate::process::{Process, command};
use crate::server::{READY, ServerMember, initial_cluster};
use crate::system::directory_for_members;
use crate::watchdog::limit_test_time;
use std::borrow::BorrowMut;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// The members 1, 2, ... with their directories, addresses and processes. On drop, the processes are killed, and their
/// data is deleted.
pub struct Cluster {
    /// In the order of their starts.
    running: Vec<(usize, Process)>,
    /// The last start of each member.
    launches: BTreeMap<usize, Launch>,
    members: Vec<ServerMember>,
    home: TempDir,
}

struct Launch {
    command: Command,
    spawn: fn(&mut Command) -> Process,
}

impl Cluster {
    /// Allocates the members `n1`, `n2`, ... without starting them, and [limits the time of the test](limit_test_time).
    pub fn of(members: usize) -> Self {
        limit_test_time();
        Self::in_directory(members, directory_for_members())
    }

    /// Like [`Self::of`], for a benchmark: on the disk of `parent`, and without a time limit.
    pub fn on_disk_of(members: usize, parent: &Path) -> Self {
        Self::in_directory(members, TempDir::new_in(parent).expect("a temporary directory"))
    }

    fn in_directory(members: usize, home: TempDir) -> Self {
        let members = (1..=members).map(|id| ServerMember::on_loopback(format!("n{id}"))).collect();
        Self { running: Vec::new(), launches: BTreeMap::new(), members, home }
    }

    /// Starts etcd or `driftless serve` as each member, and waits until all are ready. `server` returns the program.
    #[track_caller]
    pub fn of_servers(members: usize, server: impl Fn(&Self) -> Command) -> Self {
        let mut cluster = Self::of(members);
        let all = initial_cluster(&cluster.members);
        for id in 1..=members {
            let mut command = server(&cluster);
            command.args(cluster.member(id).options(&cluster.data_dir(id), &all));
            cluster.start(id, command);
        }
        for id in 1..=members {
            cluster.process(id).expect(READY);
        }
        cluster
    }

    /// The directory that contains all data directories.
    pub fn home(&self) -> &Path {
        self.home.path()
    }

    /// The data directory of a member, which the member creates.
    pub fn data_dir(&self, id: usize) -> PathBuf {
        self.home().join(id.to_string())
    }

    /// The name and the addresses of a member.
    pub fn member(&self, id: usize) -> &ServerMember {
        &self.members[id - 1]
    }

    /// All members, in the order of their IDs.
    pub fn members(&self) -> &[ServerMember] {
        &self.members
    }

    /// Lets a test rename or move a member.
    pub fn member_mut(&mut self, id: usize) -> &mut ServerMember {
        &mut self.members[id - 1]
    }

    /// The ID of the member with this name.
    #[track_caller]
    pub fn id_of(&self, name: &str) -> usize {
        self.members.iter().position(|it| it.name == name).expect("a member has this name") + 1
    }

    /// All addresses for peers, separated by commas.
    pub fn peers(&self) -> String {
        self.members.iter().map(|it| &*it.peer_address).collect::<Vec<_>>().join(",")
    }

    /// All addresses for clients, separated by commas.
    pub fn clients(&self) -> String {
        self.members.iter().map(|it| &*it.client_address).collect::<Vec<_>>().join(",")
    }

    /// The URLs for clients.
    pub fn endpoints(&self) -> Vec<String> {
        self.members.iter().map(ServerMember::client_url).collect()
    }

    /// A command that runs in the [home directory](Self::home).
    pub fn command(&self, program: impl AsRef<OsStr>, arguments: &[&str]) -> Command {
        let mut command = command(program);
        command.args(arguments).current_dir(self.home());
        command
    }

    /// [Starts](Process::spawn) `command` as a member. An earlier process of that member is killed first.
    pub fn start(&mut self, id: usize, command: Command) -> &mut Process {
        self.launches.insert(id, Launch { command, spawn: |it| Process::spawn(it) });
        self.restart(id)
    }

    /// Like [`Self::start`], for an [interactive](Process::spawn_interactive) program.
    pub fn start_interactive(&mut self, id: usize, command: Command) -> &mut Process {
        self.launches.insert(id, Launch { command, spawn: |it| Process::spawn_interactive(it) });
        self.restart(id)
    }

    /// Kills a member if it runs, and repeats its last start.
    #[track_caller]
    pub fn restart(&mut self, id: usize) -> &mut Process {
        self.kill(id);
        let Launch { command, spawn } = self.launches.get_mut(&id).expect("it has run before");
        self.running.push((id, spawn(command)));
        self.process(id)
    }

    /// The process of a member that was started and not killed.
    #[track_caller]
    pub fn process(&mut self, id: usize) -> &mut Process {
        let found = self.running.iter_mut().find(|(running, _)| *running == id);
        &mut found.expect("the member is running").1
    }

    /// These members and their processes, in the order of their starts.
    pub fn running(&self) -> impl Iterator<Item = (usize, &Process)> {
        self.running.iter().map(|(id, process)| (*id, process))
    }

    /// Like [`Self::running`], for talking to all processes at once.
    pub fn running_mut(&mut self) -> impl Iterator<Item = (usize, &mut Process)> {
        self.running.iter_mut().map(|(id, process)| (*id, process))
    }

    /// Ends a member with SIGKILL, unless it has ended.
    pub fn kill(&mut self, id: usize) {
        self.running.retain(|(running, _)| *running != id);
    }

    /// Ends all members with SIGKILL.
    pub fn kill_all(&mut self) {
        self.running.clear();
    }

    /// Starts etcd or `driftless serve` as the only member of a cluster, and waits until it is ready.
    #[track_caller]
    pub fn of_one_server(mut server: impl BorrowMut<Command>) -> (Self, Process) {
        let cluster = Self::of(1);
        let member = cluster.member(1);
        let options = member.options(&cluster.data_dir(1), &initial_cluster([member]));
        let mut process = Process::spawn(server.borrow_mut().args(options));
        process.expect(READY);
        (cluster, process)
    }
}
