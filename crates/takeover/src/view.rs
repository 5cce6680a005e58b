//! The next step of a member with etcd's files, derived from the reports of the others.
//!
//! It joins a cluster that continues its log, if there is one. Otherwise the members hold an election of
//! Raft (§5.2) in a term after etcd's. The winner is the *donor*: it creates a cluster from its log. The
//! members exchange whole reports instead of messages, so a report may be lost, repeated or outdated.

use crate::files::{Files, Promise, Rollback};
use crate::guard::Guard;
use crate::history::{Comparison, History, Successor};
use crate::position::Position;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The report of a waiting member to the others. The promise in it is durable.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Report {
    /// Whether it can become the donor, or has become it.
    pub stage: Stage,
    /// Its term, and the last entry that it has acknowledged.
    pub promise: Promise,
    /// The candidate for which this process has voted in that term.
    pub(crate) vote: Option<u64>,
    /// The last entry of its etcd log.
    pub(crate) log: Position,
    /// See [`EtcdLog::voters`](crate::internal::EtcdLog::voters).
    pub(crate) voters: Vec<Vec<u64>>,
    /// See [`EtcdLog::removed`](crate::internal::EtcdLog::removed).
    #[serde(default)]
    pub(crate) removed: Vec<u64>,
    pub(crate) history: History,
    /// The cluster whose state it has.
    pub(crate) offer: Option<Offer>,
    /// The clusters in whose log it has stored the last entry that it has acknowledged.
    pub(crate) rejoins: Vec<u64>,
    /// The clusters whose log the operator has deleted here.
    pub(crate) deleted: Vec<u64>,
    /// Whether a hand-back would accept it.
    pub(crate) can_roll_back: bool,
}

/// The progress of a member that waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Stage {
    /// It does not know yet whether it can read etcd's files.
    Loading,
    /// It has read them, and has reserved the disk space for their content.
    Loaded,
    /// It has won an election, and creates the cluster.
    Donor,
}

/// The cluster to which the node of a member belongs.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Offer {
    /// The cluster.
    pub cluster: Successor,
    /// The term of the node's last entry; 0 before it has received a snapshot.
    pub last_term: u64,
}

/// The program that runs at the peer URL of a member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Peer {
    /// Nothing answers.
    Silent,
    /// etcd.
    Etcd,
    /// Driftless, with etcd's files.
    Waiting(Box<Report>),
    /// A node of Driftless.
    Running {
        /// `None` unless this node has taken part in a takeover.
        offer: Option<Offer>,
        /// The voters, if the node knows them.
        voters: Vec<u64>,
        /// The members that its cluster has removed.
        removed: Vec<u64>,
    },
}

/// The step that the server must take. It publishes the [report](View::report) only afterwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing, until there is news.
    Wait,
    /// Lock etcd out.
    Fence,
    /// Store the promise, because the member has voted for this candidate.
    Vote(u64),
    /// Store the promise, create this cluster from etcd's files, and start the node. The server draws the ID.
    Create(Successor),
    /// Store the promise, and start a node of this cluster in the promised term, without a further vote in
    /// it. The node uses its earlier log if it has one, and otherwise an empty one.
    Join(Successor),
}

/// All members as one of them knows them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct View {
    pub(crate) id: u64,
    pub(crate) own: Report,
    /// All marks of the own log. The report has a sample.
    pub(crate) history: History,
    pub(crate) peers: BTreeMap<u64, Peer>,
    /// The members whose peer port has completed a handshake with this member.
    pub(crate) reached: BTreeSet<u64>,
    /// The members that have begun a handshake at this member's peer port.
    pub(crate) reached_by: BTreeSet<u64>,
    /// The clusters of which this member has a log.
    clusters: Vec<u64>,
    is_fenced: bool,
    has_room: bool,
    pub(crate) has_whole_history: bool,
}

