//! Entries that are committed only when they are stored in several zones. Beyond Figure 2 and
//! the thesis; raft-rs has it as group commit.
//!
//! All members of a quorum may be in one building, and a fire there would destroy committed
//! entries. A leader that also waits for a second zone acknowledges no entry that a single
//! disaster can destroy. This only delays the commitment of an entry, so it does not affect any
//! rule of the paper.

use crate::roles::Leader;
use crate::server_state::{Location, ServerState};
use crate::types::{Index, NodeId, Zone};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::iter;

impl ServerState {
    /// `peer` has reported its zone, or that it has lost its disk.
    pub(crate) fn locate(&mut self, peer: NodeId, zone: Option<Zone>) {
        let readmitted = self.log_terms.membership().readmitted.get(&peer).copied();
        self.zones.insert(peer, zone.map_or(Location::Nowhere { readmitted }, Location::In));
    }
}

impl Leader {
    /// The highest index that voters have stored in the configured number of zones, or in all
    /// of their zones if there are fewer. So after the permanent loss of a zone, the operator
    /// can remove its members, and the cluster continues.
    ///
    /// Learners, witnesses (which store no data), outgoing voters, and members that lost their
    /// disk and are not re-admitted yet do not count, and are not waited for. A voter that has
    /// not reported its zone may be in any zone. It counts as a separate zone in which nothing
    /// is stored.
    pub(crate) fn index_in_zones(&self, server: &ServerState) -> Index {
        let membership = server.log_terms.membership();
        let mut zones: BTreeMap<Zone, Index> = BTreeMap::new();
        let mut unknown = 0;
        for &id in membership.voters.iter().filter(|&&id| !membership.is_witness(id)) {
            let own = (id == server.config.id).then_some(Location::In(server.config.zone));
            match own.or_else(|| server.zones.get(&id).copied()) {
                Some(Location::In(zone)) => {
                    let index = zones.entry(zone).or_default();
                    *index = self.stored_by(server, id).max(*index);
                }
                Some(Location::Nowhere { readmitted })
                    if readmitted == membership.readmitted.get(&id).copied() => {}
                // Another leader may have re-admitted the peer, which has not connected to this member since.
                Some(Location::Nowhere { .. }) | None => unknown += 1,
            }
        }
        let unreported = iter::repeat_n(Index(0), unknown);
        let mut indexes: Vec<Index> = zones.into_values().chain(unreported).collect();
        indexes.sort_unstable();
        // Rule CZ.1: an entry is committed only once it is stored in enough zones.
        let enough = server.config.commit_zones_min.min(indexes.len());
        indexes.get(indexes.len() - enough).copied().unwrap_or_default()
    }
}
