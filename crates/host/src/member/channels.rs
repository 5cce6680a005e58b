//! The links of one member, as channels on the connections between hosts.
//!
//! Every frame names its group, so a connection has at most one channel for each group. The member's
//! hello opens it, and [`HostFrame::Close`] ends it. The node runs its usual handshake on the channel,
//! so it detects lost and restored disks and agrees on versions as the only node of a process does.

use crate::directory::host_of;
use crate::shared::Shared;
use driftless_node::codec::internal::HostFrame;
use driftless_node::raft::{GroupId, NodeId, Time};
use driftless_node::{Event, Frame, LinkId};
use std::collections::VecDeque;

/// The longest pause between two attempts to open a channel, in election timeouts.
const PAUSE_TIMEOUTS_MAX: u64 = 8;

#[derive(Debug)]
pub(super) struct Channels {
    group: GroupId,
    open: Vec<Channel>,
    calls: Vec<Call>,
    opened: u64,
}

#[derive(Clone, Copy, Debug)]
struct Channel {
    /// The number under which the node knows it.
    link: LinkId,
    connection: LinkId,
    host: NodeId,
    /// The member that this member has dialled.
    to: Option<NodeId>,
    has_reply: bool,
}

/// A peer to which the node wants a link.
#[derive(Debug)]
struct Call {
    peer: NodeId,
    at: Time,
    failures: u32,
    /// Whether its host has closed the last channel without a reply, so that it had no such member.
    was_absent: bool,
}

impl Channels {
    pub(super) fn new(group: GroupId) -> Self {
        Self { group, open: Vec::new(), calls: Vec::new(), opened: 0 }
    }

    pub(super) fn dial(&mut self, peer: NodeId) {
        if self.calls.iter().all(|call| call.peer != peer) {
            self.calls.push(Call { peer, at: Time(0), failures: 0, was_absent: false });
        }
    }

    pub(super) fn hang_up(
        &mut self,
        peer: NodeId,
        shared: &mut Shared,
        events: &mut VecDeque<Event>,
    ) {
        self.calls.retain(|call| call.peer != peer);
        if let Some(channel) = self.open.iter().find(|it| it.to == Some(peer)) {
            self.close(channel.link, shared, events);
        }
    }

    /// Whether a connection to `host` concerns this member.
    pub(super) fn concerns(&self, host: NodeId, connection: Option<LinkId>) -> bool {
        self.calls.iter().any(|call| host_of(call.peer) == host)
            || self.open.iter().any(|it| Some(it.connection) == connection)
    }

    /// Closes the channels whose connections have ended, and opens those that are due.
    pub(super) fn update(&mut self, shared: &mut Shared, events: &mut VecDeque<Event>) {
        let ended = |it: &mut Channel| shared.connections.get(it.connection).is_none();
        for Channel { link, to, .. } in self.open.extract_if(.., ended) {
            events.push_back(Event::Closed { link });
            for call in self.calls.iter_mut().filter(|call| Some(call.peer) == to) {
                (call.at, call.failures) = (Time(0), 0);
            }
        }
        for at in 0..self.calls.len() {
            let Call { peer, at: due, .. } = self.calls[at];
            if let Some(connection) =
                self.free_connection(peer, shared).filter(|_| due <= shared.now)
            {
                let link = self.add(connection, host_of(peer), Some(peer));
                events.push_back(Event::Connected { link, peer });
            }
        }
    }

    /// When to call [`Channels::update`], unless a connection changes.
    pub(super) fn deadline(&self, shared: &mut Shared) -> Option<Time> {
        let waiting =
            self.calls.iter().filter(|it| self.free_connection(it.peer, shared).is_some());
        waiting.map(|call| call.at).min()
    }

    /// Whether a hello waits for its reply.
    pub(super) fn is_opening(&self) -> bool {
        self.open.iter().any(|it| it.to.is_some() && !it.has_reply)
    }

    /// The connection to the host of `peer`, if a channel can be opened on it.
    fn free_connection(&self, peer: NodeId, shared: &mut Shared) -> Option<LinkId> {
        if self.open.iter().any(|it| it.to.map(host_of) == Some(host_of(peer))) {
            return None;
        }
        let link = shared.connections.outbound(host_of(peer))?;
        (!shared.connections.get(link)?.closing.contains(&self.group)).then_some(link)
    }

