//! Takes over the data directory of a member of etcd, before the node starts (docs/operators/migration.md).
//!
//! `agreement.rs` decides, `peers.rs` asks the other members, and `sockets.rs` serves clients and
//! `pages.rs` meanwhile.

mod agreement;
pub(crate) mod checks;
mod pages;
mod peers;
mod record;
mod sockets;

pub(crate) use peers::{ORIGIN_PATH, Peer, probe};
pub(crate) use record::Record;

use crate::config::{Endpoint, MemberConfig};
use crate::edge::{ClientPort, Encryption};
use crate::error::ServeError;
use agreement::{Origin, PeerProgram, Stage, Step, TakeoverState, View};
use checks::{cannot_write, check_files, check_folders, failed, room};
use driftless::{ClusterId, NodeId, Tls};
use driftless_backup::{Backup, BackupError, EtcdMember};
use driftless_etcd_files::schema::Member;
use driftless_member::data_dir::{EtcdDir, Reserved};
use pages::Pages;
use peers::{PeerEvent, PeerReport};
use sockets::Clients;
use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep_until};

/// How long a member listens for a running cluster before it loads a state that it would not need.
const LOAD_DELAY: Duration = Duration::from_millis(50);
/// How often a member says what it waits for.
const REMINDER_INTERVAL: Duration = Duration::from_secs(30);
/// Clients wait in the queue of the port for this long, even if only the operator can end the wait.
const QUEUE_TIME: Duration = Duration::from_secs(3);
/// Further members in the reports of others are ignored.
const MEMBERS_MAX: usize = 256;

/// A member that starts without a state, and receives that of the donor.
pub(crate) struct Joiner {
    pub(crate) cluster_id: ClusterId,
    pub(crate) node_id: NodeId,
    pub(crate) addresses: BTreeMap<NodeId, String>,
}

/// The ports of the member.
pub(crate) struct Ports<'a> {
    pub(crate) peers: Vec<ClientPort>,
    /// The server uses these next, so that no client is refused in between.
    pub(crate) clients: &'a [ClientPort],
    pub(crate) operators: &'a [ClientPort],
    pub(crate) connections_max: usize,
}

/// Waits until the cluster can be taken over. `None` if this member is the donor: its directory then
/// has the state. `waits` is called when the member has done all that it can alone.
pub(crate) async fn take_over(
    config: &MemberConfig,
    directory: EtcdDir,
    tls: &Tls,
    ports: Ports<'_>,
    waits: impl Fn(),
) -> Result<Option<Joiner>, ServeError> {
    let (sender, news) = mpsc::channel(MEMBERS_MAX);
    let mut takeover = Takeover::open(config, directory, tls, sender)?;
    for port in ports.peers {
        let (own, news) = (takeover.own.subscribe(), takeover.news.clone());
        takeover.tasks.spawn(peers::answer(port, own, news));
    }
    let clients = takeover.clients.subscribe();
    let (pages, connections_max) = (takeover.pages.subscribe(), ports.connections_max / 2);
    let page = move |path: &str, _: &[u8]| pages.borrow().respond(path);
    // A client with TLS may ask for metrics. etcd has the same pages at its client port.
    let is_plain = |port: &&ClientPort| matches!(port.encryption, Encryption::None);
    let (probes, encrypted): (Vec<_>, Vec<_>) = ports.operators.iter().partition(is_plain);
    let mut served: Vec<Pin<Box<dyn Future<Output = ()> + Send + '_>>> = Vec::new();
    for port in probes {
        served.push(Box::pin(sockets::serve_pages(port, page.clone())));
    }
    for port in ports.clients.iter().chain(encrypted) {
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
        result = takeover.run(news, waits) => result,
        never = served => never,
    };
    // The node needs the peer ports.
    takeover.tasks.shutdown().await;
    result
}

