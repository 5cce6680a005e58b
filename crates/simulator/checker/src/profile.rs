//! How `crates/library/node` and `crates/library/host` configure and drive the algorithm, beyond what [`Rules`] says.

use crate::envelope::node_id;
use crate::rules::Rules;
use driftless_raft::{Effects, Input, Moment, Raft, Restored, Time};

/// The driver that a search imitates. Each profile adds to the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Profile {
    /// A driver that uses only the public interface of the algorithm.
    Plain,
    /// Every node: its leader allows for retransmissions.
    Node,
    /// A node whose cluster quiesces after one idle heartbeat interval.
    Quiescing,
    /// A node on a host of many groups: it reports its connections.
    Host,
}

/// Passes an input that [only informs](Input::only_informs) the member, at any time.
pub(crate) fn inform(raft: &mut Raft, input: Input) {
    assert!(input.only_informs(), "the effects of this input would be lost");
    raft.step(Moment { now: Time(0), random: 0 }, input, &mut Effects::new());
}

impl Profile {
    pub(crate) const NODES: [Self; 3] = [Self::Node, Self::Quiescing, Self::Host];

    /// The word for this profile in the first line of a story.
    pub(crate) fn flag(self) -> Option<&'static str> {
        match self {
            Self::Plain => None,
            Self::Node => Some("node"),
            Self::Quiescing => Some("quiescing-node"),
            Self::Host => Some("host"),
        }
    }

    /// The profile that the flags of a story name.
    pub(crate) fn from_flags(flags: &[&str]) -> Self {
        let is_named = |profile: &Self| profile.flag().is_some_and(|flag| flags.contains(&flag));
        Self::NODES.into_iter().find(is_named).unwrap_or(Self::Plain)
    }

    pub(crate) fn quiesces(self) -> bool {
        matches!(self, Self::Quiescing | Self::Host)
    }

    /// Starts or restarts a member from this disk.
    pub(crate) fn start(self, rules: &Rules, id: usize, disk: &Restored) -> Raft {
        let mut raft = rules.start(id, disk);
        if self != Self::Plain {
            inform(&mut raft, Input::AllowForRetransmissions);
        }
        if self.quiesces() {
            let config = raft.state_mut().config;
            config.quiesce_after_us = Some(config.heartbeat_interval_us);
        }
        raft
    }

    /// On a host, tells member `id` of `size` which of its links work. Precedes each of its steps.
    pub(crate) fn report_links(self, rules: &Rules, id: usize, size: usize, raft: &mut Raft) {
        if self == Self::Host {
            let peers = (0..size).filter(|&peer| peer != id && rules.are_linked(id, peer));
            inform(raft, Input::Connected(peers.map(node_id).collect()));
        }
    }

    /// The inputs that make a member start an election. A node does so when its timeout has passed, or
    /// when it loses the connection to its leader.
    pub(crate) fn campaign(self, raft: &Raft, now: Time) -> Vec<Input> {
        if self == Self::Plain {
            vec![Input::Campaign]
        } else if raft.deadline().is_some_and(|due| due <= now) {
            vec![Input::Wake]
        } else if let Some(peer) = raft.leader() {
            vec![Input::Disconnected { peer }, Input::Wake]
        } else {
            // This stands for a timeout, and saves the steps of the clocks.
            vec![Input::Campaign]
        }
    }
}
