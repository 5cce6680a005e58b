//! The start in a data directory of etcd.

use super::listen::{connections_possible, listen};
use super::supervisor::Supervisor;
use crate::config::{Endpoint, MemberConfig};
use crate::edge::ClientPort;
use crate::error::ServeError;
use crate::service::Identity;
use crate::takeover::{self, Joiner, Ports, Record};
use driftless::{Binder, NodeId, Tls};
use driftless_member::data_dir::{DataDir, EtcdDir};

/// Returns when the cluster is taken over; `None` if the directory has a state of Driftless then.
pub(super) async fn take_over(
    config: &MemberConfig,
    directory: EtcdDir,
    tls: &Tls,
    (clients, operators): (&[ClientPort], &[ClientPort]),
    supervisor: &Supervisor,
) -> Result<Option<Joiner>, ServeError> {
    const OPTION: &str = "listen-peer-urls";
    let urls = config.listen_peer_urls.iter().map(|url| Endpoint::parse(OPTION, &url.to_string()));
    let urls: Vec<_> = urls.collect::<Result<_, _>>().map_err(ServeError::Config)?;
    let peers =
        listen(OPTION, &urls, Some(tls), &mut Binder::default().reuse_port(config.reuse_port))?;
    let ports = Ports { peers, clients, operators, connections_max: connections_possible() };
    takeover::take_over(config, directory, tls, ports, || supervisor.ready()).await
}

/// Returns the donor, if this member may still need the state from it. Until that arrives, the member
/// lists the members of etcd.
pub(super) fn await_state(data_dir: &DataDir, identity: &mut Identity) -> Option<NodeId> {
    let record = Record::parse(&data_dir.origin().filter(|_| data_dir.is_taking_over())?)?;
    if record.donor() == identity.member_id {
        return None;
    }
    log::info!("{}", record.reason_to_wait());
    identity.members = record.members().collect();
    Some(NodeId(record.donor()))
}

/// To be called when the member has the state of its cluster.
pub(super) fn keep_files(config: &MemberConfig, data_dir: &DataDir) {
    match data_dir.keep_files_of_etcd(config.wal_dir.as_deref()) {
        Ok(kept) => {
            for folder in kept.iter().map(|folder| folder.display()) {
                log::info!("the files of etcd are kept in {folder}: remove it when you like");
            }
        }
        Err(error) => log::warn!("cannot move the files of etcd aside: {error}"),
    }
}
