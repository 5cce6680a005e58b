//! Takes over the data directory of a member of etcd, before the node starts (docs/operators/migration.md).
//!
//! The package `takeover` decides, and this file carries out its steps. `peers.rs` asks the other members,
//! `hashes.rs` compares their keys, and `sockets.rs` serves clients and `pages.rs` meanwhile.

pub(crate) mod checks;
mod clients;
pub(crate) mod hashes;
mod loading;
pub(crate) mod messages;
mod news;
mod pages;
pub(crate) mod peers;
mod requests;
mod sockets;

pub(crate) use peers::{Peer, probe};

use crate::config::MemberConfig;
use crate::edge::ClientPort;
use crate::error::ServeError;
use checks::{cannot_open, cannot_write, check_files, check_folders, failed, space_reservation};
use driftless::Tls;
use driftless_backup::{Backup, BackupError, EtcdMember};
use driftless_etcd_files::schema::Member;
use driftless_server_data::data_dir::{ClusterEntry, EtcdDir, Reserved};
use driftless_takeover::{self as protocol, Mark, NodeLog, Promise, Remedy, Step, Successor, View};
use hashes::Hashes;
use loading::Loader;
use messages::Messages;
use pages::Pages;
use peers::{PeerEvent, PeerReport};
use sockets::Clients;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep_until};

/// The speed at which a slow donor writes its state.
const CREATED_BYTES_PER_SECOND: u64 = 20_000_000;
/// Further members in the reports of others are ignored.
const MEMBERS_MAX: usize = 256;

/// A member whose node can start.
pub(crate) struct TakenOver {
    /// The members of etcd, which the node knows only once it has the state.
    pub(crate) members: Vec<Member>,
    /// The index of the cluster's first snapshot. The takeover ends when a later entry is committed.
    pub(crate) first_index: u64,
    /// How long the donor may still need to write that snapshot.
    pub(crate) creation_time: Duration,
    /// Whether `--force-new-cluster` has removed members, which may have had later writes.
    pub(crate) is_recovery: bool,
    /// Keeps a hand-back out until the node has its own lock.
    pub(crate) _files: Arc<EtcdMember>,
}

/// The state that the member reports to the service manager.
#[derive(Clone, Copy)]
pub(crate) enum Readiness {
    /// The member has done all that it can alone.
    Ready,
    /// The rollout must not continue.
    Blocked,
}

/// The ports of the member.
pub(crate) struct Ports<'a> {
    pub(crate) peers: Vec<ClientPort>,
    /// The server uses these next, so that no client is refused in between.
    pub(crate) clients: &'a [ClientPort],
    pub(crate) operators: &'a [ClientPort],
    pub(crate) connections_max: usize,
}

/// Waits until the member has created or joined a cluster.
pub(crate) async fn take_over(
    config: &MemberConfig,
    directory: EtcdDir,
    tls: &Tls,
    ports: Ports<'_>,
    announce: impl Fn(Readiness),
) -> Result<TakenOver, ServeError> {
    let (sender, news) = mpsc::channel(MEMBERS_MAX);
    let mut takeover = Takeover::open(config, directory, tls, sender)?;
    for port in ports.peers {
        let (own, news) = (takeover.own.subscribe(), takeover.news.clone());
        takeover.tasks.spawn(peers::answer(port, own, takeover.hashes.clone(), news));
    }
    let clients = takeover.clients.subscribe();
    let (pages, connections_max) = (takeover.pages.subscribe(), ports.connections_max / 2);
    let page =
        move |path: String, _: bytes::Bytes| std::future::ready(pages.borrow().respond(&path));
    let mut served: Vec<Pin<Box<dyn Future<Output = ()> + Send + '_>>> = Vec::new();
    for port in ports.operators {
        let page = page.clone();
        let serve = move |connection| sockets::serve_page(connection, true, page.clone());
        served.push(Box::pin(sockets::serve_connections(port, serve)));
    }
    for port in ports.clients {
        served.push(Box::pin(sockets::forward(
            port,
            clients.clone(),
            connections_max,
            page.clone(),
        )));
    }
    let served = std::future::poll_fn(|context| {
        served.retain_mut(|port| port.as_mut().poll(context).is_pending());
        std::task::Poll::Pending
    });
    let result = tokio::select! {
        result = takeover.run(news, announce) => result,
        never = served => never,
    };
    // The node needs the peer ports.
    takeover.tasks.shutdown().await;
    result
}

