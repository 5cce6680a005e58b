//! The links of one member, as channels on the connections between hosts.
//!
//! Every frame names its group, so a channel needs no number on the wire. The member's hello opens it,
//! and a close frame ends it. The node runs its usual handshake on the channel, so it detects lost and
//! restored disks and agrees on versions as the only node of a process does.
//!
//! Channels and connections both have a [`LinkId`]. In this file, a `link` is the number under which the node knows a
//! channel, and a `connection` is the number under which the host knows a socket.

use crate::metadata::host_of;
use crate::shared::Shared;
use driftless_node::raft::{GroupId, NodeId, Time};
use driftless_node::{Event, Frame, LinkId};
use std::collections::VecDeque;

#[cfg(test)]
mod tests;

/// The first pause between two attempts to open a channel is the election timeout divided by this.
const FIRST_PAUSE_DIVISOR: u64 = 32;
/// The longest pause, in election timeouts.
const PAUSE_TIMEOUTS_MAX: u64 = 8;
/// The first pause doubles this often until it is the longest pause.
const DOUBLINGS_MAX: u32 = (FIRST_PAUSE_DIVISOR * PAUSE_TIMEOUTS_MAX).ilog2();
/// A time that has always passed.
const AT_ONCE: Time = Time(0);

/// # Invariants
///
/// - A connection has at most one channel of this group.
/// - `dials` has each peer at most once.
/// - No link number is used twice, so the node cannot confuse a channel with an earlier channel.
#[derive(Debug)]
pub(super) struct Channels {
    group: GroupId,
    open: Vec<Channel>,
    dials: Vec<Dial>,
    last_link: u64,
    /// Set while each dial has its channel: how many connections had ended at the last check. Most turns look only at this.
    complete_after: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct Channel {
    link: LinkId,
    connection: LinkId,
    /// The host at the other end.
    host: NodeId,
    /// The peer that this member has dialled. `None` if the other end has opened the channel.
    dialled: Option<NodeId>,
    has_received: bool,
}

/// A peer to which the node wants a link. Its channel is opened again whenever it ends.
#[derive(Debug)]
struct Dial {
    peer: NodeId,
    next_attempt_at: Time,
    /// The number of channels that have ended since the last complete handshake.
    failures: u32,
    last_ending: Ending,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    /// One of the two members has closed the channel.
    Closed,
    /// The other host has closed the channel without a reply, so the peer did not run there.
    Refused,
}

impl Channels {
    pub(super) fn new(group: GroupId) -> Self {
        Self { group, open: Vec::new(), dials: Vec::new(), last_link: 0, complete_after: None }
    }

    /// Keeps a channel to `peer` open, from the next [`Channels::update`] on.
    pub(super) fn dial(&mut self, peer: NodeId) {
        if self.dial_of(peer).is_none() {
            self.complete_after = None;
            self.dials.push(Dial {
                peer,
                next_attempt_at: AT_ONCE,
                failures: 0,
                last_ending: Ending::Closed,
            });
        }
    }

    pub(super) fn hang_up(
        &mut self,
        peer: NodeId,
        shared: &mut Shared,
        events: &mut VecDeque<Event>,
    ) {
        self.dials.retain(|dial| dial.peer != peer);
        if let Some(channel) = self.open.iter().find(|channel| channel.dialled == Some(peer)) {
            self.close(channel.link, shared, events);
        }
    }

    /// Closes the channels whose connections have ended, and opens those that are due.
    pub(super) fn update(&mut self, shared: &Shared, events: &mut VecDeque<Event>) {
        let ended = shared.connections.ended();
        if self.complete_after == Some(ended) {
            return;
        }
        let is_lost = |channel: &Channel| !shared.connections.is_open(channel.connection);
        while let Some(lost) = self.remove(is_lost, events) {
            // The peer has not failed, so only the next connection must be waited for.
            if let Some(peer) = lost.dialled
                && let Some(dial) = self.dial_of(peer)
            {
                dial.next_attempt_at = AT_ONCE;
                dial.failures = 0;
            }
        }
        for position in 0..self.dials.len() {
            let Dial { peer, next_attempt_at, .. } = self.dials[position];
            if next_attempt_at <= shared.now
                && let Some(connection) = self.free_connection(peer, shared)
            {
                let link = self.add(connection, host_of(peer), Some(peer));
                events.push_back(Event::Connected { link, peer });
            }
        }
        let is_complete = self.dials.iter().all(|dial| self.is_open_to(dial.peer, shared));
        self.complete_after = is_complete.then_some(ended);
    }

    /// When to call [`Channels::update`], unless a connection changes.
    pub(super) fn deadline(&self, shared: &Shared) -> Option<Time> {
        if self.complete_after.is_some() {
            return None;
        }
        let can_open = |dial: &&Dial| self.free_connection(dial.peer, shared).is_some();
        self.dials.iter().filter(can_open).map(|dial| dial.next_attempt_at).min()
    }

    /// A hello has arrived from a member on `host`. It replaces any earlier channel on its connection.
    pub(super) fn accept(
        &mut self,
        connection: LinkId,
        host: NodeId,
        events: &mut VecDeque<Event>,
    ) {
        self.remove(|earlier| earlier.connection == connection, events);
        let link = self.add(connection, host, None);
        events.push_back(Event::Accepted { link });
        // The hello shows that a peer that was absent runs now.
        for dial in &mut self.dials {
            if host_of(dial.peer) == host && dial.last_ending == Ending::Refused {
                dial.next_attempt_at = AT_ONCE;
            }
        }
    }

