//! Connections between members: streams that keep their order, stall while a direction is cut, and
//! lose the frames in flight when they break. The two ends detect a break at different times. A
//! frame of an old connection may therefore arrive after a newer connection is up, but never on the
//! newer connection.

use crate::engine::clock::WorldTime;
use crate::random::Random;
use bytes::Bytes;
use driftless_node::LinkId;
use driftless_node::raft::{GroupId, NodeId};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;

/// One process of a member. Events for an earlier process are stale.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Process {
    pub(crate) member: NodeId,
    pub(crate) run: u64,
}

/// The member that a process runs for one group. A host has many replicas, and a single member has one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Replica {
    pub(crate) process: Process,
    pub(crate) group: GroupId,
}

/// A peer address of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PeerAddress {
    pub(crate) member: NodeId,
    /// Number of address changes before this address.
    pub(crate) moves: u64,
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "member-{}:{}", self.member.0, self.moves)
    }
}

/// The addresses in a list.
pub(crate) fn parse_addresses(address: &str) -> Vec<PeerAddress> {
    let parse = |part: &str| {
        let (member, moves) = part.strip_prefix("member-")?.split_once(':')?;
        Some(PeerAddress { member: NodeId(member.parse().ok()?), moves: moves.parse().ok()? })
    };
    address.split(',').filter_map(parse).collect()
}

/// The attempts of a process to connect to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    pub(crate) from: Process,
    pub(crate) peer: NodeId,
    /// Unique in the simulation.
    pub(crate) number: u64,
}

/// Identifies a connection, for both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ConnectionId(pub(crate) u64);

/// One of the two ends of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    Dialer = 0,
    Acceptor = 1,
}

impl End {
    pub(crate) const BOTH: [Self; 2] = [Self::Dialer, Self::Acceptor];

    pub(crate) fn other(self) -> Self {
        match self {
            Self::Dialer => Self::Acceptor,
            Self::Acceptor => Self::Dialer,
        }
    }
}

/// A stream in both directions.
#[derive(Debug)]
pub(crate) struct Connection {
    /// The call that it was made for.
    pub(crate) call: Call,
    pub(crate) process: [Process; 2],
    pub(crate) link: [LinkId; 2],
    /// Whether the process at this end still holds it.
    pub(crate) open: [bool; 2],
    /// Frames written from now on are lost.
    pub(crate) broken: bool,
    /// The frames in flight to each end.
    pub(crate) towards: [Lane; 2],
    /// As in [`Network`].
    us_per_kib: u64,
}

/// Frames on their way in one direction.
#[derive(Debug, Default)]
pub(crate) struct Lane {
    in_flight: VecDeque<InFlight>,
    /// When the last byte of all frames has left the sender's machine.
    sent_at: WorldTime,
    /// No frame arrives before an earlier frame.
    latest: WorldTime,
    /// An arrival is scheduled.
    pub(crate) scheduled: bool,
    /// The sender has closed the connection: the receiver's stream ends then, after the last
    /// frame.
    ends_at: Option<WorldTime>,
    /// The last frame that arrived, which a breaking connection may repeat.
    last: Option<Bytes>,
}

/// A frame in flight.
#[derive(Debug)]
struct InFlight {
    /// When its last byte leaves the sender's machine.
    sent_at: WorldTime,
    /// When it arrives.
    due: WorldTime,
    frame: Bytes,
    /// Unique in the simulation. `None` for a repetition.
    number: Option<u64>,
}

impl Lane {
    pub(crate) fn next_due(&self) -> Option<WorldTime> {
        self.in_flight.front().map(|next| next.due)
    }

    /// Delays all arrivals to this time or later.
    pub(crate) fn not_before(&mut self, at: WorldTime) {
        self.latest = self.latest.max(at);
    }

    /// The sender closes the connection. The receiver is notified at this time, after the last
    /// frame.
    pub(crate) fn end(&mut self, at: WorldTime) {
        self.ends_at = self.ends_at.or(Some(at.max(self.latest)));
    }

