//! The messages on their way, between servers and from and to the client, and the links.

use crate::machine::{Command, Machine};
use crate::run::RunTime;
use driftless_raft::{Message, NodeId, Position};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// A server; `None` is the client.
pub(crate) type End = Option<NodeId>;

/// The content of a message.
#[derive(Clone, Debug)]
pub(crate) enum Body {
    /// Between two servers. The driver adds the commands of the entries, or the data of the snapshot.
    Raft { message: Message, commands: BTreeMap<Position, Command>, snapshot: Option<Rc<Snapshot>> },
    /// From the client.
    Request { request: u64, token: u64 },
    /// To the client: the value, and the entry of the command. For a read, the last applied entry.
    Reply { request: u64, value: Option<String>, seen: Position },
    /// To the client: this server does not lead.
    Redirect { request: u64, leader: Option<NodeId> },
}

/// The state of a server up to an entry.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    pub(crate) last: Position,
    pub(crate) machine: Machine,
}

/// A message on its way.
#[derive(Clone, Debug)]
pub(crate) struct Packet {
    pub(crate) from: End,
    pub(crate) to: End,
    pub(crate) sent_at: RunTime,
    /// The step that sent it.
    pub(crate) sent_in: usize,
    /// `None` while it is held.
    pub(crate) arrives_at: Option<RunTime>,
    /// Whether it gets lost on its way, although the link is not cut.
    pub(crate) is_doomed: bool,
    pub(crate) body: Rc<Body>,
}

impl Packet {
    /// Whether it contains the result of this request.
    pub(crate) fn replies_to(&self, number: u64) -> bool {
        matches!(&*self.body, Body::Reply { request, .. } if *request == number)
    }

    pub(crate) fn is_snapshot(&self) -> bool {
        matches!(&*self.body, Body::Raft { message: Message::InstallSnapshot { .. }, .. })
    }
}

/// All messages and links.
#[derive(Default)]
pub(crate) struct Network {
    pub(crate) packets: BTreeMap<u64, Packet>,
    /// The links that are cut, by sender and receiver.
    pub(crate) cut: BTreeSet<(NodeId, NodeId)>,
    newest: u64,
    /// When the last message over each link arrives. Messages do not overtake each other, unless the
    /// visitor wants it.
    last_arrivals: BTreeMap<(End, End), RunTime>,
}

impl Network {
    /// Adds a message, and returns its number.
    pub(crate) fn add(&mut self, mut packet: Packet) -> u64 {
        if let Some(at) = &mut packet.arrives_at {
            let last = self.last_arrivals.entry((packet.from, packet.to)).or_default();
            *at = (*at).max(*last);
            *last = *at;
        }
        self.newest += 1;
        self.packets.insert(self.newest, packet);
        self.newest
    }

    /// Whether messages between these ends are lost.
    pub(crate) fn is_cut(&self, from: End, to: End) -> bool {
        from.zip(to).is_some_and(|link| self.cut.contains(&link))
    }

    /// The messages for which `is_meant` returns true.
    pub(crate) fn find(&self, is_meant: impl Fn(&Packet) -> bool) -> Vec<u64> {
        let meant = self.packets.iter().filter(|(_, packet)| is_meant(packet));
        meant.map(|(number, _)| *number).collect()
    }
}
