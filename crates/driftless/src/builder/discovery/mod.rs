//! Starting a member that knows only its own address and the initial members. `decision.rs` chooses its ID and its way
//! into the cluster. This file has the sockets and the marks in the data directory.

mod decision;
#[cfg(test)]
mod tests;

use crate::admin::marks::{self, Mark};
use crate::builder::discovery::decision::{Applicant, Start, Step, is_same};
use crate::builder::{Builder, Origin};
use crate::cluster_id::ClusterId;
use crate::error::StartError;
use crate::net::address;
use crate::net::inquiry::{
    Answer, INQUIRY_TIMEOUT, InquiryHandler, Question, Standing, answer, inquire, read_magic,
};
use crate::net::listen::{Accepted, PeerListener};
use crate::net::security::Security;
use crate::running::block_on_own_thread;
use crate::storage::disk::create_directory;
use crate::storage::owner_of;
use driftless_node::log::{Identity, OpenError};
use driftless_node::raft::NodeId;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The pause between two rounds of inquiries.
const PAUSE: Duration = Duration::from_millis(100);
/// A start that waits logs its reason after this time, and then at this interval.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);
/// The most inquiries that a process without data answers at once.
const INQUIRIES_MAX: usize = 256;

impl<M> Builder<M> {
    /// Configures a member by its own peer address instead of an ID, so that all members can run the same code. Give
    /// each of them the same list of initial [`members`](Self::members), and keep that list when the cluster grows.
    ///
    /// With data in `directory`, the member resumes. Otherwise [`start`](Self::start) asks the initial members, and
    /// **blocks without a time limit** until one of these cases applies. Meanwhile, it logs what it waits for.
    ///
    /// | case | start |
    /// |---|---|
    /// | All initial members answer that they know of no cluster. | They bootstrap one. Their IDs are those of the list. |
    /// | The cluster has no member with this address. | The member joins under an unused ID, if that is [allowed](Self::allow_joins). |
    /// | The cluster has a member with this address, which has therefore lost its disk. | The member replaces that disk, but only after `driftless app replace-disk` or with [`replace_lost_disk`](Self::replace_lost_disk). |
    ///
    /// The loss of all initial members' disks looks like a first start. `docs/library/kubernetes.md` has a complete example.
    pub fn at_address(
        address: impl Into<String>,
        cluster: impl Into<ClusterId>,
        directory: impl Into<PathBuf>,
        machine: M,
    ) -> Self {
        Self {
            own_address: Some(address.into()),
            ..Self::new(NodeId(1), cluster, directory, machine)
        }
    }

    /// For a builder without an ID: chooses the ID, the members and the origin.
    pub(super) fn discover(&mut self) -> Result<(), StartError> {
        let Some(own) = self.own_address.clone() else { return Ok(()) };
        self.check_for_discovery(&own)?;
        self.reload_changed_certificates()?;
        let owner = match owner_of(&self.directory) {
            Ok(owner) => owner,
            Err(OpenError::RestoreInterrupted) => None,
            Err(error) => {
                return Err(StartError::Data { directory: self.directory.clone(), error });
            }
        };

        let discovery = Discovery {
            cluster: self.cluster_id,
            directory: self.directory.clone(),
            listen: self.listen.clone(),
            security: self.security.clone(),
        };
        let applicant = Applicant {
            address: own.clone(),
            initial: self.members.iter().map(|(id, address)| (id.0, address.clone())).collect(),
            replaces_lost_disk: self.origin == Origin::ReplaceDisk,
            starts_from_file: matches!(self.origin, Origin::Export(_)),
            ..Applicant::default()
        };
        let (id, start) = block_on_own_thread("discovery", async move {
            let listener = discovery.bind(&applicant.address).await?;
            match owner {
                Some((_, id)) => Ok((id.0, None)),
                None => discovery.run(applicant, listener).await.map(|(id, it)| (id, Some(it))),
            }
        })
        .map_err(StartError::System)??;

        let by_id = |members: BTreeMap<u64, String>| -> BTreeMap<NodeId, String> {
            let known = members.into_iter().filter(|(_, address)| !address.is_empty());
            known.map(|(id, address)| (NodeId(id), address)).collect()
        };
        self.origin = match (start, std::mem::replace(&mut self.origin, Origin::Bootstrap)) {
            (None, _) => Origin::Join,
            (Some(Start::Bootstrap), export @ Origin::Export(_)) => export,
            (Some(Start::Bootstrap), _) => Origin::Bootstrap,
            (Some(Start::Join(members)), _) => {
                self.members.clear();
                self.added_to = by_id(members);
                Origin::Join
            }
            (Some(Start::ReplaceDisk { members, is_learner }), _) => {
                self.members = by_id(members);
                if is_learner {
                    self.added_to = self.members.clone();
                }
                Origin::ReplaceDisk
            }
        };
        self.node_id = NodeId(id);
        self.options.raft.id = self.node_id;
        // The list may have this address for a member that was removed.
        self.members.retain(|other, address| other.0 == id || !is_same(address, &own));
        self.members.entry(self.node_id).or_insert(own);
        Ok(())
    }

