//! Finds out what runs at the peer ports of the members that this one has no link to, such as etcd.

use super::{Diagnosis, SECOND};
use crate::backend::Backend;
use crate::takeover::{Peer, probe};
use driftless::NodeId;
use driftless::internal::PeerContact;
use driftless_diagnosis::{Program, Programs};
use driftless_tls::Tls;
use tokio::task::JoinSet;
use tokio::time::sleep;

impl<B: Backend> Diagnosis<B> {
    /// Background work. While all members are connected, it sends nothing.
    ///
    /// The last failure of a link is no reason to skip a member: etcd lets our handshake wait for seconds.
    pub(crate) async fn probe_peers(&self, tls: Tls) {
        let backend = self.member.backend();
        loop {
            let mut probes = JoinSet::new();
            for member in self.member.members() {
                let (id, tls) = (NodeId(member.id), tls.clone());
                if id.0 != self.member.identity().member_id && backend.reached_for(id).is_none() {
                    probes.spawn(async move { (id, probe(&member.peer_urls, &tls).await) });
                }
            }
            let program = |(id, peer)| match peer {
                Peer::Etcd => Some((id, Program::Etcd)),
                Peer::Waiting => Some((id, Program::Waiting)),
                Peer::Running(_) | Peer::Silent(_) => None,
            };
            let found = probes.join_all().await.into_iter().filter_map(program).collect();
            *self.probed.lock() = found;
            sleep(SECOND).await;
        }
    }

    pub(super) fn programs(&self) -> Programs {
        let (backend, probed) = (self.member.backend(), self.probed.lock().clone());
        let program = |id: NodeId, contact: PeerContact| match probed.get(&id) {
            _ if backend.reached_for(id).is_some() => Some(Program::Driftless),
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
