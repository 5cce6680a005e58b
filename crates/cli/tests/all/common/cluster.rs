//! A cluster whose members are started one by one.

use super::network::Network;
use super::{Client, DRIFTLESS, Process, command, eventually, failed, signal};
use driftless_harness::{READY, ServerMember, initial_cluster, reserve_port};
use rustix::process::Signal;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Output;

const SHORT_TIMEOUTS: [&str; 2] = ["--heartbeat-interval=50", "--election-timeout=500"];

/// The members of `driftless serve` in the cluster of the harness, by their names.
pub(crate) struct Cluster {
    pub(crate) members: driftless_harness::Cluster,
}

impl Cluster {
    /// Allocates members `n1`, `n2`, ... without starting them.
    pub(crate) fn of(members: usize) -> Self {
        Self { members: driftless_harness::Cluster::of(members) }
    }

    /// One running member.
    pub(crate) fn of_one() -> Self {
        let mut cluster = Self::of(3);
        cluster.start("n1", "new", &cluster.initial_cluster(1), &["--bcrypt-cost=4"]);
        cluster.expect_ready("n1");
        cluster
    }

    /// Three running members.
    pub(crate) fn of_three() -> Self {
        let mut cluster = Self::of(5);
        let all = cluster.initial_cluster(3);
        for name in ["n1", "n2", "n3"] {
            cluster.start(name, "new", &all, &[]);
        }
        for name in ["n1", "n2", "n3"] {
            cluster.expect_ready(name);
        }
        cluster
    }

    /// Three running members whose connections go through a network that can be cut, and their
    /// IDs.
    pub(crate) fn on_a_network(more: &[&str]) -> (Self, Network, [u64; 3]) {
        let (mut cluster, network) = (Self::of(3), Network::default());
        let all = cluster.initial_cluster(3);
        let names = ["n1", "n2", "n3"];
        let listen = names.map(|_| reserve_port());
        for (name, port) in names.iter().zip(listen) {
            let own = format!("--listen-peer-urls=http://127.0.0.1:{port}");
            cluster.start(name, "new", &all, &[more, &[&own]].concat());
        }
        let ids = names.map(|name| {
            let line = cluster.process(name).expect("this is ");
            let id = line.split("member ").nth(1).and_then(|rest| rest.split(' ').next());
            id.and_then(|id| u64::from_str_radix(id, 16).ok()).expect("member ID in the log")
        });
        for ((name, id), port) in names.iter().zip(ids).zip(listen) {
            network.lead_to(id, cluster.member(name).peer_port(), port);
        }
        for name in names {
            cluster.expect_ready(name);
        }
        (cluster, network, ids)
    }

    pub(crate) fn member(&self, name: &str) -> &ServerMember {
        self.members.member(self.members.id_of(name))
    }

    pub(crate) fn set_peer_port(&mut self, name: &str, port: u16) {
        self.members.member_mut(self.members.id_of(name)).peer_address =
            format!("127.0.0.1:{port}");
    }

    pub(crate) fn home(&self) -> &Path {
        self.members.home()
    }

    /// The names of the running members, in the order of their starts.
    pub(crate) fn running(&self) -> Vec<String> {
        self.members.running().map(|(id, _)| self.members.member(id).name.clone()).collect()
    }

    /// Starts any program as a member.
    pub(crate) fn launch(&mut self, name: &str, command: std::process::Command) {
        self.members.start(self.members.id_of(name), command);
    }

    pub(crate) fn peer_url(&self, name: &str) -> String {
        self.member(name).peer_url()
    }

    pub(crate) fn endpoint(&self, name: &str) -> String {
        self.member(name).client_address.clone()
    }

    pub(crate) fn data_dir(&self, name: &str) -> PathBuf {
        self.home().join(name)
    }

    /// The folder with a member's log and snapshots.
    pub(crate) fn files(&self, name: &str) -> PathBuf {
        self.data_dir(name).join("member/driftless")
    }

    /// `--initial-cluster` of the first members.
    pub(crate) fn initial_cluster(&self, members: usize) -> String {
        initial_cluster(&self.members.members()[..members])
    }

