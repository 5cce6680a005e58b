//! The facts that a member measures about itself.
//!
//! Members of different versions exchange these types as JSON, so fields are only added, and each
//! has a default. IDs are hexadecimal text, because JavaScript cannot hold 64 bits in a number.

use serde::{Deserialize, Serialize};

/// The number of seconds that rates and durations cover.
pub const WINDOW_S: usize = 10;

/// The number of clients, and of prefixes, that a member reports. A list of this length may lack further ones, so sums
/// over it are lower bounds.
pub const SHARES_MAX: usize = 10;

/// The number of seconds for which failovers and restarts are remembered.
pub const MEMORY_S: u64 = 300;

/// The state of a member, and its measurements of the last [`WINDOW_S`] seconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "independent fields of the JSON")]
pub struct Facts {
    /// The time since the member reported these facts.
    pub age_ms: u64,
    /// The time since its start.
    pub uptime_s: u64,
    /// The time of its start, in milliseconds since 1970.
    pub started_ms: u64,
    /// Whether it refuses calls, because its store may be older than before its start.
    pub is_starting: bool,
    /// Whether the cluster may be quiesced. The member then sends no facts, and expects no messages.
    pub is_idle: bool,
    /// The version of its program. Empty for a program that reports no facts, of which a client knows a few.
    pub version: String,
    /// The newest versions of the protocol and of the store that it supports.
    pub supports: [u32; 2],
    /// Whether it refuses writes because of full disks.
    pub refuses_writes: bool,
    /// `follower`, `pre-candidate`, `candidate` or `leader`.
    pub role: String,
    /// Its term.
    pub term: u64,
    /// The ID of the leader, if it knows one.
    pub leader: Option<String>,
    /// Its heartbeat interval.
    pub heartbeat_ms: u64,
    /// The hash of its zone. `None` if it is not known.
    pub zone: Option<String>,
    /// The number of zones in which an entry must be stored.
    pub commit_zones: u32,
    /// The end of its log.
    pub log: Log,
    /// Its connections to the other members.
    pub links: Vec<Link>,
    /// The shortest recent round trip to the leader. `None` on the leader, and without one.
    pub round_trip_ms: Option<f64>,
    /// The number of round trips of which that is the shortest.
    pub round_trips: u32,
    /// How many of those took much longer, as after the loss of a packet.
    pub slow_round_trips: u32,
    /// How many of its last reports in a row the leader has not answered.
    pub unanswered: u32,
    /// Its disk.
    pub disk: Disk,
    /// In how many of the seconds it had to wait long for a core.
    pub starved_s: u32,
    /// The number of cores that it has used, on average. `None` if it is not known.
    pub cpu_cores: Option<f64>,
    /// The requests of its clients.
    pub requests: Requests,
    /// The services that have been failing for its clients for several seconds.
    pub failing: Vec<Service>,
    /// Whether it accepts no more connections of clients.
    pub is_at_connection_limit: bool,
    /// Its store.
    pub store: Store,
    /// Its certificates.
    pub certificates: Vec<Certificate>,
    /// The last changes of leader that it has seen, the oldest first.
    pub elections: Vec<Election>,
    /// The terms of the last [`MEMORY_S`] seconds that began because a leader had failed.
    pub failovers: Vec<u64>,
}

/// Something that a member does for its clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Service {
    /// Reads of keys.
    Reads,
    /// Writes of keys and leases.
    Writes,
    /// Logins with a password.
    Logins,
    /// One that a later version knows.
    #[serde(other)]
    Other,
}

/// The end of a member's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Log {
    /// The index of the last entry.
    pub last_index: u64,
    /// The term of the last entry.
    pub last_term: u64,
    /// The last entry that is on its disk.
    pub durable: u64,
    /// The last entry that it knows to be committed.
    pub committed: u64,
    /// The last entry that it has applied.
    pub applied: u64,
    /// `committed` at each of the last seconds, the newest first.
    pub committed_before: Vec<u64>,
    /// `last_index` at the same times.
    pub last_before: Vec<u64>,
}

/// The connection from one member to another.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Link {
    /// The ID of the other member.
    pub to: String,
    /// The result of connecting to it.
    pub contact: Contact,
    /// The time since anything arrived from it. `None` if nothing has.
    pub heard_ms: Option<u64>,
    /// The time since it answered a probe, which has a connection of its own.
    pub probed_ms: Option<u64>,
    /// How long connecting has been failing.
    pub failing_ms: u64,
    /// How long it has been connected.
    pub connected_ms: Option<u64>,
    /// Why new connections are refused. An earlier one may still be open.
    pub refused: Option<Refused>,
    /// On the leader: the last entry that the other member has stored.
    pub stored: Option<u64>,
    /// How often it has started again in the last [`MEMORY_S`] seconds.
    pub restarts: u32,
}