    /// A frame has arrived on `connection`. Returns the link of its channel, if that is open.
    pub(super) fn receive(&mut self, connection: LinkId) -> Option<LinkId> {
        let channel = self.open.iter_mut().find(|channel| channel.connection == connection)?;
        channel.has_received = true;
        Some(channel.link)
    }

    /// The node has completed a handshake with `peer`.
    pub(super) fn on_peer_reached(&mut self, peer: NodeId) {
        if let Some(dial) = self.dial_of(peer) {
            dial.failures = 0;
        }
    }

    pub(super) fn write(&self, link: LinkId, frame: Frame, shared: &mut Shared) {
        if let Some(channel) = self.open.iter().find(|channel| channel.link == link) {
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
        let Some(channel) = self.remove(|channel| channel.link == link, events) else { return };
        shared.connections.send_close(channel.connection, self.group, &mut shared.actions);
        if let Some(peer) = channel.dialled {
            // Frames of this channel may still arrive, so the next channel waits for the confirmation.
            if let Some(connection) = shared.connections.get_mut(channel.connection) {
                connection.closing.insert(self.group);
            }
            self.back_off(peer, Ending::Closed, shared);
        }
    }

    /// Closes all channels of a node that has stopped, and therefore needs no events.
    pub(super) fn close_all(&mut self, shared: &mut Shared) {
        self.dials.clear();
        self.reset(shared, &mut VecDeque::new());
    }

    /// Closes all channels, so that each peer needs a new handshake.
    pub(super) fn reset(&mut self, shared: &mut Shared, events: &mut VecDeque<Event>) {
        while let Some(channel) = self.open.last() {
            self.close(channel.link, shared, events);
        }
    }

    /// The other end has closed the channel on `connection`.
    pub(super) fn on_closed_by_peer(
        &mut self,
        connection: LinkId,
        shared: &mut Shared,
        events: &mut VecDeque<Event>,
    ) {
        let Some(channel) = self.remove(|channel| channel.connection == connection, events) else {
            return;
        };
        match channel.dialled {
            // The dialling end waits for this confirmation.
            None => shared.connections.send_close(connection, self.group, &mut shared.actions),
            Some(peer) if channel.has_received => self.back_off(peer, Ending::Closed, shared),
            Some(peer) => self.back_off(peer, Ending::Refused, shared),
        }
    }

    /// Whether the node wants a link to a peer on `host`.
    pub(super) fn dials(&self, host: NodeId) -> bool {
        self.dials.iter().any(|dial| host_of(dial.peer) == host)
    }

    pub(super) fn is_open_to(&self, peer: NodeId, shared: &Shared) -> bool {
        self.open.iter().any(|channel| {
            channel.dialled == Some(peer) && shared.connections.is_open(channel.connection)
        })
    }

    pub(super) fn uses(&self, connection: LinkId) -> bool {
        self.open.iter().any(|channel| channel.connection == connection)
    }

    /// Whether a hello waits for its reply.
    pub(super) fn is_opening(&self) -> bool {
        self.open.iter().any(|channel| channel.dialled.is_some() && !channel.has_received)
    }

    /// Sets the time of the next attempt, after a channel to `peer` has ended.
    fn back_off(&mut self, peer: NodeId, ending: Ending, shared: &Shared) {
        // An absent peer dials this member when it starts, so frequent attempts are useless. But its hello
        // uses the other connection, and may have overtaken the refusal.
        let has_hello = self.open.iter().any(|channel| channel.host == host_of(peer));
        let is_absent = ending == Ending::Refused && !has_hello;
        let Some(dial) = self.dial_of(peer) else { return };
        let pause_us = if is_absent {
            PAUSE_TIMEOUTS_MAX * shared.election_timeout_us()
        } else {
            (shared.election_timeout_us() / FIRST_PAUSE_DIVISOR) << dial.failures.min(DOUBLINGS_MAX)
        };
        dial.next_attempt_at = shared.now.after(pause_us);
        dial.failures = dial.failures.saturating_add(1);
        dial.last_ending = ending;
    }

    /// The connection to the host of `peer`, if a channel can be opened on it.
    fn free_connection(&self, peer: NodeId, shared: &Shared) -> Option<LinkId> {
        // The node may dial a removed member and its successor on the same host.
        let host = host_of(peer);
        if self.open.iter().any(|channel| channel.dialled.is_some() && channel.host == host) {
            return None;
        }
        shared.connections.for_new_channel(host, self.group)
    }

    fn dial_of(&mut self, peer: NodeId) -> Option<&mut Dial> {
        self.dials.iter_mut().find(|dial| dial.peer == peer)
    }

    fn add(&mut self, connection: LinkId, host: NodeId, dialled: Option<NodeId>) -> LinkId {
        assert!(!self.uses(connection), "the connection has a channel of this group already");
        self.last_link += 1;
        let link = LinkId(self.last_link);
        self.open.push(Channel { link, connection, host, dialled, has_received: false });
        link
    }

    /// Removes the first channel that matches, and tells the node.
    fn remove(
        &mut self,
        matches: impl Fn(&Channel) -> bool,
        events: &mut VecDeque<Event>,
    ) -> Option<Channel> {
        let position = self.open.iter().position(matches)?;
        self.complete_after = None;
        let channel = self.open.remove(position);
        events.push_back(Event::Closed { link: channel.link });
        Some(channel)
    }
}