struct Takeover<'a> {
    config: &'a MemberConfig,
    tls: &'a Tls,
    id: u64,
    directory: Arc<EtcdDir>,
    files: Arc<EtcdMember>,
    hashes: Arc<Hashes>,
    /// The members whose keys are being compared, and whether the first attempt has ended.
    compared: BTreeMap<u64, bool>,
    /// Whether `--force-new-cluster` removes members.
    is_recovery: bool,
    /// The log of the node, if the member has joined a cluster before.
    node: Option<NodeLog>,
    view: View,
    own: watch::Sender<PeerReport>,
    /// The members in the own log, and those that only other logs have.
    members: BTreeMap<u64, Member>,
    /// Why questions or handshakes fail.
    failures: BTreeMap<u64, String>,
    /// An error if the own peer URL leads here, but carries only HTTP. `None` before the first attempt.
    own_path: Option<Result<(), String>>,
    /// The members whose handshake has arrived, and whether it was that of a node.
    callers: BTreeSet<(u64, bool)>,
    clients: watch::Sender<Clients>,
    /// Since when clients are served only after the operator has acted.
    held_since: Option<Instant>,
    pages: watch::Sender<Pages>,
    /// The space for the state and the log, once the member has it.
    reserved: Option<Reserved>,
    news: mpsc::Sender<PeerEvent>,
    tasks: JoinSet<()>,
}

impl<'a> Takeover<'a> {
    fn open(
        config: &'a MemberConfig,
        directory: EtcdDir,
        tls: &'a Tls,
        news: mpsc::Sender<PeerEvent>,
    ) -> Result<Self, ServeError> {
        let log = directory.log(config.wal_dir.as_deref());
        let files = EtcdMember::open(&directory.database(), &log);
        let mut files = files.map_err(|error| failed(config, error))?;
        // The state that this member reports must survive a power failure, although etcd may have been
        // killed.
        EtcdDir::sync_log(&log).map_err(|error| cannot_write(config, error))?;
        if let Some(warning) = check_folders(config, &directory)? {
            log::warn!("{warning}");
        }
        let (cluster_id, id) = (files.log.metadata.cluster_id, files.log.metadata.node_id);
        let is_recovery = config.force_new_cluster && files.members.len() > 1;
        if config.force_new_cluster {
            files.members.retain(|member| member.id == id);
            files.members.iter_mut().for_each(|member| member.is_learner = false);
            files.voters = vec![vec![id]];
        }
        // After the fence, a refusal would leave neither program.
        if !directory.is_fenced() {
            check_files(config, &directory, &files)?;
        }
        let mut found =
            directory.files(files.summary()).map_err(|error| cannot_open(config, error))?;
        if config.force_new_cluster {
            // The member alone is the cluster now, and continues with the better one of its two logs.
            found.stored = Promise { term: found.stored.term, ..Promise::default() };
        }
        let (view, node) = (checks::first_view(&directory, &files, &found), found.node);
        log::info!(
            "{} has the data of etcd: member {id:x} of cluster {cluster_id:x}, whose log ends with \
             entry {} of term {}",
            config.data_dir.display(),
            files.last.1,
            files.last.0
        );
        let earlier = directory.record().cluster.filter(|_| config.force_new_cluster);
        if let Some(cluster) =
            earlier.filter(|it| it.first.index - 1 > view.report().promise.last.index)
        {
            log::warn!(
                "--force-new-cluster: the log of this member is shorter than that of another one, which \
                 had {} entries and may have the missing writes: see {}",
                cluster.first.index - 1,
                messages::MANUAL
            );
        }
        let members = files.members.clone();
        let report =
            PeerReport { cluster_id, id, report: view.report().clone(), members: members.clone() };
        let files = Arc::new(files);
        let mut this = Self {
            config,
            tls,
            id,
            directory: Arc::new(directory),
            hashes: Arc::new(Hashes::new(Arc::clone(&files))),
            compared: BTreeMap::new(),
            files,
            is_recovery,
            node,
            view,
            own: watch::Sender::new(report),
            members: BTreeMap::new(),
            failures: BTreeMap::new(),
            own_path: None,
            callers: BTreeSet::new(),
            clients: watch::Sender::new(Clients::Queue),
            held_since: None,
            pages: watch::Sender::default(),
            reserved: None,
            news,
            tasks: JoinSet::new(),
        };
        this.learn_members(members);
        // With room for all that etcd's database could contain, the member can join without reading it.
        if !this.view.is_fenced() && this.reserve(this.files.database_bytes()).is_ok() {
            this.view.set_has_room();
        }
        Ok(this)
    }