    pub(crate) fn command(
        &self,
        name: &str,
        state: &str,
        all: &str,
        more: &[&str],
    ) -> std::process::Command {
        let mut serve = command(DRIFTLESS);
        serve.arg("serve").args(self.member(name).options(&self.data_dir(name), all));
        serve.args(["--initial-cluster-token", "members", "--initial-cluster-state", state]);
        serve.args(SHORT_TIMEOUTS).args(more);
        serve
    }

    pub(crate) fn start(&mut self, name: &str, state: &str, all: &str, more: &[&str]) {
        let serve = self.command(name, state, all, more);
        self.launch(name, serve);
    }

    /// Restarts a member that has data, with no `--initial-*` options except `initial`.
    pub(crate) fn restart(&mut self, name: &str, initial: &[&str]) {
        let mut serve = command(DRIFTLESS);
        serve.arg("serve").args(self.member(name).restart_options(&self.data_dir(name)));
        serve.args(SHORT_TIMEOUTS).args(initial);
        self.launch(name, serve);
    }

    /// The list of members as this one shows it.
    #[track_caller]
    pub(crate) fn listed(&self, name: &str) -> Value {
        let client = Client { endpoints: self.endpoint(name) };
        client.json(&["member", "list"])["members"].clone()
    }

    pub(crate) fn process(&mut self, name: &str) -> &mut Process {
        self.members.process(self.members.id_of(name))
    }

    #[track_caller]
    pub(crate) fn expect_ready(&mut self, name: &str) {
        self.process(name).expect(READY);
    }

    /// The error of a member that cannot start.
    #[track_caller]
    pub(crate) fn refused(&self, name: &str, state: &str, all: &str) -> String {
        let output = self.command(name, state, all, &[]).output().expect("program is built");
        // Exit code 2 if a restart without a change cannot help.
        failed(&output, if output.status.code() == Some(2) { 2 } else { 1 })
    }

    pub(crate) fn stop(&mut self, name: &str) {
        signal(self.process(name).pid(), Signal::TERM);
        assert!(self.process(name).ended().success());
        self.kill(name);
    }

    pub(crate) fn kill(&mut self, name: &str) {
        self.members.kill(self.members.id_of(name));
    }

    /// Waits until a member has stopped because it was removed.
    #[track_caller]
    pub(crate) fn expect_removed(&mut self, name: &str) {
        let process = self.process(name);
        let status = process.ended();
        let text = process.output.join("\n");
        assert_eq!(status.code(), Some(0), "{text}");
        assert!(text.contains("was removed from the cluster"), "{text}");
        self.kill(name);
    }

    /// A client of the running members.
    pub(crate) fn client(&self) -> Client {
        let endpoints = self.running().into_iter().map(|name| self.endpoint(&name));
        Client { endpoints: endpoints.collect::<Vec<_>>().join(",") }
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> Output {
        self.client().run(arguments)
    }

    #[track_caller]
    pub(crate) fn exec(&self, arguments: &[&str]) -> String {
        self.client().exec(arguments)
    }

    #[track_caller]
    pub(crate) fn changes(&self, arguments: &[&str]) -> String {
        self.client().changes(arguments)
    }

    #[track_caller]
    pub(crate) fn json(&self, arguments: &[&str]) -> Value {
        self.client().json(arguments)
    }

    /// The kind of each member, by name.
    pub(crate) fn kinds(&self) -> Vec<(String, String)> {
        let list = self.json(&["member", "list"]);
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let members = list["members"].as_array().expect("a list").iter();
        members.map(|member| (text(&member["name"]), text(&member["kind"]))).collect()
    }

    #[track_caller]
    pub(crate) fn wait_for_kinds(&self, expected: &[(&str, &str)]) {
        let expected: Vec<_> =
            expected.iter().map(|(name, kind)| ((*name).to_owned(), (*kind).to_owned())).collect();
        let mut last = Vec::new();
        eventually(&format!("the members are {expected:?}"), || {
            last = self.kinds();
            (last == expected).then_some(())
        });
    }

    pub(crate) fn leader(&self) -> String {
        eventually("there is a leader", || {
            let output = self.run(&["status", "--json"]);
            let status: Value = serde_json::from_slice(&output.stdout).ok()?;
            let members = status["members"].as_array()?.iter();
            let leader = members.clone().find(|member| member["role"] == "leader")?;
            Some(leader["name"].as_str()?.to_owned())
        })
    }
}
