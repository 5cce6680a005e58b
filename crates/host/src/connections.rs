//! The connections to other hosts, and the heartbeats that replace those of idle groups.
//!
//! Both ends of a connection send heartbeats. A silent connection is closed, and with it the channels of
//! all groups, which then elect leaders as they do after any lost link.

use crate::port::HostAction;
use driftless_node::codec::internal::HostHeartbeat;
use driftless_node::raft::{GroupId, Index, NodeId, Time};
use driftless_node::{Frame, LinkId};
use std::collections::{BTreeMap, BTreeSet};

/// A connection may be silent for this many election timeouts. An active group does not wait that long,
/// and a false alarm would wake all idle groups.
const SILENT_TIMEOUTS: u64 = 2;
/// A handshake includes two writes to disks.
const HANDSHAKE_TIMEOUTS: u64 = 10;

#[derive(Debug)]
pub(crate) struct Connection {
    /// The other host, once the directory's node has completed the handshake.
    pub(crate) host: Option<NodeId>,
    pub(crate) is_dialled: bool,
    /// The groups whose channels this end has closed, until the other end confirms it. Frames of the old
    /// channel would otherwise be taken for frames of the next one.
    pub(crate) closing: BTreeSet<GroupId>,
    heard_at: Time,
    /// The last heartbeat of the other end.
    theirs: HostHeartbeat,
    sent_bytes: u64,
    received_bytes: u64,
    reported_bytes: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Connections {
    all: BTreeMap<LinkId, Connection>,
    /// The connections on which channels to a host can be opened.
    outbound: BTreeMap<NodeId, LinkId>,
    /// Whether this host serves, and the last entry of the directory that it has carried out.
    own: (bool, Index),
    checked_at: Time,
}

impl Connections {
    pub(crate) fn open(&mut self, now: Time, link: LinkId, is_dialled: bool) {
        let connection = Connection {
            host: None,
            is_dialled,
            closing: BTreeSet::new(),
            heard_at: now,
            theirs: HostHeartbeat::default(),
            sent_bytes: 0,
            received_bytes: 0,
            reported_bytes: 0,
        };
        self.all.insert(link, connection);
    }

    /// Forgets a connection, and returns its host.
    pub(crate) fn remove(&mut self, link: LinkId) -> Option<NodeId> {
        self.outbound.retain(|_, outbound| *outbound != link);
        self.all.remove(&link)?.host
    }

    pub(crate) fn get(&mut self, link: LinkId) -> Option<&mut Connection> {
        self.all.get_mut(&link)
    }

    pub(crate) fn outbound(&self, host: NodeId) -> Option<LinkId> {
        self.outbound.get(&host).copied()
    }

    /// Notes the handshakes that are complete. Returns the hosts to which channels can be opened from now
    /// on.
    pub(crate) fn update(
        &mut self,
        host_on: impl Fn(LinkId) -> Option<NodeId>,
        actions: &mut Vec<HostAction>,
    ) -> Vec<NodeId> {
        let mut reached = Vec::new();
        for (&link, connection) in &mut self.all {
            if connection.host.is_none() {
                connection.host = host_on(link);
                connection.send_heartbeat(link, self.own, actions);
            }
            if let Some(host) = connection.host
                && connection.is_dialled
                && connection.theirs.is_serving
                && self.outbound.insert(host, link) != Some(link)
            {
                reached.push(host);
            }
        }
        reached
    }

    pub(crate) fn write(&mut self, link: LinkId, frame: Frame, actions: &mut Vec<HostAction>) {
        if let Some(connection) = self.all.get_mut(&link) {
            connection.sent_bytes += frame.len() as u64;
            actions.push(HostAction::Write(link, frame));
        }
    }

    /// A frame of `bytes` has arrived, which is no heartbeat. Acknowledges every `step_bytes`.
    pub(crate) fn received(
        &mut self,
        now: Time,
        link: LinkId,
        (bytes, step_bytes): (usize, usize),
        actions: &mut Vec<HostAction>,
    ) {
        let Some(connection) = self.all.get_mut(&link) else { return };
        connection.heard_at = now;
        connection.received_bytes += bytes as u64;
        if connection.received_bytes - connection.reported_bytes >= step_bytes as u64 {
            connection.send_heartbeat(link, self.own, actions);
        }
    }

    pub(crate) fn heard(&mut self, now: Time, link: LinkId, heartbeat: HostHeartbeat) {
        if let Some(connection) = self.all.get_mut(&link) {
            (connection.heard_at, connection.theirs) = (now, heartbeat);
        }
    }

    /// The size of the frames to `host` whose arrival it has not acknowledged.
    pub(crate) fn unacknowledged_bytes(&self, host: NodeId) -> u64 {
        let connection = self.outbound(host).and_then(|link| self.all.get(&link));
        connection.map_or(0, |it| it.sent_bytes.saturating_sub(it.theirs.received_bytes))
    }

    /// Tells all hosts at once that this host serves, with the directory up to `index`.
    pub(crate) fn serve(&mut self, index: Index, actions: &mut Vec<HostAction>) {
        if std::mem::replace(&mut self.own, (true, index)) != self.own {
            self.send_heartbeats(actions);
        }
    }

    /// The last entry of the directory that this host and all connected hosts have carried out.
    pub(crate) fn directory_index_of_all(&self) -> Index {
        let serving = self.all.values().map(|it| it.theirs).filter(|it| it.is_serving);
        serving.map(|it| it.directory_index).fold(self.own.1, Index::min)
    }

    /// Sends the heartbeats, and returns the connections that have been silent for too long.
    pub(crate) fn tick(
        &mut self,
        now: Time,
        election_timeout_us: u64,
        actions: &mut Vec<HostAction>,
    ) -> Vec<LinkId> {
        self.send_heartbeats(actions);
        if now.since(std::mem::replace(&mut self.checked_at, now)) > election_timeout_us {
            // This process did not run, so heartbeats may be waiting in its sockets.
            self.all.values_mut().for_each(|connection| connection.heard_at = now);
        }
        let is_silent = |connection: &Connection| {
            let timeouts = connection.host.map_or(HANDSHAKE_TIMEOUTS, |_| SILENT_TIMEOUTS);
            now.since(connection.heard_at) > timeouts * election_timeout_us
        };
        self.all.iter().filter(|(_, it)| is_silent(it)).map(|(link, _)| *link).collect()
    }

    fn send_heartbeats(&mut self, actions: &mut Vec<HostAction>) {
        self.all.iter_mut().for_each(|(link, it)| it.send_heartbeat(*link, self.own, actions));
    }
}

impl Connection {
    fn send_heartbeat(&mut self, link: LinkId, own: (bool, Index), actions: &mut Vec<HostAction>) {
        if self.host.is_some() {
            let ((is_serving, directory_index), received_bytes) = (own, self.received_bytes);
            let heartbeat = HostHeartbeat { is_serving, directory_index, received_bytes };
            self.reported_bytes = received_bytes;
            actions.push(HostAction::Write(link, Frame { parts: heartbeat.encode() }));
        }
    }
}
