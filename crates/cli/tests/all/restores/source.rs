//! [`Source`]: three real members that execute the operations of a model, and their faults.

use super::model::{Model, Operation};
use crate::common::cluster::Cluster;
use crate::common::network::Network;
use crate::common::{Client, DRIFTLESS, Process, command, eventually, failed, succeeded};
use driftless_backup::{Backup, LoadOptions};
use driftless_etcd_api as pb;
use driftless_etcd_api::client::{AuthClient, ClientChannel, KvClient, LeaseClient, Login};
use fastrand::Rng;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tokio::runtime::Runtime;
use tonic::transport::Endpoint;

const NAMES: [&str; 3] = ["n1", "n2", "n3"];
const PASSWORD: &str = "secret";
pub(super) const CHEAP_PASSWORDS: &str = "--bcrypt-cost=4";

/// The faults concern `n1`, which the commands try first. The operations go to `n2`.
pub(super) struct Source {
    cluster: Cluster,
    network: Network,
    ids: [u64; 3],
    runtime: Runtime,
    /// The connection for operations, until the users change.
    channel: Option<ClientChannel>,
    pub(super) model: Model,
    pub(super) random: Rng,
}

impl Source {
    pub(super) fn start(random: Rng) -> Self {
        let (cluster, network, ids) = Cluster::on_a_network(&[CHEAP_PASSWORDS]);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let model = Model::new();
        let mut source = Self { cluster, network, ids, runtime, channel: None, model, random };
        for operation in Model::add_root() {
            source.execute(&operation);
        }
        source.work();
        source
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.cluster.home().join(name)
    }

    pub(super) fn endpoints(&self) -> String {
        NAMES.map(|name| self.cluster.endpoint(name)).join(",")
    }

    /// Executes some random operations.
    pub(super) fn work(&mut self) {
        for _ in 0..self.random.usize(8..20) {
            let operation = self.model.choose(&mut self.random);
            self.execute(&operation);
        }
    }

    pub(super) fn change_users(&mut self) {
        let operation = self.model.choose_for_users(&mut self.random);
        self.execute(&operation);
    }

    pub(super) fn put(&mut self, key: &str) {
        self.execute(&Operation::Put { key: key.to_owned(), value: key.into(), lease: 0 });
    }

    pub(super) fn execute(&mut self, operation: &Operation) {
        let channel = self.channel.take().unwrap_or_else(|| self.connect());
        self.runtime.block_on(send(channel.clone(), operation.clone())).unwrap();
        let users = |model: &Model| (model.now().users.clone(), model.now().users.revision);
        let before = users(&self.model);
        self.model.apply(operation);
        self.channel = (users(&self.model) == before).then_some(channel);
    }

    /// Waits until the member has a leader.
    fn connect(&self) -> ClientChannel {
        let url = format!("http://{}", self.cluster.endpoint("n2"));
        let attempt = async || {
            let channel = Endpoint::from_shared(url.clone()).unwrap().connect().await.ok()?;
            let mut auth = AuthClient::new(channel.clone());
            let mut login = Login::Anonymous;
            if auth.auth_status(pb::AuthStatusRequest {}).await.ok()?.into_inner().enabled {
                let root =
                    pb::AuthenticateRequest { name: "root".into(), password: PASSWORD.into() };
                let token = auth.authenticate(root).await.ok()?.into_inner().token;
                login = Login::Token(token.parse().unwrap());
            }
            Some(ClientChannel::new(channel, login))
        };
        eventually("the source answers", || self.runtime.block_on(attempt()))
    }

    /// Kills a member, and starts it again after some operations.
    pub(super) fn restart_member(&mut self) {
        self.cluster.kill("n1");
        self.channel = None;
        self.work();
        self.start_member(0);
        self.cluster.expect_ready("n1");
    }

    fn start_member(&mut self, n: usize) {
        let listen = self.network.listen_option(self.ids[n]);
        self.cluster.restart(NAMES[n], &[&listen, CHEAP_PASSWORDS]);
    }

    /// Cuts a member off, and changes what it would answer.
    pub(super) fn cut_off(&mut self) {
        self.network.cut(self.ids[0]);
        self.channel = None;
        self.work();
        self.change_users();
    }

    pub(super) fn heal(&self) {
        self.network.heal();
    }

    /// Saves a snapshot, which must have the last state. Returns the model of that state.
    pub(super) fn save(&self, file: &Path) -> Model {
        self.model.assert_is_now(&saved(&self.endpoints(), file).reader());
        self.model.clone()
    }