    /// Warns if the data directory has another address for this member. Its next start with an empty disk would join.
    pub(super) fn check_own_address(&self, identity: &Identity) {
        if let Some(own) = &self.own_address
            && let Some(stored) = identity.cluster.addresses.get(&self.node_id)
            && !is_same(own, stored)
        {
            log::warn!(
                "this process has the address {own}, but its data directory belongs to the member at {}: \
                 check the address and the volume, or remove that member and let it join again",
                stored.escape_debug()
            );
        }
    }

    /// Finds the mistakes for which the start would otherwise wait, or fail after it has changed the cluster.
    fn check_for_discovery(&mut self, own: &str) -> Result<(), StartError> {
        if matches!(self.origin, Origin::Join | Origin::Through(_)) || self.options.witness {
            return Err(StartError::Host(
                "`Builder::at_address` decides how the member joins: use `Builder::new` with `join`, \
                 `join_through` or `witness`",
            ));
        }
        if self.members.is_empty() {
            return Err(StartError::Host(
                "`Builder::at_address` needs the initial members: list them with `Builder::members`",
            ));
        }
        if address::parse(own).next().is_none() || !address::parse(own).all(|it| it.is_complete()) {
            return Err(StartError::MemberAddress { address: own.to_owned() });
        }
        self.check_settings()
    }
}

/// The settings of a start that has no ID yet.
struct Discovery {
    cluster: ClusterId,
    directory: PathBuf,
    listen: Option<String>,
    security: Option<Arc<dyn Security>>,
}

impl Discovery {
    /// Listens for peers. The member's own name may be unknown yet, or still have an earlier address.
    async fn bind(&self, own: &str) -> Result<PeerListener, StartError> {
        let first = address::parse(own).next().expect("the address was checked");
        let has_name = self.listen.is_none() && first.has_host_name();
        let mut waiting = Waiting::new();
        loop {
            let address = self.listen.as_deref().unwrap_or(first.text);
            match PeerListener::bind(address, self.security.as_deref()) {
                Err(StartError::Listen { error, .. }) if has_name && may_pass(&error) => {
                    waiting
                        .pause(format!("the name {address} leads to no address here: {error}"))
                        .await;
                }
                bound => return bound,
            }
        }
    }

    /// Asks and answers until the way to start is known.
    async fn run(
        &self,
        mut applicant: Applicant,
        listener: PeerListener,
    ) -> Result<(u64, Start), StartError> {
        let failed = |error| StartError::Directory { directory: self.directory.clone(), error };
        create_directory(&self.directory).map_err(failed)?;
        self.read_marks(&mut applicant).map_err(failed)?;
        let (standing, published) = watch::channel(applicant.standing());
        tokio::select! {
            chosen = self.choose(applicant, standing) => chosen.map_err(failed),
            never = self.answer_inquiries(listener, published) => match never {},
        }
    }

    async fn choose(
        &self,
        mut applicant: Applicant,
        standing: watch::Sender<Standing>,
    ) -> io::Result<(u64, Start)> {
        let mut waiting = Waiting::new();
        loop {
            // The operator may add a mark at any time.
            self.read_marks(&mut applicant)?;
            standing.send_replace(applicant.standing());
            match self.ask_initial_members(&mut applicant).await {
                Step::Start(id, start) => return Ok((id, start)),
                Step::Store(intent) => marks::write_intent(&self.directory, intent)?,
                Step::Wait(why) => waiting.pause(why).await,
                Step::Apply { id, leader } => {
                    let learner = Some((id, applicant.address.clone()));
                    let why = match self.ask(leader.clone(), learner).await {
                        Ok(_) => format!("it has asked the leader at {leader} to add it"),
                        Err(why) => format!("the leader at {leader} has not added it: {why}"),
                    };
                    waiting.pause(why).await;
                }
            }
        }
    }

