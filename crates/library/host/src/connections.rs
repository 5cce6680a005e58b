//! The connections to other hosts, and the heartbeats that replace those of idle groups.
//!
//! Both ends of a connection send heartbeats. A silent connection is closed, and with it the channels of
//! all groups, which then elect leaders as they do after any lost link.

use crate::port::HostAction;
use driftless_node::codec::{HostFrame, HostHeartbeat};
use driftless_node::raft::{GroupId, Index, NodeId, Time};
use driftless_node::{Frame, LinkId};
use std::collections::{BTreeMap, BTreeSet};

#[cfg(test)]
mod tests;

/// A connection may be silent for this many election timeouts. An active group does not wait that long,
/// and a false alarm would wake all idle groups.
const SILENT_TIMEOUTS: u64 = 2;
/// The limit until the first heartbeat. A handshake includes two writes to disks, and ends later at the other end.
const HANDSHAKE_TIMEOUTS: u64 = 10;

/// The open connections of a host.
///
/// # Invariants
///
/// - Each connection in `outbound` is open and dialled, and its host has announced that it serves.
/// - No heartbeat is sent before the handshake of its connection is complete.
#[derive(Debug)]
pub(crate) struct Connections {
    all: BTreeMap<LinkId, Connection>,
    /// The connections on which channels to a host can be opened.
    outbound: BTreeMap<NodeId, LinkId>,
    /// The number of connections that have ended.
    ended: u64,
    own: OwnStatus,
    last_tick_at: Time,
    election_timeout_us: u64,
    /// A heartbeat is sent early after this many received bytes, because transfers wait for it.
    acknowledge_every_bytes: u64,
}

/// Two hosts dial each other. Only the dialling end of a connection opens channels on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Dialled,
    Accepted,
}

#[derive(Debug)]
pub(crate) struct Connection {
    /// The other host, once the metadata group's node has completed the handshake.
    pub(crate) host: Option<NodeId>,
    pub(crate) direction: Direction,
    /// The groups whose channels this end has closed, until the other end confirms it. Frames of the old
    /// channel would otherwise be taken for frames of the next channel.
    pub(crate) closing: BTreeSet<GroupId>,
    heard_at: Time,
    /// The last heartbeat of the other end.
    theirs: HostHeartbeat,
    has_heartbeat: bool,
    /// The size of the frames in each direction, without heartbeats.
    sent_bytes: u64,
    received_bytes: u64,
    /// The value of `received_bytes` in the last heartbeat of this end.
    acknowledged_bytes: u64,
}

/// The facts about this host in its heartbeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct OwnStatus {
    is_serving: bool,
    /// The last entry of the metadata group that this host has applied.
    metadata_index: Index,
}

impl Connections {
    pub(crate) fn new(election_timeout_us: u64, acknowledge_every_bytes: u64) -> Self {
        Self {
            all: BTreeMap::new(),
            outbound: BTreeMap::new(),
            ended: 0,
            own: OwnStatus::default(),
            last_tick_at: Time(0),
            election_timeout_us,
            acknowledge_every_bytes,
        }
    }

    pub(crate) fn open(&mut self, now: Time, link: LinkId, direction: Direction) {
        let connection = Connection {
            host: None,
            direction,
            closing: BTreeSet::new(),
            heard_at: now,
            theirs: HostHeartbeat::default(),
            has_heartbeat: false,
            sent_bytes: 0,
            received_bytes: 0,
            acknowledged_bytes: 0,
        };
        self.all.insert(link, connection);
    }

    /// Forgets a connection, and returns its host.
    pub(crate) fn remove(&mut self, link: LinkId) -> Option<NodeId> {
        self.ended += 1;
        self.outbound.retain(|_, outbound| *outbound != link);
        self.all.remove(&link)?.host
    }

    pub(crate) fn ended(&self) -> u64 {
        self.ended
    }

    pub(crate) fn is_open(&self, link: LinkId) -> bool {
        self.all.contains_key(&link)
    }

    pub(crate) fn get_mut(&mut self, link: LinkId) -> Option<&mut Connection> {
        self.all.get_mut(&link)
    }

    /// The connection on which a member of `group` can open a channel to `host` now.
    pub(crate) fn for_new_channel(&self, host: NodeId, group: GroupId) -> Option<LinkId> {
        let link = *self.outbound.get(&host)?;
        let connection = self.all.get(&link).expect("an outbound connection is open");
        if connection.closing.contains(&group) { None } else { Some(link) }
    }