    /// Takes the steps that the view decides on, and waits for news whenever it has none.
    async fn run(
        &mut self,
        mut news: mpsc::Receiver<PeerEvent>,
        announce: impl Fn(Readiness),
    ) -> Result<TakenOver, ServeError> {
        // Two tasks read etcd's files: one the marks of its log, and one its keys.
        let mut marks = self.read_marks();
        let mut has_all_marks = false;
        let mut loader = Loader::new(Arc::clone(&self.files), self.directory.member());
        let mut state = None;
        let mut messages = Messages::new();

        loop {
            if let Some(taken_over) = self.take_steps(&mut state).await? {
                return Ok(taken_over);
            }

            self.publish_report();
            self.direct_clients();
            let is_ready = self.publish_pages();
            if is_ready && !messages.was_ready {
                messages.was_ready = true;
                self.log_readiness();
                announce(Readiness::Ready);
            }

            tokio::select! {
                Some(news) = news.recv() => self.learn(news),
                batch = marks.recv(), if !has_all_marks => {
                    has_all_marks = batch.is_none();
                    self.view.extend_history(|history| history.add_log(batch.unwrap_or_default()));
                }
                loaded = loader.load(), if state.is_none() => {
                    let loaded = loaded.map_err(|error| failed(self.config, error))?;
                    state = Some(self.accept_state(loaded).await?);
                }
                () = sleep_until(messages.check_at), if state.is_some() => {
                    self.explain_wait(&mut messages, &announce);
                }
            }

            // The history of a restored member also has the hash of its state.
            if has_all_marks && (state.is_some() || !self.is_restored()) {
                self.view.set_has_whole_history();
            }
            if state.is_some() && self.has_asked_all() && self.compared.values().all(|it| *it) {
                self.view.set_loaded();
            }
        }
    }

    /// Takes steps until the member must wait, or has a cluster. `state` has etcd's keys, once they are loaded.
    async fn take_steps(
        &mut self,
        state: &mut Option<Backup>,
    ) -> Result<Option<TakenOver>, ServeError> {
        loop {
            match self.view.advance() {
                Step::Wait => return Ok(None),
                Step::Fence => {
                    self.on_disk(EtcdDir::fence).await?;
                    log::info!(
                        "a majority is migrated: etcd cannot start in this directory any more"
                    );
                }
                Step::Vote(candidate) => {
                    let term = self.store_promise().await?;
                    log::info!("voted for the log of {} in term {term}", self.name(candidate));
                }
                Step::Create(cluster) => {
                    let state = state.take().expect("a candidate has loaded");
                    return self.create(cluster, state).await.map(Some);
                }
                Step::Join(cluster) => return self.join(cluster).await.map(Some),
            }
        }
    }

    fn log_readiness(&self) {
        let how = match *self.clients.borrow() {
            Clients::Forward(_) => "they are forwarded to etcd",
            _ => {
                "they wait until the next member is migrated, because neither side has a majority that answers"
            }
        };
        log::info!("ready to serve client requests: {how}");
    }

    /// Logs why the member waits. The service manager learns of a blocked rollout only if the reason has lasted.
    fn explain_wait(&self, messages: &mut Messages, announce: &impl Fn(Readiness)) {
        let has_lasted = messages.log(self.reason_to_wait(), self.waits_as_removed());
        if !self.is_blocked() {
            announce(Readiness::Ready);
        } else if has_lasted {
            announce(Readiness::Blocked);
        }
    }

    /// Reads the marks of etcd's log in the background.
    fn read_marks(&self) -> mpsc::Receiver<Vec<(u64, Mark)>> {
        let (sender, receiver) = mpsc::channel(1);
        let mut batches = checks::marks_of_log(self.config, &self.directory);
        spawn_blocking(move || batches.try_for_each(|batch| sender.blocking_send(batch)));
        receiver
    }

    /// Whether etcd's log has had no leader, as after `etcdutl snapshot restore`.
    fn is_restored(&self) -> bool {
        self.files.last.0 <= 1
    }

    /// Reserves the space for the state that the member has read.
    async fn accept_state(&mut self, state: Backup) -> Result<Backup, ServeError> {
        log::info!("read {} keys at revision {}", state.key_count(), state.revision());
        if self.is_restored() {
            let reader = state.reader();
            let hash = self.read_values(move || reader.hash_all()).await;
            let hash = hash.expect("the latest revision is readable").hash;
            self.view.extend_history(|history| history.add_restored_state(hash));
        }
        if !self.view.is_fenced() {
            self.reserve(state.snapshot_bytes())
                .map_err(|error| cannot_write(self.config, error))?;
        }
        self.view.set_has_room();
        Ok(state)
    }

    fn reserve(&mut self, state_bytes: u64) -> io::Result<()> {
        self.reserved = None;
        self.reserved =
            Some(space_reservation(self.config, &self.directory, state_bytes)?.reserve()?);
        Ok(())
    }

    /// Returns the promised term.
    async fn store_promise(&self) -> Result<u64, ServeError> {
        let (promise, wal_dir) = (self.view.report().promise, self.config.wal_dir.clone());
        self.on_disk(move |directory| directory.store(promise, wal_dir.as_deref())).await?;
        self.publish_report();
        Ok(promise.term)
    }