    /// Replaces the cluster by one from a snapshot that has the same ID, and writes until it has passed
    /// the old revision. At that revision, it repeats the last change of the old history.
    pub(super) fn restore(&mut self, file: &Path, model: Model) {
        for name in NAMES {
            self.cluster.kill(name);
            std::fs::remove_dir_all(self.cluster.data_dir(name)).unwrap();
        }
        for (n, name) in NAMES.into_iter().enumerate() {
            let mut killed = Process::spawn(self.restore_command(file, name));
            std::thread::sleep(Duration::from_millis(self.random.u64(..40)));
            killed.kill();
            let again = self.restore_command(file, name).output().unwrap();
            assert!(again.status.success() || failed(&again, 1).contains("not empty"));
            self.start_member(n);
        }
        let old_revision = std::mem::replace(&mut self.model, model).now().revision;
        self.channel = None;
        self.save(&self.path("restored.db"));
        while self.model.now().revision < old_revision - 1 {
            let value = self.random.u64(..).to_string().into();
            self.execute(&Operation::Put { key: "other".to_owned(), value, lease: 0 });
        }
        self.put("before the restore");
        self.put("later");
    }

    fn restore_command(&self, file: &Path, name: &str) -> Command {
        let mut restore = command(DRIFTLESS);
        restore.args([
            "snapshot",
            "restore",
            "--name",
            name,
            "--initial-cluster-token",
            "members",
            "--keep-revisions",
        ]);
        restore.args(["--initial-cluster", &self.cluster.initial_cluster(3)]);
        restore.arg(file).arg("--data-dir").arg(self.cluster.data_dir(name));
        restore
    }
}

/// A command of `root` for a cluster.
pub(super) fn as_root(endpoints: &str, arguments: &[&str]) -> Command {
    let mut command = command(DRIFTLESS);
    command.args(arguments).args(["--endpoints", endpoints, "--timeout", "2"]);
    command.args(["--user", "root", "--password", PASSWORD]);
    command
}

/// Saves a snapshot, and reads it.
pub(super) fn saved(endpoints: &str, file: &Path) -> Backup {
    let save =
        || as_root(endpoints, &["snapshot", "save", file.to_str().unwrap()]).output().unwrap();
    // A busy machine may miss the timeout, and then gets a warning.
    succeeded(&eventually("a snapshot is saved", || {
        Some(save()).filter(|it| it.stderr.is_empty())
    }));
    Backup::of_snapshot(file, &LoadOptions::default()).unwrap()
}

/// Whether a cluster is a standby.
pub(super) fn is_standby(client: &Client) -> bool {
    let write =
        as_root(&client.endpoints, &["del", "no such key"]).arg("--timeout=1m").output().unwrap();
    String::from_utf8_lossy(&write.stderr).contains("is a standby")
}

async fn send(channel: ClientChannel, operation: Operation) -> Result<(), tonic::Status> {
    let (mut kv, mut leases) = (KvClient::new(channel.clone()), LeaseClient::new(channel.clone()));
    let mut auth = AuthClient::new(channel);
    match operation {
        Operation::Put { key, value, lease } => kv.put(put(key, value, lease)).await.map(drop),
        Operation::DeletePrefix(prefix) => kv.delete_range(delete(&prefix)).await.map(drop),
        Operation::Grant { id, ttl } => {
            leases.lease_grant(pb::LeaseGrantRequest { id, ttl }).await.map(drop)
        }
        Operation::Revoke(id) => leases.lease_revoke(pb::LeaseRevokeRequest { id }).await.map(drop),
        Operation::AddUser(name) => {
            let user =
                pb::AuthUserAddRequest { name, password: PASSWORD.into(), ..Default::default() };
            auth.user_add(user).await.map(drop)
        }
        Operation::GrantRoot => auth.user_grant_role(grant_root()).await.map(drop),
        Operation::DeleteUser(name) => {
            auth.user_delete(pb::AuthUserDeleteRequest { name }).await.map(drop)
        }
        Operation::EnableAuth => auth.auth_enable(pb::AuthEnableRequest {}).await.map(drop),
        Operation::DisableAuth => auth.auth_disable(pb::AuthDisableRequest {}).await.map(drop),
        Operation::Compact(revision) => {
            kv.compact(pb::CompactionRequest { revision, physical: false }).await.map(drop)
        }
    }
}

pub(super) fn put(key: String, value: Vec<u8>, lease: i64) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), value: value.into(), lease, ..Default::default() }
}

pub(super) fn delete(prefix: &str) -> pb::DeleteRangeRequest {
    let (key, range_end) = (prefix.to_owned().into(), format!("{prefix}~").into());
    pb::DeleteRangeRequest { key, range_end, prev_kv: false }
}

pub(super) fn grant_root() -> pb::AuthUserGrantRoleRequest {
    pb::AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() }
}
