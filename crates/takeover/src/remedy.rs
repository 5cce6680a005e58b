//! Why a member waits, and what the operator must do. The server turns these into its messages, and the
//! search follows them.

use crate::history::Comparison;
use crate::view::{Peer, Report, Stage, View, is_majority};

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
            None | Some(Peer::Silent) => return Relation::Silent,
            Some(Peer::Etcd) => return Relation::Etcd,
            Some(_) if !self.reached.contains(&id) => return Relation::Unreachable,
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
            Comparison::Different => Relation::OtherHistory,
            _ if !can_join => Relation::OtherLog,
            Comparison::Unknown => Relation::UnknownHistory,
            Comparison::Same if !self.reached_by.contains(&id) => Relation::NotHeard,
            Comparison::Same => Relation::Migrated,
        }
    }

    /// The action that the operator must take if the member cannot take a step.
    pub fn remedy(&self) -> Remedy {
        use Relation::{Migrated, NotHeard, OtherHistory, OtherLog, UnknownHistory, Unreachable};
        let has = |id, relations: &[Relation]| relations.contains(&self.relation(id));
        let any = |relations| self.peers.keys().any(|id| has(*id, relations));
        let runs = |id| matches!(self.peers.get(&id), Some(Peer::Running { .. }));
        let outdated =
            self.peers.keys().find(|id| runs(**id) && has(**id, &[OtherLog, UnknownHistory]));
        let takes_part = |id| id == self.id || has(id, &[Migrated, UnknownHistory]);
        let waiting = || self.reports().filter(|(id, _)| takes_part(*id));
        // Such a promise can keep every log of etcd from being elected.
        let has_promised_more =
            |(_, it): (u64, &Report)| it.log < it.promise.last || it.promise.needs_all_voters;
        let can_roll_back = |id| waiting().any(|(other, it)| other == id && it.can_roll_back);
        let best = waiting().max_by_key(|(id, it)| (it.promise.last, *id));
        // A voter whose removal is not committed cannot lead, and votes for no shorter log.
        let best_candidate =
            waiting().filter(|(id, it)| it.may_lead(*id)).map(|(_, it)| it.log).max();
        let outranks_candidates = |(id, it): (u64, &Report)| {
            it.voters.iter().any(|voters| voters.contains(&id)) && Some(it.log) > best_candidate
        };
        // A majority is migrated, and an election cannot end.
        let is_stuck = self.own.is_majority(takes_part)
            && !any(&[Relation::Etcd])
            && !self.is_busy()
            && (any(&[UnknownHistory])
                || waiting().any(has_promised_more)
                || waiting().any(outranks_candidates));
        // This member may have missed changes of members.
        let runs_apart = |id| runs(id) && has(id, &[OtherHistory, UnknownHistory, OtherLog]);
        let is_left_out = self.own.is_majority(runs_apart)
            || self.peers.values().any(|peer| {
                peer.voters().contains(&self.id) && is_majority(peer.voters(), runs_apart)
            });
        if let Some(id) = self.removed_by() {
            Remedy::RemovedBy(id)
        } else if !self.has_whole_history {
            Remedy::Migrate
        } else if any(&[Unreachable, NotHeard]) {
            Remedy::Connect
        } else if is_left_out {
            Remedy::Replace
        } else if let Some(id) = outdated {
            Remedy::Restart(*id)
        } else if !is_stuck {
            Remedy::Migrate
        } else if self.own.is_majority(can_roll_back) {
            Remedy::CatchUp
        } else if any(&[Relation::Silent, OtherHistory]) {
            Remedy::Force(best.map_or(self.id, |(id, _)| id))
        } else {
            Remedy::Migrate
        }
    }

    /// Whether a majority runs etcd, according to the best log that is known.
    pub fn etcd_has_majority(&self) -> bool {
        self.best_log().is_majority(|id| self.peers.get(&id) == Some(&Peer::Etcd))
    }

    /// Whether clients are served only after a further member of etcd is migrated.
    pub fn needs_next_migration(&self) -> bool {
        let is_migrated = |id| id == self.id || self.relation(id) == Relation::Migrated;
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