    /// The connection for a request to `host`, or the reason why there is none.
    pub(crate) fn for_request(&self, host: NodeId) -> Result<LinkId, &'static str> {
        let leads_there = |connection: &Connection| {
            connection.host == Some(host) && connection.direction == Direction::Dialled
        };
        match self.all.iter().rfind(|(_, connection)| leads_there(connection)) {
            Some((link, connection)) if connection.theirs.answers_requests => Ok(*link),
            _ => Err("is not connected"),
        }
    }

    /// Notes the handshakes that are complete, for which `host_on` returns the other host. Returns the
    /// hosts to which channels can be opened from now on.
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
            let Some(host) = connection.host else { continue };
            // A host that does not serve has no members yet, and would refuse every channel.
            if connection.direction == Direction::Dialled && connection.theirs.is_serving {
                let previous = self.outbound.insert(host, link);
                if previous != Some(link) {
                    reached.push(host);
                }
            }
        }
        reached
    }

    /// Sends a frame, unless the connection has ended.
    pub(crate) fn write(&mut self, link: LinkId, frame: Frame, actions: &mut Vec<HostAction>) {
        if let Some(connection) = self.all.get_mut(&link) {
            connection.sent_bytes += frame.len() as u64;
            actions.push(HostAction::Write(link, frame));
        }
    }

    /// Tells the other end that the channel of `group` is closed or refused.
    pub(crate) fn send_close(
        &mut self,
        link: LinkId,
        group: GroupId,
        actions: &mut Vec<HostAction>,
    ) {
        self.write(link, Frame { parts: HostFrame::close(group) }, actions);
    }

    /// A frame of this size has arrived, which is no heartbeat.
    pub(crate) fn on_frame(
        &mut self,
        now: Time,
        link: LinkId,
        bytes: usize,
        actions: &mut Vec<HostAction>,
    ) {
        let Some(connection) = self.all.get_mut(&link) else { return };
        connection.heard_at = now;
        connection.received_bytes += bytes as u64;
        let unacknowledged_bytes = connection.received_bytes - connection.acknowledged_bytes;
        if unacknowledged_bytes >= self.acknowledge_every_bytes {
            connection.send_heartbeat(link, self.own, actions);
        }
    }

    pub(crate) fn on_heartbeat(&mut self, now: Time, link: LinkId, heartbeat: HostHeartbeat) {
        if let Some(connection) = self.all.get_mut(&link) {
            connection.heard_at = now;
            connection.theirs = heartbeat;
            connection.has_heartbeat = true;
        }
    }

    /// The size of the frames to `host` whose arrival it has not acknowledged.
    pub(crate) fn unacknowledged_bytes(&self, host: NodeId) -> u64 {
        let Some(link) = self.outbound.get(&host) else { return 0 };
        let connection = self.all.get(link).expect("an outbound connection is open");
        // The peer may report any number.
        connection.sent_bytes.saturating_sub(connection.theirs.received_bytes)
    }

    /// This host serves, and has applied the metadata group up to this index. The others learn a change at once.
    pub(crate) fn announce_serving(
        &mut self,
        metadata_index: Index,
        actions: &mut Vec<HostAction>,
    ) {
        let status = OwnStatus { is_serving: true, metadata_index };
        if self.own != status {
            self.own = status;
            self.send_heartbeats(actions);
        }
    }

    /// The last entry of the metadata group that this host and all connected, serving hosts have applied.
    pub(crate) fn metadata_index_of_all(&self) -> Index {
        let mut lowest = self.own.metadata_index;
        for connection in self.all.values() {
            if connection.theirs.is_serving {
                lowest = lowest.min(connection.theirs.metadata_index);
            }
        }
        lowest
    }

    /// Sends the heartbeats, and returns the connections that have been silent for too long.
    pub(crate) fn tick(&mut self, now: Time, actions: &mut Vec<HostAction>) -> Vec<LinkId> {
        self.send_heartbeats(actions);
        let was_paused = now.since(self.last_tick_at) > self.election_timeout_us;
        self.last_tick_at = now;
        let mut silent = Vec::new();
        for (&link, connection) in &mut self.all {
            if was_paused {
                // This process did not run, so heartbeats may be waiting in its sockets.
                connection.heard_at = now;
            }
            let timeouts = if connection.host.is_some() && connection.has_heartbeat {
                SILENT_TIMEOUTS
            } else {
                HANDSHAKE_TIMEOUTS
            };
            if now.since(connection.heard_at) > timeouts * self.election_timeout_us {
                silent.push(link);
            }
        }
        silent
    }

    fn send_heartbeats(&mut self, actions: &mut Vec<HostAction>) {
        for (&link, connection) in &mut self.all {
            connection.send_heartbeat(link, self.own, actions);
        }
    }
}

impl Connection {
    /// Does nothing during the handshake.
    fn send_heartbeat(&mut self, link: LinkId, own: OwnStatus, actions: &mut Vec<HostAction>) {
        if self.host.is_none() {
            return;
        }
        let heartbeat = HostHeartbeat {
            is_serving: own.is_serving,
            metadata_index: own.metadata_index,
            received_bytes: self.received_bytes,
            answers_requests: true,
        };
        self.acknowledged_bytes = self.received_bytes;
        actions.push(HostAction::Write(link, Frame { parts: heartbeat.encode() }));
    }
}