    fn read_marks(&self, applicant: &mut Applicant) -> io::Result<()> {
        applicant.intent = marks::read_intent(&self.directory)?;
        let mark = marks::read(&self.directory)?;
        applicant.is_marked_as_replacement = matches!(mark, Some(Mark::ReplaceDisk));
        applicant.is_marked_for_restore = matches!(mark, Some(Mark::StartFrom(_)));
        Ok(())
    }

    /// One round of inquiries. It waits for a silent member only if the other answers allow no step.
    async fn ask_initial_members(&self, applicant: &mut Applicant) -> Step {
        let mut inquiries = JoinSet::new();
        for address in applicant.others().cloned() {
            let answer = self.ask(address.clone(), None);
            inquiries.spawn(async move { (address, answer.await) });
        }
        let mut answers = BTreeMap::new();
        let mut step = applicant.decide(&answers);
        while matches!(step, Step::Wait(_))
            && let Some(joined) = inquiries.join_next().await
        {
            let (address, answer) = joined.expect("an inquiry does not panic");
            applicant.note(&answer);
            answers.insert(address, answer);
            step = applicant.decide(&answers);
        }
        step
    }

    fn ask(
        &self,
        address: String,
        learner: Option<(u64, String)>,
    ) -> impl Future<Output = Answer> + Send + use<> {
        let question = Question { cluster: self.cluster.0, learner };
        let security = self.security.clone();
        async move { inquire(&address, &question, security.as_deref()).await }
    }

    /// Closes all connections other than inquiries. Members repeat their hellos.
    async fn answer_inquiries(
        &self,
        listener: PeerListener,
        standing: watch::Receiver<Standing>,
    ) -> Infallible {
        let cluster = self.cluster.0;
        let handler: Arc<InquiryHandler> = Arc::new(Box::new(move |question| {
            let is_own = question.cluster == cluster;
            let standing = if is_own { standing.borrow().clone() } else { Standing::OtherCluster };
            Box::pin(std::future::ready(Ok(standing)))
        }));
        let mut connections = JoinSet::new();
        loop {
            let Ok(accepted) = listener.accept().await else {
                sleep(PAUSE).await;
                continue;
            };
            while connections.try_join_next().is_some() {}
            if connections.len() < INQUIRIES_MAX {
                let answering = answer_one(accepted, self.security.clone(), handler.clone());
                connections.spawn(timeout(INQUIRY_TIMEOUT, answering));
            }
        }
    }
}

async fn answer_one(
    accepted: Accepted,
    security: Option<Arc<dyn Security>>,
    handler: Arc<InquiryHandler>,
) -> io::Result<()> {
    let Accepted { mut stream, uses_tls, .. } = accepted;
    if let Some(security) = security.filter(|_| uses_tls) {
        let from = stream.peer_addr().ok().map(|address| address.ip());
        let mut stream = security.accept(stream, from).await?;
        read_magic(&mut stream).await?;
        return answer(&mut stream, &handler).await;
    }
    read_magic(&mut stream).await?;
    answer(&mut stream, &handler).await
}

/// Whether a failure to listen on a host name may end by itself.
fn may_pass(error: &io::Error) -> bool {
    use io::ErrorKind::{AddrInUse, PermissionDenied, Unsupported};
    !matches!(error.kind(), AddrInUse | PermissionDenied | Unsupported)
}

/// The pauses of a start, and its warnings.
struct Waiting {
    warn_at: Instant,
    interval: Duration,
}

impl Waiting {
    fn new() -> Self {
        Self { warn_at: Instant::now() + WARNING_INTERVAL, interval: WARNING_INTERVAL }
    }

    async fn pause(&mut self, why: String) {
        if self.warn_at <= Instant::now() {
            // Parts of the text are from other processes.
            log::warn!("the start of this member waits: {}", why.replace(char::is_control, " "));
            self.interval = (2 * self.interval).min(6 * WARNING_INTERVAL);
            self.warn_at = Instant::now() + self.interval;
        }
        sleep(PAUSE).await;
    }
}
