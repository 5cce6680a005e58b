//! Why a member waits, and what the operator must do. The server turns these into its messages, and the
//! search follows them.

use crate::history::Comparison;
use crate::view::{Peer, Report, Stage, View, is_majority};
use Relation::{
    Etcd, Migrated, NotHeard, OtherHistory, OtherLog, Silent, UnknownHistory, Unreachable,
};

/// The relation of another member to a waiting member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// It does not answer.
    Silent,
    /// It runs etcd.
    Etcd,
    /// It runs Driftless, but this member's handshake does not get through to it.
    Unreachable,
    /// It runs Driftless, but its handshake has not arrived here.
    NotHeard,
    /// Its log belongs to another history: one of the two is from before a restore, or is a copy.
    OtherHistory,
    /// The logs have no entry in common, so their history cannot be compared.
    UnknownHistory,
    /// It runs a node with a log that this member cannot join.
    OtherLog,
    /// It can take part in the takeover.
    Migrated,
}

/// The action that ends the wait of a member, if the members that do not answer stay down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// Start Driftless on further members.
    Migrate,
    /// Repair the paths between the peer URLs, or roll back.
    Connect,
    /// The keys of this other member differ: replace the wrong member, or migrate a majority with equal keys.
    CompareKeys(u64),
    /// Hand the waiting members back, run etcd until they have caught up, and migrate them again.
    CatchUp,
    /// Hand this other member back, and start Driftless there again.
    Restart(u64),
    /// A majority runs without this member: replace it.
    Replace,
    /// Start this member with `--force-new-cluster`, if the silent members are lost for good.
    Force(u64),
    /// The log of this member says that the waiting member was removed: stop the waiting member.
    RemovedBy(u64),
}

impl View {
    /// The relation of the member `id` to this member.
    pub fn relation(&self, id: u64) -> Relation {
        let (comparison, can_join) = match self.peers.get(&id) {
            None | Some(Peer::Silent) => return Silent,
            Some(Peer::Etcd) => return Etcd,
            Some(_) if !self.reached.contains(&id) => return Unreachable,
            Some(Peer::Waiting(report)) => (self.history.compare(&report.history), true),
            Some(Peer::Running { offer: None, .. }) => (Comparison::Same, false),
            Some(Peer::Running { offer: Some(offer), .. }) => {
                let comparison = if self.is_continued_by(&offer.cluster) {
                    Comparison::Same
                } else {
                    self.history.compare(&offer.cluster.history)
                };
                (comparison, offer.last_term == 0 || self.own.may_join(offer))
            }
        };

        match comparison {
            Comparison::Different => OtherHistory,
            _ if !can_join => OtherLog,
            Comparison::Unknown => UnknownHistory,
            Comparison::Same if !self.reached_by.contains(&id) => NotHeard,
            Comparison::Same => Migrated,
        }
    }

    /// The action that the operator must take if the member cannot take a step.
    pub fn remedy(&self) -> Remedy {
        if let Some(id) = self.removed_by() {
            return Remedy::RemovedBy(id);
        }
        if !self.has_whole_history {
            return Remedy::Migrate;
        }

        // A missing handshake blocks the election and the join, so it is repaired before any remedy that changes data.
        if self.has_peer(&[Unreachable, NotHeard]) {
            return Remedy::Connect;
        }

        // Other members already run a node.
        if self.is_left_out() {
            return Remedy::Replace;
        }
        if let Some(&id) =
            self.peers.keys().find(|id| self.runs_node(**id, &[OtherLog, UnknownHistory]))
        {
            return Remedy::Restart(id);
        }

        if let Some(id) = self.member_with_other_keys(self.id) {
            return Remedy::CompareKeys(id);
        }

        // Forcing can lose writes, so it comes last.
        if !self.is_election_stuck() {
            Remedy::Migrate
        } else if self.majority_can_roll_back() {
            Remedy::CatchUp
        } else if self.has_peer(&[Silent, OtherHistory]) {
            let best = self.participants().max_by_key(|(id, report)| (report.promise.last, *id));
            Remedy::Force(best.map_or(self.id, |(id, _)| id))
        } else {
            Remedy::Migrate
        }
    }