/// Why the connections between a member and its peer are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Refused {
    /// The TLS handshake fails.
    Tls,
    /// The peer uses TLS, but its URL does not say so.
    PeerExpectsTls,
    /// The peer has another data directory than before.
    PeerHasNewDisk,
    /// The peer has an older copy of its data directory.
    PeerHasOlderDisk,
    /// The peer knows this member with another data directory.
    OwnDiskIsNew,
    /// The peer knows a later state of this member's data directory.
    OwnDiskIsOlder,
    /// The peer does not count this member among its members.
    NoMember,
    /// Another member answers at the address of the peer.
    WrongAddress,
    /// A reason that a later version knows.
    #[serde(other)]
    Other,
}

/// The result of connecting to a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Contact {
    /// It is connected.
    Connected,
    /// Nothing listens at its address.
    Refused,
    /// Its machine accepts the connection, but its process does not answer.
    Silent,
    /// The connection fails in another way.
    Failed,
    /// No attempt has ended yet.
    #[default]
    #[serde(other)]
    Unknown,
}

/// The disk of a member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Disk {
    /// The mean duration of a write to the log, with its sync. `None` without writes.
    pub sync_ms: Option<f64>,
    /// In how many of the seconds the writes were slow.
    pub slow_s: u32,
    /// Whether a write has not returned for a long time.
    pub is_stalled: bool,
    /// Whether it is nearly full.
    pub is_full: bool,
}

/// The requests of a member's clients, without streams and without calls that wait by design.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Requests {
    /// Reads per second.
    pub reads: f64,
    /// Writes per second.
    pub writes: f64,
    /// The part of `reads` that has ended with an error, or was cancelled.
    pub failed_reads: f64,
    /// The same for `writes`.
    pub failed_writes: f64,
    /// The mean duration of all. `None` without requests.
    pub mean_ms: Option<f64>,
    /// In how many of the seconds a large part of them was slow or refused.
    pub slow_s: u32,
    /// The heaviest clients of the last minute. Empty for callers who may not see them.
    pub clients: Vec<Share>,
    /// The heaviest key prefixes of the last minute. Empty for callers who may not see them.
    pub prefixes: Vec<Share>,
    /// The revision of the permissions that protect those; 0 while authentication is disabled.
    pub auth_epoch: u64,
}

/// The load of a client or a key prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Share {
    /// The common name or the address of the client, or the prefix. Users choose this text.
    pub name: String,
    /// The number of requests.
    pub requests: u64,
    /// Bytes of requests and responses.
    pub bytes: u64,
    /// The sum of their durations.
    pub time_us: u64,
}

/// The store of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "independent fields of the JSON")]
pub struct Store {
    /// Its size, as the quota counts it.
    pub bytes: u64,
    /// The quota.
    pub quota_bytes: u64,
    /// Whether writes are refused because of the quota.
    pub is_over_quota: bool,
    /// The number of keys.
    pub keys: u64,
    /// The number of revisions since the last compaction.
    pub revisions: u64,
    /// About how much a compaction would free. `None` if it is not known.
    pub history_bytes: Option<u64>,
    /// Whether a client has raised an alarm, which refuses writes.
    pub has_alarm: bool,
    /// Whether history is being compacted, by the member or by a client.
    pub is_compacted: bool,
    /// The members whose states differ from that of the majority. An ID with the suffix `?` names a member that takes
    /// no part in the comparisons.
    pub differing: Vec<String>,
    /// Whether the states differ, and no majority agrees.
    pub is_undecided: bool,
    /// Whether this member refuses requests for that reason.
    pub needs_choice: bool,
    /// Whether this member refuses requests, because a majority has applied other entries.
    pub has_other_history: bool,
}

/// A certificate that a member uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Certificate {
    /// The option that names its file, such as `--cert-file`.
    pub option: String,
    /// The time from the beginning to the end of its validity.
    pub lifetime_s: i64,
    /// The time until it expires; negative if it has.
    pub left_s: i64,
}

/// A change of leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Election {
    /// Milliseconds since 1970.
    pub at_ms: u64,
    /// The new term.
    pub term: u64,
    /// The ID of the new leader.
    pub leader: String,
    /// Why there was an election, such as `the connection to n1 was lost`.
    pub reason: String,
}

/// The form in which [`Store::differing`] lists a member that is not compared. Members of 0.1.7 exchange it.
pub fn not_compared(id: &str) -> String {
    format!("{id}?")
}
