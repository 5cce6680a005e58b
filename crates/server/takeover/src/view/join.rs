//! The choice of the cluster that a waiting member joins.

use super::{Offer, Peer, View, is_majority};
use crate::guard::Guard;
use crate::history::{Comparison, Successor};

impl View {
    /// The cluster with the latest log that this member and a majority can join.
    pub(super) fn cluster_to_join(&self) -> Option<&Successor> {
        let of_peers = self.peers.values().filter_map(|peer| Some((peer.offer()?, peer.voters())));
        let own = self.own.offer.iter().map(|offer| (offer, &[][..]));

        let possible = of_peers.chain(own).filter(|(offer, voters)| self.can_join(offer, voters));
        let (latest, _) = possible.max_by_key(|(offer, _)| offer.last_term)?;
        Some(&latest.cluster)
    }

    /// `voters` are those of the offered cluster. If they are unknown, those of the own log decide.
    fn can_join(&self, offer: &Offer, voters: &[u64]) -> bool {
        let has_majority = if voters.is_empty() {
            self.own.is_majority(|id| self.would_take_part(id, offer))
        } else {
            is_majority(voters, |id| self.would_take_part(id, offer))
        };

        self.own.may_join(offer)
            && self.is_continued_by(&offer.cluster)
            && Guard::MajorityBeforeJoin.check(has_majority)
    }

    /// Whether the member `id` runs in the offered cluster, or can join it together with this member.
    fn would_take_part(&self, id: u64, offer: &Offer) -> bool {
        if id == self.id {
            return true;
        }
        if !self.is_linked(id) {
            return false;
        }

        match self.peers.get(&id) {
            Some(Peer::Waiting(report)) => {
                report.may_join(offer) && report.recognises(&offer.cluster)
            }
            Some(Peer::Running { offer: Some(theirs), .. }) => {
                theirs.cluster.id == offer.cluster.id
            }
            // This node has no record of a takeover, for example because it was added later.
            Some(Peer::Running { offer: None, .. }) => true,
            Some(Peer::Silent | Peer::Etcd) | None => false,
        }
    }

    /// Whether a cluster belongs to the history of this member.
    pub(crate) fn is_continued_by(&self, cluster: &Successor) -> bool {
        if self.clusters.contains(&cluster.id) {
            return true;
        }

        match self.history.compare(&cluster.history) {
            Comparison::Same => true,
            Comparison::Different => Guard::JoinKnownHistory.is_removed(),
            // A restore replaces a majority. So a cluster that has a majority without this member is the
            // current one, unless this member is the first to be restored: its log has had no leader then.
            Comparison::Unknown => {
                let has_majority = self.own.is_majority(|id| self.is_offered_by(id, cluster));
                Guard::JoinKnownHistory.check(has_majority)
                    && Guard::JoinKeepsRestore.check(self.own.log.term > 1)
            }
        }
    }

    fn is_offered_by(&self, peer: u64, cluster: &Successor) -> bool {
        let offer = self.peers.get(&peer).and_then(Peer::offer);
        offer.is_some_and(|offer| offer.cluster.id == cluster.id)
    }
}