    pub(crate) fn ends_at(&self) -> Option<WorldTime> {
        self.ends_at
    }

    /// The next frame and its number, if it is due.
    pub(crate) fn take(&mut self, now: WorldTime) -> Option<(Bytes, Option<u64>)> {
        let due = self.next_due().is_some_and(|due| due <= now);
        let InFlight { frame, number, .. } = due.then(|| self.in_flight.pop_front())??;
        self.last = Some(frame.clone());
        Some((frame, number))
    }

    /// When all frames have left the sender's machine.
    pub(crate) fn free_at(&self) -> WorldTime {
        self.sent_at
    }

    /// When the last frame arrives.
    pub(crate) fn last_due(&self) -> WorldTime {
        self.latest
    }
}

/// All connections, and the directions that are cut.
#[derive(Debug, Default)]
pub(crate) struct Network {
    connections: BTreeMap<ConnectionId, Connection>,
    next_connection: u64,
    pub(crate) next_call: u64,
    /// Number of frames that were sent.
    sent: u64,
    /// Number of faults that cut this direction.
    cuts: BTreeMap<(NodeId, NodeId), u32>,
    pub(crate) slowness: u64,
    /// Time per KiB.
    us_per_kib: u64,
}

impl Network {
    pub(crate) fn new() -> Self {
        Self { slowness: 1, ..Self::default() }
    }

    /// A number for a new frame.
    pub(crate) fn next_frame(&mut self) -> u64 {
        self.sent += 1;
        self.sent
    }

    /// The numbers of all frames that can still arrive.
    pub(crate) fn in_flight(&self) -> impl Iterator<Item = u64> {
        let lanes = self.connections.values().flat_map(|connection| {
            let open = connection.towards.iter().zip(connection.open);
            open.filter(|(_, is_open)| *is_open).map(|(lane, _)| lane)
        });
        lanes.flat_map(|lane| lane.in_flight.iter().filter_map(|frame| frame.number))
    }

    /// The directions that are cut.
    pub(crate) fn cut_directions(&self) -> impl Iterator<Item = (NodeId, NodeId)> {
        self.cuts.keys().copied()
    }

    pub(crate) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.cuts.contains_key(&(from, to))
    }

    pub(crate) fn cut(&mut self, from: NodeId, to: NodeId) {
        *self.cuts.entry((from, to)).or_default() += 1;
    }

    pub(crate) fn reconnect(&mut self, from: NodeId, to: NodeId) {
        if let Some(count) = self.cuts.get_mut(&(from, to)) {
            *count -= 1;
            if *count == 0 {
                self.cuts.remove(&(from, to));
            }
        }
    }

    pub(crate) fn reconnect_all(&mut self) {
        self.cuts.clear();
    }

    /// Sets the time per KiB.
    pub(crate) fn set_bandwidth(&mut self, us_per_kib: u64) {
        self.us_per_kib = us_per_kib;
        for connection in self.connections.values_mut() {
            connection.us_per_kib = us_per_kib;
        }
    }

    /// The machine of `process` loses power: frames that have not left it completely never
    /// arrive. Returns their number.
    pub(crate) fn lose_unsent(&mut self, process: Process, now: WorldTime) -> usize {
        let mut lost = 0;
        for connection in self.connections.values_mut() {
            let Some(end) = connection.end_of(process) else { continue };
            let lane = &mut connection.towards[end.other() as usize];
            let before = lane.in_flight.len();
            lane.in_flight.retain(|frame| frame.sent_at <= now);
            lost += before - lane.in_flight.len();
        }
        lost
    }

    pub(crate) fn connect(
        &mut self,
        call: Call,
        process: [Process; 2],
        link: [LinkId; 2],
    ) -> ConnectionId {
        let id = ConnectionId(self.next_connection);
        self.next_connection += 1;
        let towards = [Lane::default(), Lane::default()];
        let (open, us_per_kib) = ([true; 2], self.us_per_kib);
        let connection =
            Connection { call, process, link, open, broken: false, towards, us_per_kib };
        self.connections.insert(id, connection);
        id
    }

    pub(crate) fn get(&self, id: ConnectionId) -> Option<&Connection> {
        self.connections.get(&id)
    }

    pub(crate) fn get_mut(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        self.connections.get_mut(&id)
    }

    /// The connections for which `wanted` returns true, oldest first.
    pub(crate) fn find(&self, wanted: impl Fn(&Connection) -> bool) -> Vec<ConnectionId> {
        let found = self.connections.iter().filter(|(_, connection)| wanted(connection));
        found.map(|(id, _)| *id).collect()
    }

    /// Whether `reader`, an end of `id`, has a newer connection from the same dialer.
    pub(crate) fn is_superseded(&self, id: ConnectionId, reader: End) -> bool {
        let Some(old) = self.get(id) else { return false };
        self.connections.range(ConnectionId(id.0 + 1)..).any(|(_, new)| {
            new.process[0].member == old.process[0].member
                && new.process[1] == old.process[1]
                && new.open[reader as usize]
        })
    }

    /// Removes a connection that both ends have closed.
    pub(crate) fn forget_if_dead(&mut self, id: ConnectionId) {
        if self.get(id).is_some_and(|connection| connection.open == [false; 2]) {
            self.connections.remove(&id);
        }
    }
}