    /// Whether a majority runs nodes that this member cannot join. This member may have missed changes of members,
    /// so the voters that those nodes know count too.
    fn is_left_out(&self) -> bool {
        let runs_apart = |id| self.runs_node(id, &[OtherHistory, UnknownHistory, OtherLog]);
        self.own.is_majority(runs_apart)
            || self.peers.values().any(|peer| {
                peer.voters().contains(&self.id) && is_majority(peer.voters(), runs_apart)
            })
    }

    /// Whether a majority is migrated, and its election cannot end.
    fn is_election_stuck(&self) -> bool {
        let is_migrated = self.own.is_majority(|id| self.takes_part(id));
        if !is_migrated || self.has_peer(&[Etcd]) || self.is_busy() {
            return false;
        }

        self.has_peer(&[UnknownHistory])
            || self.has_promise_beyond_etcd()
            || self.has_voter_ahead_of_candidates()
    }

    /// Such a promise can keep every log of etcd from being elected.
    fn has_promise_beyond_etcd(&self) -> bool {
        self.participants()
            .any(|(_, report)| report.log < report.promise.last || report.promise.needs_all_voters)
    }

    /// A voter whose removal is not committed cannot lead, and votes for no shorter log.
    fn has_voter_ahead_of_candidates(&self) -> bool {
        let candidates = self.participants().filter(|(id, report)| report.may_lead(*id));
        let best_log = candidates.map(|(_, report)| report.log).max();
        self.participants().any(|(id, report)| {
            let is_voter = report.voters.iter().any(|voters| voters.contains(&id));
            is_voter && Some(report.log) > best_log
        })
    }

    fn majority_can_roll_back(&self) -> bool {
        self.own.is_majority(|voter| {
            self.participants().any(|(id, report)| id == voter && report.can_roll_back)
        })
    }

    /// The waiting members that take part in the takeover, with this member.
    fn participants(&self) -> impl Iterator<Item = (u64, &Report)> {
        self.reports().filter(|(id, _)| self.takes_part(*id))
    }

    fn takes_part(&self, id: u64) -> bool {
        id == self.id || matches!(self.relation(id), Migrated | UnknownHistory)
    }

    /// Whether any other member has one of these relations.
    fn has_peer(&self, relations: &[Relation]) -> bool {
        self.peers.keys().any(|id| relations.contains(&self.relation(*id)))
    }

    /// Whether the member `id` runs a node, and has one of these relations.
    fn runs_node(&self, id: u64, relations: &[Relation]) -> bool {
        matches!(self.peers.get(&id), Some(Peer::Running { .. }))
            && relations.contains(&self.relation(id))
    }

    /// Whether a majority runs etcd, according to the best log that is known.
    pub fn etcd_has_majority(&self) -> bool {
        self.best_log().is_majority(|id| self.peers.get(&id) == Some(&Peer::Etcd))
    }

    /// Whether clients are served only after a further member of etcd is migrated.
    pub fn needs_next_migration(&self) -> bool {
        let is_migrated = |id| id == self.id || self.relation(id) == Migrated;
        self.peers.values().any(|peer| *peer == Peer::Etcd)
            && !self.etcd_has_majority()
            && !self.is_busy()
            && !self.best_log().is_majority(is_migrated)
            && self.remedy() == Remedy::Migrate
    }

    /// Whether a member reads etcd's files or creates a cluster, which ends without the operator.
    pub fn is_busy(&self) -> bool {
        !self.has_whole_history || self.reports().any(|(_, report)| report.stage != Stage::Loaded)
    }

    fn reports(&self) -> impl Iterator<Item = (u64, &Report)> {
        let others = self.peers.keys().filter_map(|id| Some((*id, self.waiting(*id)?)));
        others.chain([(self.id, &self.own)])
    }

    fn best_log(&self) -> &Report {
        self.reports().map(|(_, report)| report).max_by_key(|it| it.log).unwrap_or(&self.own)
    }
}
