//! Passes received frames to the members, and follows the connections.
//!
//! The metadata group's node owns the connections: it dials, runs the handshake, and closes them. The other
//! members only have channels on connections whose handshake is complete.

use super::HostCore;
use super::arrivals::Arrival;
use crate::calls::CallId;
use crate::connections::Direction;
use crate::metadata::{METADATA_GROUP, host_of};
use crate::port::HostAction;
use bytes::Bytes;
use driftless_node::codec::frame::HEADER_BYTES;
use driftless_node::codec::{HostFrame, PeerFrame};
use driftless_node::raft::{GroupId, NodeId};
use driftless_node::{Event, LinkId};

impl HostCore {
    pub(super) fn on_frame(&mut self, link: LinkId, frame: Bytes) {
        let now = self.shared.now;
        let kind = HostFrame::decode(&frame);
        if let Ok(HostFrame::Heartbeat(heartbeat)) = kind {
            self.shared.connections.on_heartbeat(now, link, heartbeat);
            self.update_connections();
            return;
        }
        self.shared.connections.on_frame(now, link, frame.len(), &mut self.shared.actions);
        let Some(connection) = self.shared.connections.get_mut(link) else { return };

        if connection.host.is_some()
            && let Ok(kind) = kind
            && let Some(group) = channel_of(kind)
        {
            self.on_arrival(group, Arrival::Frame { link, kind, frame });
        } else if let (Some(_), Ok(HostFrame::Request(number))) = (connection.host, kind) {
            self.on_request_frame(CallId { link: Some(link), number }, frame.slice(HEADER_BYTES..));
        } else if let (Some(_), Ok(HostFrame::Response(number))) = (connection.host, kind) {
            self.on_response_frame(
                CallId { link: Some(link), number },
                frame.slice(HEADER_BYTES..),
            );
        } else if kind == Ok(HostFrame::Lookup) {
            self.tell_metadata(Event::Frame { link, frame: address_to_metadata(frame) });
        } else {
            // The metadata group's node also gets invalid frames. It reports them, and closes the connection.
            self.tell_metadata(Event::Frame { link, frame });
        }
    }

    /// Passes a frame of a channel to its member, unless this end has closed the connection since.
    pub(super) fn deliver_frame(
        &mut self,
        group: GroupId,
        link: LinkId,
        kind: HostFrame,
        frame: Bytes,
    ) {
        let Some(connection) = self.shared.connections.get_mut(link) else { return };
        let host = connection.host.expect("the handshake was complete at the arrival");
        let is_closing = connection.closing.contains(&group);
        match kind {
            // Only the dialling end may open channels.
            HostFrame::Hello(_) if connection.direction == Direction::Dialled => {
                self.close(link);
            }
            // The other end confirms the close, so the member can open its next channel.
            HostFrame::Close(_) if is_closing => {
                connection.closing.remove(&group);
                self.wake(group);
            }
            // The frame belongs to the closed channel.
            _ if is_closing => {}
            HostFrame::Hello(_) => self.on_hello(group, link, host, frame),
            HostFrame::Close(_) => {
                if let Some(turn) = self.turn_of(group) {
                    turn.member.on_channel_closed(link, turn.shared);
                }
            }
            _ => {
                if let Some(turn) = self.turn_of(group) {
                    turn.member.on_frame(link, frame, turn.shared);
                }
            }
        }
    }

    fn on_hello(&mut self, group: GroupId, link: LinkId, host: NodeId, hello: Bytes) {
        let is_running = self.members.get(&group).is_some_and(|member| member.is_running());
        if !is_running || self.is_from_before_recovery(group, &hello) {
            // A member that waits for its start dials the caller later.
            self.shared.connections.send_close(link, group, &mut self.shared.actions);
        } else if let Some(turn) = self.turn_of(group) {
            turn.member.on_hello(link, host, hello, turn.shared);
        }
    }

    /// Whether a recovery has dropped the sender. It may be a leader with a higher term, whose entries the node would accept.
    fn is_from_before_recovery(&self, group: GroupId, hello: &Bytes) -> bool {
        self.metadata().read(|state| match state.group(group) {
            Ok(record) if record.recoveries.count > 0 => {
                matches!(PeerFrame::decode(hello), Ok((_, PeerFrame::Hello(hello))) if record.removed.contains(&hello.node_id))
            }
            _ => false,
        })
    }

    /// Passes an event of a connection to the metadata group's node.
    pub(super) fn tell_metadata(&mut self, event: Event) {
        let turn =
            self.turn_of(METADATA_GROUP).expect("the metadata group's member is never erased");
        turn.member.handle(event, turn.shared);
        self.update_connections();
    }

    /// Follows the metadata group's node, which may have closed connections or completed handshakes.
    pub(super) fn update_connections(&mut self) {
        while let Some(link) = self.shared.links_to_close.pop() {
            self.close(link);
        }
        self.shared.is_superseded = self.is_superseded();
        let node = self.members[&METADATA_GROUP].node();
        let reached =
            self.shared.connections.update(|link| node.peer_on(link), &mut self.shared.actions);
        for host in reached {
            for (&group, member) in &self.members {
                if member.dials(host) {
                    self.schedule.add_to_backlog(group);
                }
            }
        }
    }

    /// Closes a connection from this end.
    pub(super) fn close(&mut self, link: LinkId) {
        if self.shared.connections.is_open(link) {
            self.shared.actions.push(HostAction::Close(link));
            self.on_closed(link);
        }
    }

    /// A connection has ended. Each member notices the loss of its channel in its next turn.
    pub(super) fn on_closed(&mut self, link: LinkId) {
        if let Some(host) = self.shared.connections.remove(link) {
            for (&group, member) in &self.members {
                if member.node().raft().leader().map(host_of) == Some(host) {
                    self.schedule.add_leaderless(group);
                } else if member.dials(host) || member.has_channel_on(link) {
                    self.schedule.add_to_backlog(group);
                }
            }
        }
        self.tell_metadata(Event::Closed { link });
    }
}

/// The group whose channel a frame belongs to. The metadata group has no channel.
fn channel_of(kind: HostFrame) -> Option<GroupId> {
    match kind {
        HostFrame::Hello(group) | HostFrame::Close(group) | HostFrame::Other(group) => {
            (group != METADATA_GROUP).then_some(group)
        }
        HostFrame::Heartbeat(_)
        | HostFrame::Lookup
        | HostFrame::Request(_)
        | HostFrame::Response(_) => None,
    }
}

/// Names the metadata group in a lookup, because its sender does not know which group answers it.
fn address_to_metadata(frame: Bytes) -> Bytes {
    match PeerFrame::decode(&frame) {
        Ok((_, lookup)) => lookup.encode(METADATA_GROUP).concat().into(),
        Err(_) => frame,
    }
}