impl Connection {
    /// The dialer and the acceptor.
    pub(crate) fn members(&self) -> [NodeId; 2] {
        self.process.map(|process| process.member)
    }

    pub(crate) fn is_between(&self, one: NodeId, other: NodeId) -> bool {
        let [dialer, acceptor] = self.members();
        (dialer, acceptor) == (one, other) || (dialer, acceptor) == (other, one)
    }

    /// Whether `member` has one of its ends.
    pub(crate) fn touches(&self, member: NodeId) -> bool {
        self.process.iter().any(|process| process.member == member)
    }

    /// The end that `process` has, if any.
    pub(crate) fn end_of(&self, process: Process) -> Option<End> {
        End::BOTH.into_iter().find(|end| self.process[*end as usize] == process)
    }

    /// Sends `frame` to `reader`. Returns whether it is in flight.
    pub(crate) fn send(
        &mut self,
        reader: End,
        number: u64,
        frame: Bytes,
        now: WorldTime,
        travel_us: u64,
    ) -> bool {
        let lane = &mut self.towards[reader as usize];
        if self.broken || !self.open[reader as usize] || lane.ends_at.is_some() {
            return false;
        }
        lane.sent_at = lane.sent_at.max(now) + frame.len() as u64 * self.us_per_kib / 1024;
        lane.latest = lane.latest.max(lane.sent_at + travel_us);
        let number = Some(number);
        lane.in_flight.push_back(InFlight {
            sent_at: lane.sent_at,
            due: lane.latest,
            frame,
            number,
        });
        true
    }

    /// Breaks the connection. Some of the frames in flight may still arrive, and the last frame
    /// may arrive twice. Returns the number of lost and repeated frames.
    pub(crate) fn break_now(&mut self, now: WorldTime, random: &mut Random) -> (u64, u64) {
        self.broken = true;
        let (mut lost, mut repeated) = (0, 0);
        for lane in &mut self.towards {
            let kept = random.below(lane.in_flight.len() as u64 + 1) as usize;
            lost += (lane.in_flight.len() - kept) as u64;
            lane.in_flight.truncate(kept);
            // A retransmission may arrive long after the sender has given up.
            let most_us = *random.pick(&[0, 5_000, 50_000, 500_000]).expect("not empty");
            let mut late_us = 0;
            for frame in &mut lane.in_flight {
                late_us += random.below(most_us + 1);
                frame.due += late_us;
            }
            lane.latest += late_us;
            if let Some(last) = &lane.last
                && random.chance(1, 4)
            {
                // After the frames in flight, like a retransmission.
                let due = lane.latest.max(now) + random.below(20_000);
                let frame = last.clone();
                lane.in_flight.push_back(InFlight { sent_at: now, due, frame, number: None });
                repeated += 1;
            }
        }
        (lost, repeated)
    }
}