impl View {
    /// The view of the member `id` when it starts.
    pub fn new(id: u64, files: &Files, history: History) -> Self {
        let promise = files.promise();
        let active = files.node.as_ref().map(|node| (node.cluster.id, Some(node.last)));
        let kept = files.kept.iter().map(|kept| (kept.cluster, kept.last));
        let kept = kept.filter(|kept| active.is_none_or(|active| active.0 != kept.0));
        let logs: Vec<_> = kept.chain(active).collect();
        let clusters_with = |condition: &dyn Fn(Option<Position>) -> bool| {
            logs.iter().filter(|(_, last)| condition(*last)).map(|(cluster, _)| *cluster).collect()
        };
        let sample = history.sample([].iter());
        let offer = files.node.as_ref().map(|node| {
            let mut cluster = node.cluster.clone();
            // Release 0.1.3 has stored no sample.
            if cluster.history == History::default() {
                cluster.history = sample.clone();
            }
            Offer { cluster, last_term: node.last.term }
        });
        let own = Report {
            stage: Stage::Loading,
            promise,
            vote: None,
            log: files.log.last,
            voters: files.log.voters.clone(),
            removed: files.log.removed.clone(),
            history: sample,
            offer,
            rejoins: clusters_with(&|last| last == Some(promise.last)),
            deleted: clusters_with(&|last| last.is_none()),
            can_roll_back: files.rollback() != Rollback::Refuse,
        };
        Self {
            id,
            own,
            history,
            peers: BTreeMap::new(),
            reached: BTreeSet::new(),
            reached_by: BTreeSet::new(),
            clusters: clusters_with(&|last| last.is_some()),
            is_fenced: files.is_fenced,
            has_room: files.is_fenced,
            has_whole_history: false,
        }
    }

    /// The report of this member to the others.
    pub fn report(&self) -> &Report {
        &self.own
    }

    /// The program that runs at the peer URL of another member.
    pub fn peer(&self, id: u64) -> Option<&Peer> {
        self.peers.get(&id)
    }

    /// Whether the own log has removed another member. That member may have the log of an abandoned majority,
    /// with the same cluster ID and a later term. etcd ignores it too.
    pub fn ignores(&self, id: u64) -> bool {
        !Guard::IgnoreRemovedMembers.check(id == self.id || !self.own.removed.contains(&id))
    }

    /// A member that knows this one to be removed. etcd stops when it hears that.
    pub(crate) fn removed_by(&self) -> Option<u64> {
        let others = self.peers.iter().map(|(id, peer)| (*id, peer.removed()));
        let mut all = others.chain([(self.id, &self.own.removed[..])]);
        all.find(|(_, removed)| removed.contains(&self.id)).map(|(id, _)| id)
    }

    /// Whether etcd is locked out.
    pub fn is_fenced(&self) -> bool {
        self.is_fenced
    }

    /// Records that the member has reserved the disk space for the state of a cluster.
    pub fn set_has_room(&mut self) {
        self.has_room = true;
    }

    /// Records that the member has read etcd's keys, and has reserved the disk space for them.
    pub fn set_loaded(&mut self) {
        (self.own.stage, self.has_room) = (Stage::Loaded, true);
    }

    /// Adds marks of the own log.
    pub fn extend_history(&mut self, extend: impl FnOnce(&mut History)) {
        extend(&mut self.history);
        self.sample_history();
    }

    /// Records that the member has all marks of its log.
    pub fn set_has_whole_history(&mut self) {
        self.has_whole_history = true;
    }

    /// Records what runs at the peer URL of another member.
    pub fn set_peer(&mut self, id: u64, peer: Peer) {
        if self.ignores(id) {
            return;
        }
        if matches!(peer, Peer::Silent | Peer::Etcd) {
            self.reached.remove(&id);
        }
        self.peers.insert(id, peer);
        self.sample_history();
    }

    /// Records whether a handshake with the peer port of another member has succeeded.
    pub fn set_reached(&mut self, id: u64, is_reached: bool) {
        if is_reached {
            self.reached.insert(id);
        } else {
            self.reached.remove(&id);
        }
    }

    /// Records a handshake of another member at the own peer port.
    pub fn set_reached_by(&mut self, id: u64) {
        self.reached_by.insert(id);
    }

    /// Offers the cluster that this donor creates, so that the others start their nodes meanwhile.
    pub fn set_created(&mut self, cluster: Successor) {
        assert_eq!(self.own.stage, Stage::Donor, "only the winner of an election has a cluster");
        self.own.offer = Some(Offer { last_term: cluster.first.term, cluster });
    }

    /// Takes the next step.
    pub fn advance(&mut self) -> Step {
        // Any further mark may show a fork.
        if !self.has_whole_history || self.removed_by().is_some() {
            return Step::Wait;
        }
        let (step, term) = match self.cluster_to_join() {
            Some(cluster) => (Step::Join(cluster.clone()), self.own.promise.term),
            None => self.step_of_election().unwrap_or((Step::Wait, 0)),
        };
        match step {
            _ if step == Step::Wait || !self.has_room || self.own.stage == Stage::Donor => {
                return Step::Wait;
            }
            // etcd would neither see a promise nor keep it.
            _ if !self.is_fenced => {
                self.is_fenced = true;
                return Step::Fence;
            }
            Step::Vote(candidate) => {
                (self.own.promise.term, self.own.vote) = (term, Some(candidate));
            }
            Step::Create(_) => self.own.stage = Stage::Donor,
            Step::Wait | Step::Fence | Step::Join(_) => {}
        }
        step
    }

