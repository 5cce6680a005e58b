//! The requests with which the operator checks a cluster during an outage.

use crate::cluster::Cluster;
use crate::engine::clock::WorldTime;
use crate::engine::network::Replica;
use crate::operator::{Operator, OperatorAction};
use driftless_host::Command;
use driftless_node::raft::{Change, NodeId, Time};
use driftless_node::{ClientRequest, RequestToken};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Probe {
    Write,
    Read,
    /// A transfer or a change of members, which is judged by its effect.
    Operation,
}

impl Operator {
    /// Whether this member of the metadata group has served a write and a read that were sent since this time.
    /// Otherwise sends the next of them.
    pub(crate) fn probe_metadata(
        &mut self,
        cluster: &mut Cluster<'_>,
        replica: Replica,
        since: WorldTime,
    ) -> bool {
        let is_missing = |probe| self.served_probes.get(&(replica, probe)) < Some(&since);
        if is_missing(Probe::Write) {
            // No host is being removed, so this command changes nothing.
            let command = Command::Keep(replica.process.member).encode();
            self.send_probe(cluster, replica, Probe::Write, |token, deadline| {
                ClientRequest::Propose { token, command, deadline }
            });
        } else if is_missing(Probe::Read) {
            self.send_probe(cluster, replica, Probe::Read, |token, deadline| ClientRequest::Read {
                token,
                deadline,
            });
        } else {
            return true;
        }
        false
    }

    pub(crate) fn repeat_transfer(
        &mut self,
        cluster: &mut Cluster<'_>,
        leader: Replica,
        to: NodeId,
    ) {
        self.send_probe(cluster, leader, Probe::Operation, |token, deadline| {
            ClientRequest::Transfer { token, to, deadline }
        });
    }

    pub(crate) fn repeat_change(
        &mut self,
        cluster: &mut Cluster<'_>,
        leader: Replica,
        change: Change,
    ) {
        self.send_probe(cluster, leader, Probe::Operation, |token, deadline| {
            ClientRequest::Change { token, change: change.into(), deadline }
        });
    }

    fn send_probe(
        &mut self,
        cluster: &mut Cluster<'_>,
        receiver: Replica,
        probe: Probe,
        request: impl FnOnce(RequestToken, Time) -> ClientRequest,
    ) {
        let is_open = self.requests.values().any(|open| match open.action {
            OperatorAction::Probe(Probe::Operation) => probe == Probe::Operation,
            OperatorAction::Probe(_) => open.receiver == receiver,
            _ => false,
        });
        if !is_open {
            self.submit(cluster, receiver, OperatorAction::Probe(probe), false, request);
        }
    }
}
