//! The next step of a member with etcd's files, derived from the reports of the others.
//!
//! It joins a cluster that continues its log, if there is one (`join.rs`). Otherwise the members hold an election of
//! Raft (§5.2) in a term after etcd's (`election.rs`). The winner is the *donor*: it creates a cluster from its log. The
//! members exchange whole reports instead of messages, so a report may be lost, repeated or outdated.

mod election;
mod join;
mod keys;
mod report;

pub(crate) use report::is_majority;
pub use report::{Offer, Peer, Report, Stage};

use crate::files::{Files, Rollback};
use crate::guard::Guard;
use crate::history::{Comparison, History, Successor};
use crate::position::Position;
use election::Election;
use std::collections::{BTreeMap, BTreeSet};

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

/// The promise that a member has decided on. It becomes a [`Step`] once etcd is locked out.
enum Decision {
    Join(Successor),
    Vote { candidate: u64, term: u64 },
    Create(Successor),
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
            equal_keys: BTreeMap::new(),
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
        id != self.id && self.own.removed.contains(&id) && !Guard::IgnoreRemovedMembers.is_removed()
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

    /// Records that the member has read etcd's keys, has tried to compare them, and has reserved the disk space for them.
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
        if !self.has_room || self.own.stage == Stage::Donor {
            return Step::Wait;
        }

        let decision = match self.cluster_to_join() {
            Some(cluster) => Some(Decision::Join(cluster.clone())),
            None => Election::of(self).decide(),
        };
        let Some(decision) = decision else { return Step::Wait };

        // etcd would neither see a promise nor keep it, so the fence precedes the first one.
        if !self.is_fenced {
            self.is_fenced = true;
            return Step::Fence;
        }

        match decision {
            Decision::Join(cluster) => Step::Join(cluster),
            Decision::Vote { candidate, term } => {
                self.own.promise.term = term;
                self.own.vote = Some(candidate);
                Step::Vote(candidate)
            }
            Decision::Create(cluster) => {
                self.own.stage = Stage::Donor;
                Step::Create(cluster)
            }
        }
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