    /// The cluster with the latest log that this member and a majority can join.
    fn cluster_to_join(&self) -> Option<&Successor> {
        let offers = self.peers.values().map(|peer| (peer.offer(), peer.voters()));
        let offers = offers.chain([(self.own.offer.as_ref(), &[][..])]);
        let offers = offers.filter_map(|(offer, voters)| Some((offer?, voters)));
        let is_possible = |(offer, voters): &(&Offer, &[u64])| {
            let takes_part = |id| match self.peers.get(&id) {
                _ if id == self.id => true,
                _ if !self.is_linked(id) => false,
                Some(Peer::Waiting(report)) => {
                    report.may_join(offer) && report.recognises(&offer.cluster)
                }
                Some(Peer::Running { offer: theirs, .. }) => {
                    theirs.as_ref().is_none_or(|theirs| theirs.cluster.id == offer.cluster.id)
                }
                _ => false,
            };
            let has_majority = match voters {
                [] => self.own.is_majority(takes_part),
                voters => is_majority(voters, takes_part),
            };
            self.own.may_join(offer)
                && self.is_continued_by(&offer.cluster)
                && Guard::MajorityBeforeJoin.check(has_majority)
        };
        let (offer, _) = offers.filter(is_possible).max_by_key(|(offer, _)| offer.last_term)?;
        Some(&offer.cluster)
    }

    /// Whether a cluster belongs to the history of this member.
    pub(crate) fn is_continued_by(&self, cluster: &Successor) -> bool {
        let belongs = |id| {
            let offer = self.peers.get(&id).and_then(Peer::offer);
            offer.is_some_and(|offer| offer.cluster.id == cluster.id)
        };
        match self.history.compare(&cluster.history) {
            _ if self.clusters.contains(&cluster.id) => true,
            Comparison::Same => true,
            Comparison::Different => Guard::JoinKnownHistory.check(false),
            // A restore replaces a majority. So a cluster that has a majority without this member is the
            // current one, unless this member is the first to be restored: its log has had no leader then.
            Comparison::Unknown => {
                Guard::JoinKnownHistory.check(self.own.is_majority(belongs))
                    && Guard::JoinKeepsRestore.check(self.own.log.term > 1)
            }
        }
    }

    /// The next step of the election, and the term after it.
    fn step_of_election(&self) -> Option<(Step, u64)> {
        let own = &self.own;
        let electors: BTreeMap<u64, &Report> = self.electors().collect();
        if own.stage != Stage::Loaded || electors.values().any(|it| it.stage == Stage::Donor) {
            return None;
        }
        // A candidate whose node has acknowledged more than etcd's log does not count itself either.
        let is_elected = |votes: &dyn Fn(&Report) -> bool| {
            let is_covered =
                |it: &Report| Guard::CandidateIsUpToDate.check(it.promise.last <= own.log);
            let elector = |id| electors.get(&id).filter(|it| is_covered(it) && votes(it));
            own.voters.iter().flatten().all(|id| elector(*id).is_some())
                || own.is_majority(|id| elector(id).is_some_and(|it| it.may_decide_in_majority()))
        };
        let (term, vote) = (own.promise.term, Some(self.id));
        let is_own_ballot = |it: &Report| (it.promise.term, it.vote) == (term, vote);
        if is_own_ballot(own) && Guard::MajorityOfVotes.check(is_elected(&is_own_ballot)) {
            let first = Position { term, index: own.log.index + 1 };
            let history = own.history.clone();
            return Some((
                Step::Create(Successor { id: 0, first, origin: own.log, history }),
                term,
            ));
        }
        let is_ready = |id| id == self.id || self.is_linked(id) && self.waiting(id).is_some();
        let deserves_vote = |(id, it): &(&u64, &&Report)| {
            let is_unspent = it.vote != own.vote && it.promise.term == term;
            **id != self.id
                && it.vote == Some(**id)
                && (it.promise.term > term || is_unspent && Guard::OneVoteInTerm.check(false))
                && Guard::CandidateIsUpToDate.check(it.log >= own.promise.last)
                && Guard::MajorityBeforeVote.check(it.is_majority(is_ready))
        };
        if let Some((id, candidate)) = electors.iter().find(deserves_vote) {
            return Some((Step::Vote(*id), candidate.promise.term));
        }
        // Only the best log stands for election, so that votes rarely split. Among equal logs, that of a member
        // which knows a change of members to be committed needs fewer majorities.
        let candidates = electors.iter().filter(|(id, it)| it.may_lead(**id));
        let (best, _) =
            candidates.max_by_key(|(id, it)| (it.log, Reverse(it.voters.len()), **id))?;
        let can_still_vote = |it: &Report| is_own_ballot(it) || it.promise.term < term;
        let is_open = is_own_ballot(own) && is_elected(&can_still_vote);
        let next_term = electors.values().map(|it| it.promise.term).max()?.checked_add(1)?;
        (*best == self.id && !is_open && is_elected(&|_| true))
            .then_some((Step::Vote(self.id), next_term))
    }