    /// Returns the promised term.
    async fn enter(&mut self, cluster: Successor) -> Result<u64, ServeError> {
        self.reserved = None;
        self.clients.send_replace(Clients::Queue);
        let term = self.store_promise().await?;
        let started = self.files.members.iter().filter(|member| !member.name.is_empty());
        let etcd_members = started.map(|member| member.id).collect();
        let entry =
            ClusterEntry { cluster, etcd_members, cluster_version: self.files.cluster_version() };
        let node = self.node.take();
        self.on_disk(move |directory| directory.enter_cluster(entry, node.as_ref())).await?;
        Ok(term)
    }

    async fn create(
        &mut self,
        mut cluster: Successor,
        mut state: Backup,
    ) -> Result<TakenOver, ServeError> {
        log::info!("this member has the most up-to-date log of a majority, and creates the state");
        let (mut secret, first_index) = ([0; 32], cluster.first.index);
        getrandom::fill(&mut secret).map_err(|error| ServeError::System(error.into()))?;
        cluster.id = state.successor_id(secret).map_err(|error| failed(self.config, error))?;
        let term = self.enter(cluster.clone()).await?;
        self.view.set_created(cluster);
        self.publish_report();
        let (directory, id) = (Arc::clone(&self.directory), self.id);
        let created = self.read_values(move || {
            let target = directory.reserve().map_err(BackupError::Create)?;
            state.continue_cluster(id, term - 1, secret, target).map(|()| state)
        });
        let state = created.await.map_err(|error| failed(self.config, error))?;
        // Freeing a GB takes a second.
        spawn_blocking(move || drop(state));
        Ok(self.taken_over(first_index))
    }

    async fn join(&mut self, cluster: Successor) -> Result<TakenOver, ServeError> {
        let first_index = cluster.first.index;
        let (term, directory) = (self.enter(cluster).await?, Arc::clone(&self.directory));
        let (cluster_id, id) = (self.files.log.metadata.cluster_id, self.id);
        let prepared = spawn_blocking(move || directory.prepare_node(cluster_id, id, term)).await;
        prepared.expect("it does not panic").map_err(|error| cannot_open(self.config, error))?;
        log::info!(
            "the cluster is taken over: this member receives the state or the entries that it lacks"
        );
        Ok(self.taken_over(first_index))
    }

    fn taken_over(&self, first_index: u64) -> TakenOver {
        let members = self.members.values().cloned().collect();
        let creation_time =
            Duration::from_secs(self.files.database_bytes() / CREATED_BYTES_PER_SECOND);
        TakenOver {
            members,
            first_index,
            creation_time,
            is_recovery: self.is_recovery,
            _files: Arc::clone(&self.files),
        }
    }

    /// Runs work on the loaded state, whose values are in etcd's database. A stop does not end that work, so
    /// it keeps the lock of the database.
    async fn read_values<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let files = Arc::clone(&self.files);
        spawn_blocking(move || (work(), files).0).await.expect("it does not panic")
    }

    async fn on_disk(
        &self,
        change: impl FnOnce(&EtcdDir) -> io::Result<()> + Send + 'static,
    ) -> Result<(), ServeError> {
        let directory = Arc::clone(&self.directory);
        let changed = spawn_blocking(move || change(&directory)).await.expect("it does not panic");
        changed.map_err(|error| cannot_write(self.config, error))
    }

    /// Tells the other members. The promise must be on disk.
    fn publish_report(&self) {
        let report = self.view.report();
        if self.own.borrow().report != *report {
            self.own.send_modify(|own| own.report = report.clone());
        }
    }

    /// Returns whether the member is ready.
    fn publish_pages(&self) -> bool {
        let is_forwarding = matches!(*self.clients.borrow(), Clients::Forward(_));
        let is_ready = self.view.report().stage != protocol::Stage::Loading
            && self.own_path.is_some()
            && !self.is_blocked()
            && (is_forwarding || self.has_asked_all() && self.view.needs_next_migration());
        self.pages
            .send_replace(Pages { is_ready, status: (!is_forwarding).then(|| self.status()) });
        is_ready
    }

    /// Until its first answer or failure, a member may be part of a majority of etcd, or have other keys.
    fn has_asked_all(&self) -> bool {
        let is_unasked = |id: &u64| {
            self.view.peer(*id) == Some(&protocol::Peer::Silent) && !self.failures.contains_key(id)
        };
        !self.members.keys().any(is_unasked)
    }

    /// Whether the migration of further members would not help.
    fn is_blocked(&self) -> bool {
        matches!(self.own_path, Some(Err(_))) || self.view.remedy() != Remedy::Migrate
    }
}
