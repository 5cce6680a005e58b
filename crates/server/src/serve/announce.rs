//! Log messages about the other members: their addresses, and the leader.

use crate::backend::Backend;
use crate::service::Services;
use driftless::{NodeId, Role};

/// Logs the peers' addresses that are known from the data directory. Those in the options are
/// logged elsewhere.
pub(super) fn log_peer_addresses<B: Backend>(backend: &B) {
    let own = backend.status().node_id;
    for (peer, member) in backend.members().members.iter().filter(|(peer, _)| **peer != own) {
        if let Some(address) = &member.address {
            log::info!("the address of peer {peer} is {address}");
        }
    }
}

/// Logs changes of the leader, by name.
pub(super) async fn log_leader_changes<B: Backend>(services: Services<B>) {
    let name = |id: NodeId| {
        let members = services.member().members();
        let member =
            members.into_iter().find(|member| member.id == id.0 && !member.name.is_empty());
        member.map_or_else(|| format!("member {id}"), |member| member.name)
    };
    let mut status = services.backend().watch_status();
    let mut last = status.borrow_and_update().clone();
    loop {
        if status.changed().await.is_err() {
            return;
        }
        let now = status.borrow_and_update().clone();
        let term = now.term;
        match now.leader {
            leader if (leader, term) == (last.leader, last.term) => {}
            Some(leader) if leader == now.node_id => {
                log::info!("this member is the leader in term {term}");
            }
            Some(leader) => log::info!("{} is the leader in term {term}", name(leader)),
            None => {}
        }
        if now.leader.is_none() {
            if let Some(lost) = last.leader {
                log::warn!("lost the leader {} of term {}", name(lost), last.term);
            }
            if now.role == Role::Candidate && (last.role, last.term) != (now.role, term) {
                log::info!("this member starts an election in term {term}");
            }
        }
        last = now;
    }
}
