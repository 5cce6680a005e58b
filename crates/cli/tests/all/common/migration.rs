//! A cluster whose members run etcd or Driftless, with the same options.

use super::cluster::Cluster;
use super::{DRIFTLESS, command, driftless, eventually, signal, succeeded};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustix::process::Signal;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};
use std::{fs, thread};

const NAMES: [&str; 8] = ["n1", "n2", "n3", "n4", "n5", "n6", "n7", "n8"];

pub(crate) struct Migration {
    pub(crate) cluster: Cluster,
    /// The current members, in the order in which they were added.
    pub(crate) names: Vec<&'static str>,
    /// The program that [`Migration::start`] runs as `etcd`.
    pub(crate) etcd: &'static str,
    /// Further options of all members.
    pub(crate) more_options: Vec<String>,
    /// The number of members that have bootstrapped the cluster, and of all members so far.
    counts: (usize, usize),
    has_wal_dir: bool,
    has_tls: bool,
}

impl Migration {
    /// No member runs yet.
    pub(crate) fn new(size: usize, has_wal_dir: bool) -> Self {
        let (cluster, names) = (Cluster::of(size + 3), NAMES[..size].to_vec());
        Self {
            cluster,
            names,
            etcd: "etcd",
            more_options: Vec::new(),
            counts: (size, size),
            has_wal_dir,
            has_tls: false,
        }
    }

    pub(crate) fn of_etcd(size: usize, has_wal_dir: bool) -> Self {
        let mut this = Self::new(size, has_wal_dir);
        this.bootstrap();
        this
    }

    pub(crate) fn bootstrap(&mut self) {
        self.names.clone().iter().for_each(|name| self.start("etcd", name, &[]));
        self.names.iter().for_each(|name| self.cluster.expect_ready(name));
        self.names.iter().for_each(|name| self.expect_stored_version(name));
    }

    /// A migration is refused until etcd has stored the version of the cluster.
    fn expect_stored_version(&self, name: &str) {
        driftless_harness::eventually("etcd has stored its version", || {
            let output = command(DRIFTLESS).arg("preflight").args(self.options(name)).output();
            let text = String::from_utf8(output.unwrap().stdout).unwrap();
            (!self.etcd.starts_with("etcd") || !text.contains("not stored its version"))
                .then_some(())
        });
    }

    /// From now on, peers and clients need a certificate. All share one.
    pub(crate) fn use_tls(&mut self) {
        let mut authority = CertificateParams::default();
        authority.distinguished_name.push(DnType::CommonName, "authority");
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority =
            CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
        let (key, own) = (KeyPair::generate().unwrap(), ["127.0.0.1".to_owned()]);
        let own = CertificateParams::new(own).unwrap().signed_by(&key, &authority).unwrap();
        for (name, text) in
            [("ca", authority.pem()), ("cert", own.pem()), ("key", key.serialize_pem())]
        {
            fs::write(self.file(name), text).unwrap();
        }
        let names = ["127.0.0.1".to_owned(), "localhost".to_owned()];
        let named = CertificateParams::new(names).unwrap().signed_by(&key, &authority).unwrap();
        fs::write(self.file("cert-with-localhost"), named.pem()).unwrap();
        self.has_tls = true;
    }

    fn file(&self, name: &str) -> String {
        self.cluster.home().join(name).display().to_string()
    }

    fn secured(&self, text: &str) -> String {
        text.replace("http://", if self.has_tls { "https://" } else { "http://" })
    }

    pub(crate) fn wal_option(&self, name: &str) -> Option<String> {
        self.has_wal_dir.then(|| format!("--wal-dir={}", self.file(&format!("{name}-wal"))))
    }

    /// The options of both programs.
    pub(crate) fn options(&self, name: &str) -> Vec<String> {
        let (state, names) = match &NAMES[..self.counts.0] {
            initial if initial.contains(&name) => ("new", initial),
            _ => ("existing", &self.names[..]),
        };
        let all: Vec<_> =
            names.iter().map(|it| format!("{it}={}", self.cluster.peer_url(it))).collect();
        let serve = self.cluster.command(name, state, &all.join(","), &[]);
        let options = serve.get_args().skip(1).map(|it| self.secured(it.to_str().unwrap()));
        let tls = ["--", "--peer-"].into_iter().filter(|_| self.has_tls).flat_map(|side| {
            let files = [("trusted-ca", "ca"), ("cert", "cert"), ("key", "key")];
            let files =
                files.map(|(option, name)| format!("{side}{option}-file={}", self.file(name)));
            files.into_iter().chain([format!("{side}client-cert-auth")])
        });
        options.chain(self.wal_option(name)).chain(tls).chain(self.more_options.clone()).collect()
    }

    /// The options with which etcdctl reaches a member.
    pub(crate) fn client_options(&self, name: &str) -> Vec<String> {
        let endpoint = self.secured(&format!("--endpoints=http://{}", self.cluster.endpoint(name)));
        let files = [("cacert", "ca"), ("cert", "cert"), ("key", "key")].into_iter();
        let files = files.map(|(option, name)| format!("--{option}={}", self.file(name)));
        [endpoint].into_iter().chain(files.filter(|_| self.has_tls)).collect()
    }

