//! The parameters of a search: the configuration of the members, the behaviour of their
//! environment, and the mutation of the algorithm.

use crate::bounds::Bounds;
use crate::envelope::node_id;
use crate::mutation::Mutation;
use crate::violation::{Check, Invariant};
use driftless_raft::{Change, Config, Moment, Raft, Restored, Time};

/// The clocks in one step of real time: by how much each member's clock advances, and which
/// member was suspended meanwhile, if any.
pub type ClockStep = (Vec<u64>, Option<usize>);

/// The parameters of a search. By default, all optional features are off.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a setting of its own, on or off")]
pub struct Rules {
    /// The rule of the algorithm that is broken on purpose, if any.
    pub mutation: Option<Mutation>,
    /// The invariants that are checked; all, if this is empty. With a subset, a search finds a
    /// later consequence of a mutation: see [`Invariant::DATA_LOSS`]. Panics are always reported.
    pub only: Vec<Invariant>,

    /// As in [`Config`].
    pub pre_vote: bool,
    /// As in [`Config`].
    pub check_quorum: bool,
    /// As in [`Config`].
    pub snapshots_from_followers: bool,
    /// Whether leaders hold leases. Clocks may be off by half.
    pub lease: bool,
    /// The rank of each member in elections; all are equal if this is empty.
    pub election_ranks: Vec<u32>,
    /// Whether a member starts an election only after its election timeout, by its own clock.
    pub election_timeouts: bool,

    /// The membership changes that an operator may request.
    pub changes: Vec<Vec<Change>>,
    /// The steps in which clocks may advance.
    pub clock_steps: Vec<ClockStep>,
    /// The pairs of members whose messages arrive; all, if this is empty.
    pub links: Vec<(usize, usize)>,
    /// Whether `AppendHeard` is delivered. It is needed for reads, leases and check-quorum;
    /// elsewhere it only multiplies the states.
    pub append_heard: bool,
    /// Whether a delivered message may arrive again any number of times, instead of as often
    /// as the bounds say.
    pub keeps_delivered: bool,
    /// Whether a leader may send entries later than the algorithm permits it to.
    pub late_sends: bool,
    /// Whether a member may apply entries later than the algorithm permits it to.
    pub late_applies: bool,
    /// Whether to check the entries that witnesses store. Only for clusters with at most two data
    /// members: in larger clusters, an entry that only one of them stores may be truncated later.
    pub witness_in_sync: bool,
}

/// The election timeout of a cluster that has clocks, in microseconds.
const ELECTION_TIMEOUT_US: u64 = 4;

impl Rules {
    /// Ignores a violation if its invariant is not one of those to check.
    pub(crate) fn enforce(&self, check: Check) -> Check {
        let is_checked = |invariant| self.only.is_empty() || self.only.contains(&invariant);
        check.or_else(
            |violation| {
                if is_checked(violation.invariant) { Err(violation) } else { Ok(()) }
            },
        )
    }

    pub(crate) fn lease_drift_ppm(&self) -> Option<u32> {
        let allows_for_none = self.mutation == Some(Mutation::LeaseWithoutBound);
        self.lease.then_some(if allows_for_none { 0 } else { 500_000 })
    }

    /// Whether the messages between two members arrive.
    pub(crate) fn are_linked(&self, one: usize, other: usize) -> bool {
        let links = &self.links;
        links.is_empty() || links.contains(&(one, other)) || links.contains(&(other, one))
    }

    pub(crate) fn has_clocks(&self) -> bool {
        self.lease || !self.clock_steps.is_empty()
    }

    /// The current time. It never changes, because `Raft::rebase` moves all other times instead.
    pub(crate) fn now(&self) -> Time {
        Time(if self.has_clocks() { 2 * ELECTION_TIMEOUT_US } else { 2_000_000 })
    }

    /// A member with this disk. `Profile::start` completes its configuration.
    pub(crate) fn start(&self, id: usize, disk: &Restored) -> Raft {
        let mut config = Config {
            pre_vote: self.pre_vote,
            check_quorum: self.check_quorum,
            snapshots_from_followers: self.snapshots_from_followers,
            message_bytes_max: 1,
            ..Config::new(node_id(id))
        };
        if self.has_clocks() {
            config.election_timeout_us = ELECTION_TIMEOUT_US;
            config.heartbeat_interval_us = 1;
            config.election_jitter_us = 0;
        }
        config.election_rank = self.election_ranks.get(id).copied().unwrap_or_default();
        config.lease_drift_ppm = self.lease_drift_ppm();
        let moment = Moment { now: self.now(), random: 0 };
        let mut raft = Raft::new(config, disk.clone(), moment).expect("the disk is consistent");
        if self.mutation == Some(Mutation::PromiseLostInRestart) {
            raft.forget_lease_promise();
        }
        raft
    }

    /// Whether no member can crash any more. Always false with a mutation, because state that is
    /// irrelevant to the algorithm could be relevant to the mutation.
    pub(crate) fn is_crash_free(&self, remaining: &Bounds) -> bool {
        remaining.crashes == 0 && remaining.lost_disks == 0 && self.mutation.is_none()
    }
}
