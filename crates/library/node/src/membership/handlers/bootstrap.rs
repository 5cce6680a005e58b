//! The leader writes the founders, their addresses and the identity of the bootstrap to the log.
//! `peers/cluster.rs` explains how members use them, and `peers/empty_members.rs` when a bootstrap must wait.

use crate::Node;
use crate::peers::cluster::Lineage;
use crate::peers::dialling::MembershipView;
use crate::port::Action;
use bytes::Bytes;
use driftless_codec::{EntryKind, PeerAddress, PeerFrame, Version, Versions};
use driftless_raft::{Index, Message, Moment, NodeId, Position, Role, Time};

impl Node {
    /// The identity of the cluster of this member. [`Action::MembersChanged`] announces each change.
    pub fn lineage(&self) -> Lineage {
        self.peers.lineage(MembershipView::of(&self.raft, self.applier.members(), &self.options))
    }

    /// The only initial member may have lost the disk of a cluster that has grown, so it first listens for that cluster.
    pub(crate) fn prepare_sole_bootstrap(&mut self, now: Time) {
        let is_sole = self.raft.membership().iter().eq([self.raft.id()]);
        self.peers.has_begun_alone = is_sole && self.raft.last().index == Index(0);
        self.peers.replaces_earlier_cluster = self.options.replaces_earlier_cluster;

        let listen_us = self.options.first_listen_us;
        if self.peers.has_begun_alone && !self.options.replaces_earlier_cluster && listen_us > 0 {
            self.lifecycle.listens_until = Some(now.after(listen_us));
        }
    }

    /// Whether this member, whose log is empty, handles a frame that could decide to which cluster it belongs.
    pub(crate) fn admits_while_empty(
        &mut self,
        peer: NodeId,
        frame: &PeerFrame,
        actions: &mut Vec<Action>,
    ) -> bool {
        let view = MembershipView::of(&self.raft, self.applier.members(), &self.options);
        match frame {
            PeerFrame::Append { .. }
            | PeerFrame::SnapshotChunk { .. }
            | PeerFrame::Raft(Message::InstallSnapshot { .. })
                if !view.in_force.contains(view.me) =>
            {
                self.peers.adopt_bootstrap(peer, actions);
                true
            }
            PeerFrame::Raft(message) if elects_empty(message) && self.peers.awaits_data(view) => {
                false
            }
            PeerFrame::Raft(Message::PreVote { .. } | Message::PreVoteReply { .. }) => {
                !self.peers.delays_bootstrap(view)
            }
            // A pre-vote is repeated soon, but a lost vote would cost a whole election timeout.
            PeerFrame::Raft(Message::RequestVote { .. } | Message::VoteReply { .. }) => {
                self.options.raft.pre_vote || !self.peers.delays_bootstrap(view)
            }
            _ => true,
        }
    }

    /// Updates the data directory from the applied entries. As leader, also adds missing data about
    /// the cluster to the log.
    pub(crate) fn record_cluster(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let view = MembershipView::of(&self.raft, self.applier.members(), &self.options);
        self.peers.update_cluster(view, &self.raft, self.applier.applied().index, actions);
        if self.sharing.is_alone() && self.peers.has_new_lineage(view) {
            actions.push(Action::MembersChanged);
        }

        let is_publishing = self.publish_cluster(moment, actions);
        self.peers.set_publishing(is_publishing);
    }

    /// As leader: writes the founders, the bootstrap and the addresses of members to the log, as far
    /// as they are missing there. Returns whether some of them are not applied yet.
    fn publish_cluster(&mut self, moment: Moment, actions: &mut Vec<Action>) -> bool {
        if self.raft.role() != Role::Leader {
            return false;
        }
        let view = MembershipView::of(&self.raft, self.applier.members(), &self.options);
        let missing = self.peers.missing_addresses(view);
        if self.applier.members().is_founded() && missing.is_empty() {
            return false;
        }
        // An earlier leader may have written them in entries that are not applied yet.
        let (log_terms, term) = (self.raft.log_terms(), self.raft.term());
        let is_first =
            log_terms.base() == Position::ZERO && log_terms.runs().iter().all(|it| it.term == term);
        let may_publish = is_first || self.applier.applied().term == term;
        if !may_publish {
            return true;
        }
        if !self.applier.members().is_founded() {
            if !self.has_founders_in_log() {
                self.publish_founders(moment, actions);
            }
        } else if self.peers.begin_publishing(moment.now) {
            let missing: Vec<Bytes> = missing.iter().map(PeerAddress::encode).collect();
            self.propose_own(moment, EntryKind::PeerAddress, &missing, actions);
        }
        true
    }

    /// Writes the founders to the log. This must happen before the first membership change.
    pub(crate) fn publish_founders(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if self.peers.begin_publishing(moment.now) {
            let view = MembershipView::of(&self.raft, self.applier.members(), &self.options);
            let founders = self.peers.founders(view).encode();
            if let Some(versions) = self.first_agreement() {
                self.propose_own(moment, EntryKind::Versions, &[versions.encode()], actions);
            }
            self.propose_own(moment, EntryKind::Founders, &[founders], actions);
        }
    }

    /// The protocol with which a new cluster begins. Its safeguards must not wait for an initial member that never starts.
    /// The group of a host waits, because it may be created while other hosts still run the previous release.
    fn first_agreement(&self) -> Option<Versions> {
        if !self.sharing.is_alone() || self.agreed_versions() != Versions::default() {
            return None;
        }
        let connected = self.raft.membership().iter().filter_map(|id| self.peers.versions_of(id));
        let protocol = connected.map(|versions| versions.protocol).fold(Version::NEWEST, Ord::min);
        Some(Versions { protocol, machine: 0 })
    }

    /// Whether the log names the founders in an entry that is not applied yet. The entry need not
    /// be committed, because the membership change follows it in the log. Possibly no entry can be
    /// committed before that change.
    pub(crate) fn has_founders_in_log(&self) -> bool {
        let (first, last) = (self.applier.applied().index.next(), self.raft.last().index);
        let entries = self.storage.payloads.range(first, last, u64::MAX);
        entries.is_some_and(|entries| entries.iter().any(|it| it.kind == EntryKind::Founders))
    }
}

/// Whether this message to an empty member helps to elect an empty member: its sender or its receiver.
fn elects_empty(message: &Message) -> bool {
    match message {
        Message::PreVote { last_log, .. } | Message::RequestVote { last_log, .. } => {
            last_log.index == Index(0)
        }
        Message::PreVoteReply { .. } | Message::VoteReply { .. } => true,
        _ => false,
    }
}