    /// `program` is `etcd` or `driftless`.
    pub(crate) fn start(&mut self, program: &str, name: &str, more: &[&str]) {
        let mut server = command(if program == "etcd" { self.etcd } else { DRIFTLESS });
        server.args((program != "etcd").then_some("serve")).args(self.options(name)).args(more);
        self.cluster.launch(name, server);
    }

    /// Stops either program.
    pub(crate) fn stop(&mut self, name: &str) {
        signal(self.cluster.process(name).pid(), Signal::TERM);
        self.cluster.process(name).ended();
        self.cluster.kill(name);
    }

    pub(crate) fn migrate(&mut self, name: &str, more: &[&str]) {
        self.cluster.kill(name);
        self.start("driftless", name, more);
    }

    /// Kills the member, and runs `driftless hand-back`, which must succeed.
    #[track_caller]
    pub(crate) fn hand_back(&mut self, name: &str) {
        self.cluster.kill(name);
        succeeded(&driftless(["hand-back", self.cluster.data_dir(name).to_str().unwrap()]));
    }

    /// Adds a member by way of the member `at`, and starts it.
    pub(crate) fn add(&mut self, at: &str, program: &str, more: &[&str]) -> &'static str {
        let name = NAMES[self.counts.1];
        let url = self.secured(&format!("--peer-urls={}", self.cluster.peer_url(name)));
        self.etcdctl(at, &[&["member", "add", name, &url], more].concat());
        self.counts.1 += 1;
        self.names.push(name);
        self.start(program, name, &[]);
        self.cluster.expect_ready(name);
        if program == "etcd" {
            self.expect_stored_version(name);
        }
        name
    }

    /// Removes a member that does not run.
    pub(crate) fn remove(&mut self, at: &str, name: &str) {
        let (_, members) = self.members(at);
        let id = members.iter().find(|it| it["name"] == name).unwrap()["ID"].as_u64().unwrap();
        self.etcdctl(at, &["member", "remove", &format!("{id:x}")]);
        self.names.retain(|it| *it != name);
    }

    pub(crate) fn etcdctl(&self, name: &str, arguments: &[&str]) -> Value {
        eventually(&format!("{name} answers to {arguments:?}"), || {
            // Its commands for leases have no timeout.
            let mut etcdctl = command("timeout");
            etcdctl.args(["20", "etcdctl", "-w=json"]).args(self.client_options(name));
            serde_json::from_slice(&etcdctl.args(arguments).output().unwrap().stdout).ok()
        })
    }

    /// The ID of the cluster, and its members.
    pub(crate) fn members(&self, name: &str) -> (Value, Vec<Value>) {
        let list = self.etcdctl(name, &["member", "list"]);
        let mut members = list["members"].as_array().unwrap().clone();
        members.sort_by_key(|member| member["ID"].as_u64());
        (list["header"]["cluster_id"].clone(), members)
    }

    /// The revision of each key.
    pub(crate) fn revisions(&self, name: &str) -> BTreeMap<String, i64> {
        let all = self.etcdctl(name, &["get", "", "--prefix"]);
        let text = |value: &Value| {
            let bytes = base64::Engine::decode(&base64::prelude::BASE64_STANDARD, value.as_str()?);
            String::from_utf8(bytes.ok()?).ok()
        };
        let revision =
            |kv: &Value| (text(&kv["key"]).unwrap(), kv["mod_revision"].as_i64().unwrap());
        all["kvs"].as_array().unwrap().iter().map(revision).collect()
    }
}

/// Writes with these [options](Migration::client_options). Returns the revisions of the acknowledged writes.
pub(crate) fn write_until(stop: &AtomicBool, options: &[String]) -> Vec<(String, i64)> {
    let keys = (0..2000).take_while(|_| !stop.load(Ordering::Relaxed));
    let put = |n| {
        let key = format!("{}/{n}", options[0].trim_start_matches('-'));
        let mut put = command("etcdctl");
        put.args(["-w=json", "--command-timeout=1s"]).args(options).args(["put", &key, "v"]);
        // Limits the load. Nothing depends on this time.
        thread::sleep(Duration::from_millis(20));
        let answer: Value = serde_json::from_slice(&put.output().unwrap().stdout).ok()?;
        Some((key, answer["header"]["revision"].as_i64()?))
    };
    keys.filter_map(put).collect()
}

/// Ends the writers, also after a panic.
pub(crate) struct Stop<'a>(pub(crate) &'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// The size and the time of each file below a directory.
pub(crate) fn files_in(directory: &Path) -> BTreeMap<PathBuf, (u64, SystemTime)> {
    let mut files = BTreeMap::new();
    for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        let metadata = path.metadata().unwrap();
        if metadata.is_dir() {
            files.extend(files_in(&path));
        } else {
            files.insert(path, (metadata.len(), metadata.modified().unwrap()));
        }
    }
    files
}
