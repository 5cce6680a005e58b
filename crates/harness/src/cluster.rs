//! The launcher of a test's cluster: a temporary directory, reserved addresses, and the processes that use them.

use crate::process::{Process, command};
use crate::server::{READY, ServerMember, initial_cluster};
use crate::system::directory_for_members;
use crate::watchdog::limit_test_time;
use std::borrow::BorrowMut;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// The directories and addresses of the members 1, 2, ... The test owns their processes.
pub struct Cluster {
    home: TempDir,
    members: Vec<ServerMember>,
}

impl Cluster {
    /// Allocates the members without starting them, and [limits the time of the test](limit_test_time).
    pub fn of(members: usize) -> Self {
        limit_test_time();
        let members = (1..=members).map(|id| ServerMember::on_loopback(format!("n{id}"))).collect();
        Self { home: directory_for_members(), members }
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

    /// All addresses for peers, separated by commas.
    pub fn peers(&self) -> String {
        self.members.iter().map(|it| &*it.peer_address).collect::<Vec<_>>().join(",")
    }

    /// All addresses for clients, separated by commas.
    pub fn clients(&self) -> String {
        self.members.iter().map(|it| &*it.client_address).collect::<Vec<_>>().join(",")
    }

    /// A command that runs in the [home directory](Self::home).
    pub fn command(&self, program: impl AsRef<OsStr>, arguments: &[&str]) -> Command {
        let mut command = command(program);
        command.args(arguments).current_dir(self.home());
        command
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
