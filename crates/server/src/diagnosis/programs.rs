//! Finds out what runs at the peer ports of the members that this one has no link to, such as etcd.

use super::{Diagnosis, SECOND};
use crate::backend::Backend;
use crate::takeover::{Peer, probe};
use driftless::{DialFailure, NodeId, PeerContact};
use driftless_diagnosis::{Program, Programs};
use driftless_tls::Tls;
use std::collections::BTreeMap;
use tokio::task::JoinSet;
use tokio::time::sleep;

impl<B: Backend> Diagnosis<B> {
    /// Background work. In a cluster whose members are all connected or stopped, it sends nothing.
    pub(crate) async fn probe_peers(&self, tls: Tls) {
        loop {
            let mut probes = JoinSet::new();
            let peers = self.member.backend().metrics().peers;
            let is_due = |id| peers.get(&id).is_some_and(|it| self.may_run_apart(id, it.contact));
            if peers.keys().any(|id| is_due(*id)) {
                for member in self.member.members().into_iter().filter(|it| is_due(NodeId(it.id))) {
                    let tls = tls.clone();
                    probes.spawn(async move { (member.id, probe(&member.peer_urls, &tls).await) });
                }
            }
            let mut found = BTreeMap::new();
            while let Some(Ok((id, peer))) = probes.join_next().await {
                match peer {
                    Peer::Etcd => found.insert(NodeId(id), Program::Etcd),
                    _ => None,
                };
            }
            *self.probed.lock() = found;
            sleep(SECOND).await;
        }
    }

    /// Whether a process may listen at the address of a member, although there is no link to it.
    fn may_run_apart(&self, id: NodeId, contact: PeerContact) -> bool {
        self.member.backend().reached_for(id).is_none()
            && contact.failure != Some(DialFailure::Refused)
    }

    pub(super) fn programs(&self) -> Programs {
        let (backend, probed) = (self.member.backend(), self.probed.lock().clone());
        let program = |id: NodeId, contact: PeerContact| match probed.get(&id) {
            _ if !self.may_run_apart(id, contact) => {
                backend.reached_for(id).map(|_| Program::Driftless)
            }
            Some(program) => Some(*program),
            None if contact.is_in_other_cluster => Some(Program::OtherCluster),
            None => contact.is_rejected.then_some(Program::Unknown),
        };
        let peers = backend.metrics().peers.into_iter();
        let others = peers.filter_map(|(id, peer)| Some((id.0, program(id, peer.contact)?)));
        let own = (self.member.identity().member_id, Program::Driftless);
        others.chain([own]).map(|(id, program)| (format!("{id:x}"), program)).collect()
    }
}
