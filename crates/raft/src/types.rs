//! Basic types: terms, indexes, positions, times, and the configuration of a member.

use core::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);
    };
}

macro_rules! word {
    ($(#[$doc:meta])* $name:ident) => {
        number!($(#[$doc])* $name);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

word!(
    /// A term, Raft's logical clock (§5.1). 0 is the time before the first election.
    Term
);
word!(
    /// The index of a log entry. The first entry has index 1; 0 is the position before it.
    Index
);
number!(
    /// The ID of a member: unique in its cluster and never reused. Printed in hexadecimal, as
    /// etcd does.
    NodeId
);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::LowerHex::fmt(&self.0, f)
    }
}
word!(
    /// Identifies a Raft group. A process can have members of several.
    GroupId
);
word!(
    /// A failure domain, such as a building or a region, whose members could all be lost in one
    /// disaster. The numbers have no meaning, except that equal numbers are the same zone.
    Zone
);
word!(
    /// Microseconds since an origin that the driver chooses. Only differences have a meaning.
    /// Never decreases.
    Time
);
word!(
    /// Identifies a [`Persist`](crate::Persist) record. Increases by one, and is never reused
    /// by a process.
    Ticket
);
word!(
    /// Numbers the broadcasts of a leader within its term, so that a response can say which
    /// broadcast it answers.
    Round
);
word!(
    /// Identifies a read, or a batch of reads. The driver never uses an ID twice, not even after
    /// a restart.
    ReadId
);

impl Index {
    /// The next index.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// The previous index, or zero at the start.
    #[must_use]
    pub fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

impl Term {
    /// The next term.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl Time {
    /// This time plus `micros` microseconds (saturating).
    #[must_use]
    pub fn after(self, micros: u64) -> Self {
        Self(self.0.saturating_add(micros))
    }

    /// Microseconds from `earlier` to this time. Zero if `earlier` is not earlier.
    #[must_use]
    pub fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

/// The position of a log entry: the term in which it was created, and its index.
///
/// The term comes first, so the derived order *is* the paper's "at least as up-to-date"
/// (§5.4.1): the later term wins, then the longer log.
///
/// # Examples
///
/// ```
/// use driftless_raft::Position;
///
/// // A short log that ends in term 3 is more up-to-date than a long log that ends in term 2.
/// assert!(Position::new(3, 5) > Position::new(2, 9));
/// assert!(Position::new(3, 6) > Position::new(3, 5));
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// The term of the leader that created the entry.
    pub term: Term,
    /// The index of the entry.
    pub index: Index,
}

impl Position {
    /// The position before the first entry. Every log contains it.
    pub const ZERO: Self = Self { term: Term(0), index: Index(0) };

    /// The position at (`term`, `index`).
    pub fn new(term: u64, index: u64) -> Self {
        Self { term: Term(term), index: Index(index) }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}^{}", self.index, self.term)
    }
}

/// The time of a step, and the only random number that it may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Moment {
    /// The driver's monotonic clock.
    pub now: Time,
    /// A new random number for every step. It spreads election timeouts.
    pub random: u64,
}

/// "Persistent state on all servers" (Figure 2), without the log itself. It includes the commit
/// index, so that a restarted member need not learn it again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct HardState {
    /// The latest term this member has seen.
    pub current_term: Term,
    /// The candidate that received this member's vote in `current_term`.
    pub voted_for: Option<NodeId>,
    /// The highest index known to be committed when this was written. It is a lower bound,
    /// because an advance of the commit index alone is not written.
    pub commit_index: Index,
}

/// The configuration of a member, which is set once at its start.
///
/// # Examples
///
/// Begin with the defaults of [`Config::new`]. [`Raft::new`](crate::Raft::new) checks the timing.
///
/// ```
/// use driftless_raft::*;
///
/// let start = |config| {
///     let restored = Restored::of(Membership::of([1, 2, 3].map(NodeId)));
///     Raft::new(config, restored, Moment { now: Time(0), random: 0 })
/// };
/// let config = Config { election_timeout_us: 2_000_000, ..Config::new(NodeId(1)) };
/// assert!(start(config.clone()).is_ok());
///
/// // Heartbeats must be more frequent than elections.
/// let config = Config { heartbeat_interval_us: 2_000_000, ..config };
/// assert!(matches!(start(config), Err(RestartError::Timing { .. })));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The ID of this member.
    pub id: NodeId,
    /// A follower that hears from no leader for this time (plus a random jitter) starts an
    /// election.
    pub election_timeout_us: u64,
    /// Election timeouts are drawn from `election_timeout_us ..= + election_jitter_us`.
    pub election_jitter_us: u64,
    /// The interval between two heartbeats of a leader.
    pub heartbeat_interval_us: u64,
    /// The order in which members start elections. Rank 0 is first: members of a higher rank
    /// wait until those of a lower one have had time to start an election. Members of all ranks
    /// start elections in the end, so that a leader is found.
    pub election_rank: u32,
    /// Ask the voters whether an election could be won before the term is increased (thesis
    /// §9.6).
    pub pre_vote: bool,
    /// A leader that has not heard from a quorum for an election timeout steps down (thesis
    /// §6.2), and a follower that hears from its leader refuses votes (§4.2.3). In a node, the leader waits for a second
    /// timeout while its connections stay open, because TCP may be repeating lost packets.
    pub check_quorum: bool,
    /// Enables leases: a leader that holds one answers reads without asking other members
    /// (thesis §6.4.1). The value is the bound on clock drift: the clock of any member may run
    /// fast or slow by this many millionths. The clocks must continue to run while a machine is
    /// suspended.
    ///
    /// Members without leases, or with a shorter election timeout, do not count towards a
    /// lease, provided that their drivers report this
    /// ([`Input::Promises`](crate::Input::Promises)). `None`: there are no leases, and no
    /// guarantee depends on clocks.
    pub lease_drift_ppm: Option<u32>,
    /// The zone of this member.
    pub zone: Zone,
    /// The number of zones in which an entry must be stored, in addition to a quorum, before
    /// the leader considers it committed (`zones.rs`). 1: a quorum is enough, in any zone.
    pub commit_zones_min: usize,
    /// After this time without a request, the leader quiesces the cluster: there are no
    /// heartbeats, and no elections because of their absence, until the next request or until a
    /// connection to the leader is lost (`roles/quiesce.rs`). The driver must detect every lost
    /// connection at both ends, and pre-vote and check-quorum must be on. `None`: never.
    pub quiesce_after_us: Option<u64>,
    /// The learners that the leader promotes automatically.
    pub promotion: Promotion,
    /// A snapshot transfer has stalled if the follower has stored no new part of it for this
    /// time.
    pub snapshot_stall_us: u64,
    /// Let other members that have the necessary entries send snapshots on the leader's behalf,
    /// learners first. The leader sends a snapshot itself only if no other member can.
    pub snapshots_from_followers: bool,
    /// The log is kept for followers that answer, unless they are more than this number of
    /// entries behind its end ([`Raft::log_needed_from`]). The limit is higher for a follower that
    /// fell behind while it received a snapshot. A driver may derive this limit from an option of its
    /// own.
    ///
    /// [`Raft::log_needed_from`]: crate::Raft::log_needed_from
    pub catch_up_entries_max: u64,
    /// The maximum number of unacknowledged bytes in flight to a follower.
    pub inflight_bytes_max: u64,
    /// The maximum number of unacknowledged messages with entries in flight to a follower.
    pub inflight_messages_max: usize,
    /// The maximum number of bytes in a message with entries.
    pub message_bytes_max: u64,
}

/// Which learners the leader promotes automatically, once they have stored all committed
/// entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Promotion {
    /// None: the operator promotes learners.
    #[default]
    ByHand,
    /// Learners that were voters before they lost their disk.
    Readmitted,
    /// All learners.
    All,
}

impl Config {
    /// The default configuration of member `id`: 1 s election timeout with 300 ms of jitter,
    /// 100 ms heartbeat interval, pre-vote and check-quorum on.
    pub fn new(id: NodeId) -> Self {
        Self {
            id,
            election_timeout_us: 1_000_000,
            election_jitter_us: 300_000,
            heartbeat_interval_us: 100_000,
            election_rank: 0,
            pre_vote: true,
            check_quorum: true,
            lease_drift_ppm: None,
            zone: Zone(0),
            commit_zones_min: 1,
            quiesce_after_us: None,
            promotion: Promotion::ByHand,
            snapshot_stall_us: 5_000_000,
            snapshots_from_followers: true,
            catch_up_entries_max: 100_000,
            inflight_bytes_max: 16 << 20,
            inflight_messages_max: 256,
            message_bytes_max: 1 << 20,
        }
    }
}
