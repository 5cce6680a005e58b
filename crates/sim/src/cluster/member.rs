//! A member: its disk and clock, which survive its processes, and the current process, if one runs.

use crate::cluster::disk::SimDisk;
use crate::cluster::running::Running;
use crate::engine::clock::{Clock, WorldTime};
use crate::engine::network::{PeerAddress, Process};
use crate::invariants::expected_log::ExpectedLog;
use crate::random::Random;
use crate::scenario::{Sabotage, Scenario};
use driftless_node::StartMode;
use driftless_node::log::KnownPeer;
use driftless_node::raft::{LogTerms, Membership, Moment, NodeId, Position};
use std::collections::{BTreeMap, BTreeSet};

/// A member of the cluster's main group: a single member, or a host.
pub(crate) struct SimMember {
    pub(crate) id: NodeId,
    pub(crate) disk: SimDisk,
    pub(crate) incarnation: u64,
    pub(crate) clock: Clock,
    pub(crate) random: Random,
    /// Factor by which its disk is slower than normal.
    pub(crate) disk_slowness: u64,
    /// Its disk completes nothing before this time.
    pub(crate) disk_stalled_until: WorldTime,
    /// Another program has used up its disk, or nearly.
    pub(crate) disk_is_full: bool,
    /// The expected content of its log for the main group.
    pub(crate) durable: ExpectedLog,
    /// The logs of its wiped disks, by incarnation: its peers relied on them when they were
    /// acknowledged.
    pub(crate) wiped: Vec<(u64, LogTerms)>,
    /// Its peer address.
    pub(crate) address: PeerAddress,
    /// Its announced address, at which it is reachable too.
    pub(crate) next_address: Option<PeerAddress>,
    /// Peer addresses that it is given at each start.
    pub(crate) known_addresses: BTreeMap<NodeId, String>,
    /// How a process starts on an empty disk.
    pub(crate) start_mode: StartMode,
    /// Set while it adds itself to the cluster.
    pub(crate) join: Option<Join>,
    /// Number of times that the disk was opened.
    pub(crate) boots: u64,
    /// The identity of this member that each peer has on disk.
    pub(crate) known_by: BTreeMap<NodeId, KnownPeer>,
    /// A copy of the disk, to be restored later.
    pub(crate) copy: Option<DiskCopy>,
    /// Whether its disk holds wrong data.
    pub(crate) damage: DiskDamage,
    /// The name and the content of the file that was corrupted last. After a crash, the log may still refer to a
    /// snapshot that was replaced.
    pub(crate) rotten_file: Option<(String, Vec<u8>)>,
    /// Whether an old copy has replaced the disk. The copy lacks the files of the state machine.
    pub(crate) has_old_log: bool,
    /// The damaged entries that the member has found, and has not written again. A snapshot or a truncation may
    /// drop them instead, and a crash before that is durable brings them back.
    pub(crate) unrepaired: BTreeSet<Position>,
    /// Set while durable data is lost and the member has not recovered its role.
    pub(crate) lost: Option<Lost>,
    /// It has stopped because it was removed from the cluster. It does not restart.
    pub(crate) is_removed: bool,
    pub(super) runs: u64,
    pub(crate) running: Option<Running>,
}

/// The damage that a disk may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskDamage {
    /// None.
    None,
    /// The payloads of some entries are damaged; their terms and indexes are intact.
    Entries,
    /// Any data may be damaged. The member must report it correctly.
    Disk,
}

/// A join that is not complete. It is lost with the member's disk.
pub(crate) struct Join {
    /// Whether the lookup has succeeded. Its result is in the member's `known_addresses`.
    pub(crate) has_found_members: bool,
    pub(crate) faults_left: u64,
    pub(crate) random: Random,
}

/// A member that lost durable state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lost {
    /// Whether it was a voter. If so, it has recovered when it is a voter again.
    pub(crate) was_voter: bool,
    /// The incarnation of the disk that was lost.
    pub(crate) incarnation: u64,
}

/// A copy of a disk, and its expected content.
pub(crate) struct DiskCopy {
    pub(crate) disk: SimDisk,
    pub(crate) durable: ExpectedLog,
    pub(crate) incarnation: u64,
    pub(crate) boots: u64,
    pub(crate) damage: DiskDamage,
}

impl SimMember {
    /// Whether its disk may have lost any data.
    pub(crate) fn is_damaged(&self) -> bool {
        self.damage == DiskDamage::Disk
    }

    /// Whether its disk was wiped or is an older copy, and the member does not know that. It then stops as soon as it
    /// reaches another member.
    pub(crate) fn has_unnoticed_loss(&self) -> bool {
        self.lost.is_some_and(|lost| {
            lost.incarnation == self.incarnation || self.start_mode != StartMode::ReplaceDisk
        })
    }

    pub(crate) fn new(
        id: NodeId,
        scenario: &Scenario,
        start_mode: StartMode,
        mut random: Random,
    ) -> Self {
        let rate_ppm = scenario.clock_rates_ppm.get(id.0 as usize - 1).copied();
        let clock = Clock::new(random.below(1 << 40), rate_ppm.unwrap_or(1_000_000));
        Self {
            id,
            disk: SimDisk::new(scenario.sabotage == Some(Sabotage::DropSyncs)),
            incarnation: random.draw(),
            clock,
            random,
            disk_slowness: 1,
            disk_stalled_until: 0,
            disk_is_full: false,
            durable: ExpectedLog::default(),
            wiped: Vec::new(),
            address: PeerAddress { member: id, moves: 0 },
            next_address: None,
            known_addresses: BTreeMap::new(),
            start_mode,
            join: None,
            boots: 0,
            known_by: BTreeMap::new(),
            copy: None,
            damage: DiskDamage::None,
            rotten_file: None,
            has_old_log: false,
            unrepaired: BTreeSet::new(),
            lost: None,
            is_removed: false,
            runs: 0,
            running: None,
        }
    }

    /// The current process, if one runs.
    pub(crate) fn process(&self) -> Option<Process> {
        self.running.as_ref().map(|running| running.process)
    }

    pub(crate) fn moment(&mut self, now: WorldTime) -> Moment {
        Moment { now: self.clock.at(now), random: self.random.draw() }
    }

    /// All logs of this member that count as durable in `membership`: the log of a lost disk
    /// counts until the member has been re-admitted.
    pub(crate) fn copies(&self, membership: &Membership) -> Vec<&LogTerms> {
        let readmitted = membership.readmitted.get(&self.id);
        let present = (self.incarnation, self.durable.log_terms());
        let wiped = self.wiped.iter().map(|(incarnation, log_terms)| (*incarnation, log_terms));
        let counts = |of: u64| readmitted.is_none_or(|readmitted| *readmitted == of);
        wiped
            .chain([present])
            .filter(|(of, _)| counts(*of))
            .map(|(_, log_terms)| log_terms)
            .collect()
    }

    /// The peer addresses that it is given at its start, and its own.
    pub(super) fn start_addresses(&self) -> BTreeMap<NodeId, String> {
        let mut addresses = self.known_addresses.clone();
        addresses.insert(self.id, self.address.to_string());
        addresses
    }

    /// The membership with which its log begins.
    pub(crate) fn initial_membership(&self, initial: &Membership) -> Membership {
        match self.start_mode {
            StartMode::Bootstrap => initial.clone(),
            StartMode::Join | StartMode::ReplaceDisk => Membership::default(),
        }
    }
}
