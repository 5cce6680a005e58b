//! A cluster whose members are started one by one.

use super::network::Network;
use super::{
    Client, DRIFTLESS, PORT_STEPS, Process, command, eventually, failed, first_ports, signal,
};
use driftless_harness::{READY, ServerMember, initial_cluster, reserve_port};
use rustix::process::Signal;
use serde_json::Value;
use std::path::PathBuf;
use std::process::Output;
use tempfile::TempDir;

const SHORT_TIMEOUTS: [&str; 2] = ["--heartbeat-interval=50", "--election-timeout=500"];

/// Members that are started one by one, each with its own ports.
pub(crate) struct Cluster {
    pub(crate) home: TempDir,
    /// Name, client port and peer port, in the order in which they were added.
    pub(crate) places: Vec<(String, u16, u16)>,
    pub(crate) running: Vec<(String, Process)>,
}

impl Cluster {
    /// Allocates members `n1`, `n2`, ... without starting them.
    pub(crate) fn of(members: usize) -> Self {
        let home = tempfile::tempdir().expect("temporary directory");
        let mut places = Vec::new();
        while places.len() < members {
            let (client, peer) = first_ports();
            for step in PORT_STEPS.into_iter().take(members - places.len()) {
                places.push((format!("n{}", places.len() + 1), client + step, peer + step));
            }
        }
        Self { home, places, running: Vec::new() }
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
            network.lead_to(id, cluster.place(name).2, port);
        }
        for name in names {
            cluster.expect_ready(name);
        }
        (cluster, network, ids)
    }

    pub(crate) fn place(&self, name: &str) -> &(String, u16, u16) {
        self.places.iter().find(|place| place.0 == name).expect("known member")
    }

    pub(crate) fn peer_url(&self, name: &str) -> String {
        self.member(name).peer_url()
    }

    pub(crate) fn endpoint(&self, name: &str) -> String {
        format!("127.0.0.1:{}", self.place(name).1)
    }

    pub(crate) fn data_dir(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// The folder with a member's log and snapshots.
    pub(crate) fn files(&self, name: &str) -> PathBuf {
        self.data_dir(name).join("member/driftless")
    }

    /// `--initial-cluster` of the first members.
    pub(crate) fn initial_cluster(&self, members: usize) -> String {
        let members: Vec<_> = self.places[..members].iter().map(|it| self.member(&it.0)).collect();
        initial_cluster(&members)
    }

    fn member(&self, name: &str) -> ServerMember {
        let peer_address = format!("127.0.0.1:{}", self.place(name).2);
        ServerMember { name: name.to_owned(), client_address: self.endpoint(name), peer_address }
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
        self.running.push((name.to_owned(), Process::spawn(serve)));
    }

    /// Restarts a member that has data, with no `--initial-*` options except `initial`.
    pub(crate) fn restart(&mut self, name: &str, initial: &[&str]) {
        let mut serve = command(DRIFTLESS);
        serve.arg("serve").args(self.member(name).restart_options(&self.data_dir(name)));
        serve.args(SHORT_TIMEOUTS).args(initial);
        self.running.push((name.to_owned(), Process::spawn(serve)));
    }

    /// The list of members as this one shows it.
    #[track_caller]
    pub(crate) fn listed(&self, name: &str) -> Value {
        let client = Client { endpoints: self.endpoint(name) };
        client.json(&["member", "list"])["members"].clone()
    }

    pub(crate) fn process(&mut self, name: &str) -> &mut Process {
        let running = self.running.iter_mut().find(|running| running.0 == name);
        &mut running.expect("member is running").1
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
        self.running.retain(|running| running.0 != name);
    }

    pub(crate) fn kill(&mut self, name: &str) {
        self.process(name).kill();
        self.running.retain(|running| running.0 != name);
    }

    /// Waits until a member has stopped because it was removed.
    #[track_caller]
    pub(crate) fn expect_removed(&mut self, name: &str) {
        let process = self.process(name);
        let status = process.ended();
        let text = process.output.join("\n");
        assert_eq!(status.code(), Some(0), "{text}");
        assert!(text.contains("was removed from the cluster"), "{text}");
        self.running.retain(|running| running.0 != name);
    }

    /// A client of the running members.
    pub(crate) fn client(&self) -> Client {
        let endpoints = self.running.iter().map(|running| self.endpoint(&running.0));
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