    fn add(&mut self, connection: LinkId, host: NodeId, to: Option<NodeId>) -> LinkId {
        self.opened += 1;
        let link = LinkId(self.opened);
        self.open.push(Channel { link, connection, host, to, has_reply: false });
        link
    }

    /// A hello has arrived from a member on `host`.
    pub(super) fn accept(
        &mut self,
        connection: LinkId,
        host: NodeId,
        events: &mut VecDeque<Event>,
    ) {
        let earlier = self.open.extract_if(.., |it| it.connection == connection);
        events.extend(earlier.map(|Channel { link, .. }| Event::Closed { link }));
        events.push_back(Event::Accepted { link: self.add(connection, host, None) });
        for call in self.calls.iter_mut().filter(|it| host_of(it.peer) == host && it.was_absent) {
            call.at = Time(0);
        }
    }

    /// The link on which a frame of `connection` has arrived.
    pub(super) fn receive(&mut self, connection: LinkId) -> Option<LinkId> {
        let channel = self.open.iter_mut().find(|it| it.connection == connection)?;
        channel.has_reply = true;
        Some(channel.link)
    }

    /// The node has completed a handshake with `peer`.
    pub(super) fn reached(&mut self, peer: NodeId) {
        self.calls.iter_mut().filter(|call| call.peer == peer).for_each(|call| call.failures = 0);
    }

    pub(super) fn write(&self, link: LinkId, frame: Frame, shared: &mut Shared) {
        if let Some(channel) = self.open.iter().find(|it| it.link == link) {
            shared.connections.write(channel.connection, frame, &mut shared.actions);
        }
    }

    /// This end closes a channel.
    pub(super) fn close(
        &mut self,
        link: LinkId,
        shared: &mut Shared,
        events: &mut VecDeque<Event>,
    ) {
        let Some(at) = self.open.iter().position(|it| it.link == link) else { return };
        let Channel { connection, to, .. } = self.open[at];
        send_close(self.group, connection, shared);
        if let Some(connection) = shared.connections.get(connection).filter(|_| to.is_some()) {
            connection.closing.insert(self.group);
        }
        self.open[at].has_reply = true;
        self.end(at, shared, events);
    }

    pub(super) fn close_all(&mut self, shared: &mut Shared) {
        self.calls.clear();
        while let Some(channel) = self.open.last() {
            self.close(channel.link, shared, &mut VecDeque::new());
        }
    }

    /// The other end has closed the channel on `connection`.
    pub(super) fn closed(
        &mut self,
        connection: LinkId,
        shared: &mut Shared,
        events: &mut VecDeque<Event>,
    ) {
        let Some(at) = self.open.iter().position(|it| it.connection == connection) else { return };
        if self.open[at].to.is_none() {
            send_close(self.group, connection, shared);
        }
        self.end(at, shared, events);
    }

    fn end(&mut self, at: usize, shared: &Shared, events: &mut VecDeque<Event>) {
        let Channel { link, host, to, has_reply, .. } = self.open.remove(at);
        // An absent member dials this one when it starts. Its hello can overtake the refusal.
        let is_absent = !has_reply && self.open.iter().all(|it| it.host != host);
        events.push_back(Event::Closed { link });
        let timeout_us = shared.settings.options.raft.election_timeout_us;
        for call in self.calls.iter_mut().filter(|call| Some(call.peer) == to) {
            let first_us =
                if is_absent { PAUSE_TIMEOUTS_MAX * timeout_us } else { timeout_us / 32 };
            let pause_us = (first_us << call.failures.min(8)).min(timeout_us * PAUSE_TIMEOUTS_MAX);
            (call.at, call.was_absent) = (shared.now.after(pause_us), !has_reply);
            call.failures = call.failures.saturating_add(1);
        }
    }
}

pub(crate) fn send_close(group: GroupId, connection: LinkId, shared: &mut Shared) {
    let frame = Frame { parts: HostFrame::close(group) };
    shared.connections.write(connection, frame, &mut shared.actions);
}
