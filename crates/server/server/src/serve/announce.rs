//! Log messages about this member, the addresses of the others, and the leader.

use crate::backend::Backend;
use crate::config::MemberConfig;
use crate::origin::Origin;
use crate::service::{ETCD_VERSION, Services};
use driftless::raft::Term;
use driftless::{NodeId, Role, Status};

/// Logs which member starts, and the option that can weaken its reads.
pub(super) fn log_start(config: &MemberConfig, origin: &Origin) {
    // A member with data keeps its name if it has no `--name`.
    let name = if origin.start_mode.is_none() { "" } else { &config.name };
    log::info!(
        "driftless {} (etcd API {ETCD_VERSION}): this is {name}{}member {:x} of cluster {:x}, with \
         its data in {}",
        env!("CARGO_PKG_VERSION"),
        if name.is_empty() { "" } else { ", " },
        origin.identity.member_id,
        origin.identity.cluster_id,
        config.data_dir.display()
    );

    if let Some(ppm) = config.read_lease_drift_ppm {
        log::info!(
            "reads by lease are enabled: they may return old values if the clock of a member \
             drifts by more than {ppm} millionths"
        );
    }
}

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

/// Logs changes of the leader, by name and with their reasons, until the member stops.
pub(super) async fn log_leader_changes<B: Backend>(services: Services<B>) {
    let (mut status, mut stopping) =
        (services.backend().watch_status(), services.member().stopping());
    let mut last = Status { leader: None, ..status.borrow().clone() };
    let mut logged = Term(0);
    loop {
        let now = status.borrow_and_update().clone();
        log_change(&services, &last, &now, &mut logged);
        last = now;
        tokio::select! {
            biased;
            changed = status.changed() => if changed.is_err() { return },
            _ = stopping.wait_for(|stops| *stops) => return,
        }
    }
}

/// `logged` is the term of the last election in the log.
fn log_change<B: Backend>(services: &Services<B>, last: &Status, now: &Status, logged: &mut Term) {
    let (member, term) = (services.member(), now.term);
    let name = member.names();
    let subject = |id: NodeId| if id == now.node_id { "this member".to_owned() } else { name(id) };
    if let (None, Some(lost)) = (now.leader, last.leader) {
        log::info!("lost the leader {} of term {}", name(lost), last.term);
    }
    if now.role == Role::Candidate && (last.role, last.term) != (now.role, term) {
        log::info!("this member starts an election in term {term}");
    }
    if let (None, Some(leader)) = (last.leader, now.leader)
        && (last.term, *logged) == (term, term)
    {
        log::info!("{} is the leader in term {term}: it was heard from again", subject(leader));
    }
    for (_, election) in services.backend().elections() {
        // An election is published before the status of its term.
        if *logged < election.term && (election.term, true) <= (term, now.leader.is_some()) {
            *logged = election.term;
            let (leader, reason) = (subject(election.leader), member.reason_of(&election, &name));
            let level = if election.is_failover() { log::Level::Warn } else { log::Level::Info };
            log::log!(level, "{leader} is the leader in term {}: {reason}", election.term);
        }
    }
}