struct Takeover<'a> {
    config: &'a MemberConfig,
    tls: &'a Tls,
    directory: Arc<EtcdDir>,
    files: Arc<EtcdMember>,
    own: watch::Sender<PeerReport>,
    view: View,
    /// The members in the own log, and those that only other logs have.
    members: BTreeMap<u64, Member>,
    /// Why members do not answer.
    silent: BTreeMap<u64, String>,
    /// The highest term of any member.
    term: u64,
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
        // What this member reports must survive a power failure, although etcd may have been killed.
        EtcdDir::sync_log(&log).map_err(|error| cannot_write(config, error))?;
        check_folders(config, &directory)?;
        let (cluster_id, id) = (files.log.metadata.cluster_id, files.log.metadata.node_id);
        let mut stage = match directory.vote().map_err(|error| cannot_write(config, error))? {
            Some(member) => Stage::Voted(member),
            None if directory.is_fenced() => Stage::Fenced,
            None => Stage::Loading,
        };
        if config.force_new_cluster {
            files.members.retain(|member| member.id == id);
            files.members.iter_mut().for_each(|member| member.is_learner = false);
            files.voters = vec![vec![id]];
            let record = directory.origin().and_then(|text| Record::parse(&text));
            if let Some(Record { origin, .. }) = record.filter(|it| it.origin.index > files.last.1)
            {
                log::warn!(
                    "--force-new-cluster: the log of this member ends with entry {}, but that of etcd had \
                     {}. Another member may have the missing writes: see {}",
                    files.last.1,
                    origin.index,
                    pages::MANUAL
                );
            }
            if matches!(stage, Stage::Voted(_)) {
                stage = Stage::Fenced;
            }
        }
        // After the fence, a refusal would leave neither program.
        if !directory.is_fenced() {
            check_files(config, &directory, &files)?;
        }
        log::info!(
            "{} has the data of etcd: member {id:x} of cluster {cluster_id:x}, whose log ends with \
             entry {} of term {}",
            config.data_dir.display(),
            files.last.1,
            files.last.0
        );
        let term = files.log.hard_state.term.max(files.last.0);
        let origin = directory.origin().and_then(|text| Some(Record::parse(&text)?.origin));
        let standing = TakeoverState {
            stage,
            last: files.last,
            voters: files.voters.clone(),
            committed: (files.committed(), files.revision),
            origin: origin.filter(|_| stage == Stage::Voted(id)),
        };
        let report = PeerReport { cluster_id, id, term, standing, members: files.members.clone() };
        let mut this = Self {
            config,
            tls,
            directory: Arc::new(directory),
            files: Arc::new(files),
            own: watch::Sender::new(report.clone()),
            view: View { own: id, members: BTreeMap::new() },
            members: BTreeMap::new(),
            silent: BTreeMap::new(),
            term,
            clients: watch::Sender::new(Clients::Queue),
            held_since: None,
            pages: watch::Sender::default(),
            reserved: None,
            news,
            tasks: JoinSet::new(),
        };
        this.learn_report(report);
        Ok(this)
    }

    async fn run(
        &mut self,
        mut news: mpsc::Receiver<PeerEvent>,
        waits: impl Fn(),
    ) -> Result<Option<Joiner>, ServeError> {
        let config = self.config;
        let (mut loading, mut state) = (None::<JoinHandle<Result<Backup, BackupError>>>, None);
        let load_at = Instant::now() + LOAD_DELAY;
        let (mut remind_at, mut was_ready) = (load_at + Duration::from_secs(1), false);
        loop {
            match self.view.next_step() {
                // Without room for all that etcd's database could contain, its keys are read first.
                Step::Join(_) if !self.has_room(2 * self.files.database_bytes()) => {}
                Step::Fence | Step::Join(_) if !self.directory.is_fenced() => {
                    self.on_disk(EtcdDir::fence).await?;
                    log::info!(
                        "a majority is migrated: etcd cannot start in this directory any more"
                    );
                    self.set_stage(Stage::Fenced);
                    continue;
                }
                Step::Vote(member) if member != self.view.own => {
                    self.vote(member).await?;
                    continue;
                }
                Step::Vote(_) | Step::Bootstrap if state.is_some() => {
                    self.clients.send_replace(Clients::Queue);
                    return self.found(state.expect("the condition")).await.map(|()| None);
                }
                Step::Join(origin) => {
                    self.set_origin(origin).await?;
                    return Ok(Some(self.joiner()));
                }
                Step::Wait | Step::Fence | Step::Vote(_) | Step::Bootstrap => {}
            }
            self.direct_clients();
            let is_forwarding = matches!(*self.clients.borrow(), Clients::Forward(_));
            let is_loaded = self.own.borrow().standing.stage != Stage::Loading;
            let is_ready = is_loaded && (is_forwarding || self.view.needs_next_migration());
            self.pages
                .send_replace(Pages { is_ready, status: (!is_forwarding).then(|| self.status()) });
            if !was_ready && is_ready {
                was_ready = true;
                let how = if is_forwarding {
                    "they are forwarded to etcd"
                } else {
                    "they wait until the next member is migrated, because neither side has a majority"
                };
                log::info!("ready to serve client requests: {how}");
                waits();
            }
            tokio::select! {
                Some(news) = news.recv() => self.learn(news),
                () = sleep_until(load_at), if loading.is_none() && state.is_none() => {
                    let (files, values) = (Arc::clone(&self.files), self.directory.member());
                    loading = Some(spawn_blocking(move || files.load(&values, true)));
                }
                loaded = async { loading.as_mut().expect("the condition").await }, if loading.is_some() => {
                    let loaded = loaded.expect("loading does not panic");
                    let loaded = loaded.map_err(|error| failed(config, error))?;
                    log::info!("read {} keys at revision {}", loaded.key_count(), loaded.revision());
                    if !self.directory.is_fenced() {
                        self.reserved = None;
                        self.reserve(loaded.snapshot_bytes()).map_err(|error| cannot_write(config, error))?;
                        self.set_stage(Stage::Waiting);
                    }
                    (loading, state) = (None, Some(loaded));
                }
                () = sleep_until(remind_at), if state.is_some() => {
                    log::info!("{}", self.reason_to_wait());
                    remind_at = Instant::now() + REMINDER_INTERVAL;
                    waits();
                }
            }
        }
    }

    fn reserve(&mut self, state_bytes: u64) -> io::Result<()> {
        self.reserved = Some(room(self.config, &self.directory, state_bytes)?.reserve()?);
        Ok(())
    }

    fn has_room(&mut self, state_bytes: u64) -> bool {
        self.directory.is_fenced() || self.reserved.is_some() || self.reserve(state_bytes).is_ok()
    }

    async fn vote(&mut self, member: u64) -> Result<(), ServeError> {
        self.on_disk(move |directory| directory.set_vote(member)).await?;
        log::info!("voted for the log of {}", self.name(member));
        self.set_stage(Stage::Voted(member));
        Ok(())
    }

    async fn set_origin(&mut self, origin: Origin) -> Result<(), ServeError> {
        self.reserved = None;
        let members = self.members.values().cloned().collect();
        let text = Record { origin, members, cluster_version: self.files.cluster_version() }.text();
        self.on_disk(move |directory| directory.set_origin(&text)).await
    }

    async fn found(&mut self, mut state: Backup) -> Result<(), ServeError> {
        // After a restart, the terms of the others may not be known again.
        let stored = self.own.borrow().standing.origin;
        let (term, index, revision) = (self.term, self.files.last.1, state.revision());
        let origin = stored.unwrap_or(Origin { donor: self.view.own, term, index, revision });
        self.set_origin(origin).await?;
        self.vote(self.view.own).await?;
        self.own.send_modify(|own| own.standing.origin = Some(origin));
        log::info!("this member has the most up-to-date log of a majority, and creates the state");
        let (directory, id, term) = (Arc::clone(&self.directory), self.view.own, origin.term);
        let mut secret = [0; 32];
        getrandom::fill(&mut secret).map_err(|error| ServeError::System(error.into()))?;
        let created = spawn_blocking(move || {
            let target = directory.reserve().map_err(BackupError::Create)?;
            state.continue_cluster(id, term, secret, target).map(|()| state)
        });
        let state = created.await.expect("creating does not panic");
        let state = state.map_err(|error| failed(self.config, error))?;
        // Freeing a GB takes a second.
        spawn_blocking(move || drop(state));
        Ok(())
    }

    fn joiner(&self) -> Joiner {
        let address = |member: &Member| (NodeId(member.id), member.peer_urls.join(","));
        Joiner {
            cluster_id: ClusterId(self.own.borrow().cluster_id),
            node_id: NodeId(self.view.own),
            addresses: self.members.values().map(address).collect(),
        }
    }

    async fn on_disk(
        &self,
        change: impl FnOnce(&EtcdDir) -> io::Result<()> + Send + 'static,
    ) -> Result<(), ServeError> {
        let directory = Arc::clone(&self.directory);
        let changed = spawn_blocking(move || change(&directory)).await.expect("it does not panic");
        changed.map_err(|error| cannot_write(self.config, error))
    }

    /// Tells the other members. The stage must be on disk.
    fn set_stage(&mut self, stage: Stage) {
        self.own.send_modify(|own| own.standing.stage = stage);
        let standing = self.own.borrow().standing.clone();
        self.view.members.insert(self.view.own, PeerProgram::Migrated(standing));
    }

    fn learn(&mut self, news: PeerEvent) {
        match news {
            PeerEvent::Report(report) if report.id == self.view.own => {}
            PeerEvent::Report(report) => self.learn_report(report),
            PeerEvent::Running(id, origin) => {
                self.view.members.insert(id, PeerProgram::Running(origin));
            }
            PeerEvent::Etcd(id, client_urls) => {
                self.view.members.insert(id, PeerProgram::Etcd);
                self.members.entry(id).and_modify(|member| member.client_urls = client_urls);
            }
            PeerEvent::Silent(id, why) => {
                self.view.members.insert(id, PeerProgram::Nothing);
                self.silent.insert(id, why);
            }
        }
    }

    fn learn_report(&mut self, report: PeerReport) {
        let is_alone = self.config.force_new_cluster && report.id != self.view.own;
        for member in report.members {
            if is_alone
                || self.members.len() >= MEMBERS_MAX
                || self.members.contains_key(&member.id)
            {
                continue;
            }
            if member.id != self.view.own {
                self.view.members.insert(member.id, PeerProgram::Nothing);
                let (own, news) = (self.own.subscribe(), self.news.clone());
                self.tasks.spawn(peers::ask(member.clone(), self.tls.clone(), own, news));
            }
            self.members.insert(member.id, member);
        }
        if report.id == self.view.own || self.members.contains_key(&report.id) {
            self.term = self.term.max(report.term);
            self.view.members.insert(report.id, PeerProgram::Migrated(report.standing));
        }
    }

    /// Without a majority, etcd would end the watches of clients. So they wait here instead.
    fn direct_clients(&mut self) {
        let serves = self.view.etcd_has_majority();
        let is_etcd =
            |member: &&Member| self.view.members.get(&member.id) == Some(&PeerProgram::Etcd);
        let etcd = self.members.values().filter(is_etcd).filter(|it| serves && !it.is_learner);
        let urls = etcd.flat_map(|member| &member.client_urls);
        let urls = urls.filter_map(|url| Endpoint::parse("advertise-client-urls", url).ok());
        let targets: Vec<_> = urls.filter(|url| !self.is_own(url)).collect();
        let is_held = targets.is_empty() && !self.view.is_loading();
        self.held_since = is_held.then(|| self.held_since.unwrap_or_else(Instant::now));
        let clients = match self.held_since {
            _ if !targets.is_empty() => Clients::Forward(targets),
            Some(since) if since.elapsed() >= QUEUE_TIME => Clients::Answer,
            _ => Clients::Queue,
        };
        self.clients.send_if_modified(|known| std::mem::replace(known, clients.clone()) != clients);
    }

    /// Other members may advertise an address of the machine itself, such as `localhost:2379`.
    fn is_own(&self, url: &Endpoint) -> bool {
        let own =
            || self.config.listen_client_urls.iter().chain(&self.config.advertise_client_urls);
        let Endpoint::Tcp(tcp) = url else { return own().any(|own| own == url) };
        let is_local =
            tcp.is_unspecified() || ["localhost", "127.0.0.1", "[::1]"].contains(&tcp.host_name());
        let has_port = |own: &Endpoint| matches!(own, Endpoint::Tcp(own) if own.port == tcp.port);
        own().any(|own| own == url || is_local && has_port(own))
    }
}