    /// This member, and the linked members that have loaded a log of the same history.
    pub(crate) fn electors(&self) -> impl Iterator<Item = (u64, &Report)> {
        let others = self.peers.keys().filter_map(|id| Some((*id, self.waiting(*id)?)));
        let is_elector = |(id, it): &(u64, &Report)| {
            let is_same = self.history.compare(&it.history) == Comparison::Same;
            self.is_linked(*id)
                && it.stage != Stage::Loading
                && Guard::VoteInSameHistory.check(is_same)
        };
        others.filter(is_elector).chain([(self.id, &self.own)])
    }

    /// Whether Driftless's own frames pass in both directions. etcd needs only HTTP, and only one direction.
    pub(crate) fn is_linked(&self, id: u64) -> bool {
        Guard::HandshakeOut.check(self.reached.contains(&id))
            && Guard::HandshakeIn.check(self.reached_by.contains(&id))
    }

    pub(crate) fn waiting(&self, id: u64) -> Option<&Report> {
        match self.peers.get(&id)? {
            Peer::Waiting(report) => Some(report),
            _ => None,
        }
    }

    fn sample_history(&mut self) {
        let others = self.peers.keys().filter_map(|id| Some(&self.waiting(*id)?.history));
        let clusters = self.peers.values().filter_map(|peer| Some(&peer.offer()?.cluster.history));
        self.own.history = self.history.sample(others.chain(clusters));
    }
}

impl Report {
    /// A node without entries votes for any node of its cluster. So this member must not have an entry
    /// that may be committed and that the cluster lacks. A leader of a later term has all of those (§5.4).
    pub(crate) fn may_join(&self, offer: &Offer) -> bool {
        let id = offer.cluster.id;
        offer.last_term > 0
            && Guard::JoinKeepsCommitted.check(!self.history.has_left(&offer.cluster))
            // Its peers would refuse a second data directory.
            && Guard::JoinWithEarlierFiles.check(!self.deleted.contains(&id))
            && (self.rejoins.contains(&id)
                || Guard::JoinLaterTerm.check(self.promise.last.term < offer.last_term))
    }

    /// Whether its member has found that a cluster belongs to its history.
    fn recognises(&self, cluster: &Successor) -> bool {
        self.offer.as_ref().is_some_and(|offer| offer.cluster.id == cluster.id)
            || self.history.compare(&cluster.history) == Comparison::Same
    }

    /// Only a voter can be elected in the new cluster, and send its state to the others.
    pub(crate) fn may_lead(&self, id: u64) -> bool {
        self.voters.last().is_some_and(|voters| voters.contains(&id))
    }

    fn may_decide_in_majority(&self) -> bool {
        Guard::AllVotesAfterEarlierRelease.check(!self.promise.needs_all_voters)
    }

    /// Whether these members are a majority in each membership that may be in force.
    pub(crate) fn is_majority(&self, counts: impl Fn(u64) -> bool) -> bool {
        self.voters.iter().all(|voters| is_majority(voters, &counts))
    }
}

impl Peer {
    pub(crate) fn offer(&self) -> Option<&Offer> {
        match self {
            Self::Silent | Self::Etcd => None,
            Self::Waiting(report) => report.offer.as_ref(),
            Self::Running { offer, .. } => offer.as_ref(),
        }
    }

    fn removed(&self) -> &[u64] {
        match self {
            Self::Silent | Self::Etcd => &[],
            Self::Waiting(report) => &report.removed,
            Self::Running { removed, .. } => removed,
        }
    }

    pub(crate) fn voters(&self) -> &[u64] {
        match self {
            Self::Running { voters, .. } => voters,
            _ => &[],
        }
    }
}

pub(crate) fn is_majority(voters: &[u64], counts: impl Fn(u64) -> bool) -> bool {
    2 * voters.iter().filter(|id| counts(**id)).count() > voters.len()
}
