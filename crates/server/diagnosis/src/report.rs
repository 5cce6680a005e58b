//! A cluster as one observer sees it.

use crate::{Contact, Election, Facts, Programs, Verdict};
use serde::{Deserialize, Serialize};

/// The page `/status` of a member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct StatusReport {
    /// The ID of the member that reports.
    pub observer: String,
    /// Its time, in milliseconds since 1970.
    pub now_ms: u64,
    /// The state of the cluster and its problems.
    pub verdict: Verdict,
    /// All members, ordered by name.
    pub members: Vec<Member>,
    /// The last changes of leader that any member has seen, the oldest first.
    pub elections: Vec<Election>,
    /// Whether clients and key prefixes were left out, because the caller may not see them.
    pub is_redacted: bool,
    /// The last hour, the oldest first. Only with `/status?since=MS`: the points after that time.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<Point>,
    /// The programs that this member has found at the peer ports.
    pub programs: Programs,
    /// The IDs of the members that the cluster has removed. `None` if this member waits with the data of etcd.
    pub removed: Option<Vec<String>>,
}

/// A member, and what an observer knows of it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Member {
    /// Its ID.
    pub id: String,
    /// Its name; empty before its first start. Users choose this text.
    pub name: String,
    /// Its URLs for the other members.
    pub peer_urls: Vec<String>,
    /// Its URLs for clients.
    pub client_urls: Vec<String>,
    /// Whether its vote counts.
    pub votes: bool,
    /// Whether it is a witness, which has no store.
    pub is_witness: bool,
    /// The result of connecting to its port for clients, if the observer is a client.
    pub contact: Contact,
    /// Its last facts, which may be old. `None` if none have arrived.
    pub facts: Option<Facts>,
    /// Whether it could be part of a quorum now: it votes, follows the leader, and stores its entries.
    pub is_working: bool,
    /// The number of committed entries that it has not applied.
    pub lag: Option<u64>,
    /// The time since the leader heard from it; without a leader, since any member did.
    pub last_contact_ms: Option<u64>,
}

/// The rates and durations of the cluster during ten seconds. A duration is `None` if nothing was measured.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Point {
    /// The end of that time, in milliseconds since 1970.
    pub at_ms: u64,
    /// Successful reads per second, of all members.
    pub reads: f64,
    /// Successful writes per second, of all members.
    pub writes: f64,
    /// Failed reads and writes per second, of all members.
    pub failures: f64,
    /// The ends of the seconds at which the observer knew no leader, in milliseconds since 1970.
    pub leaderless_ms: Vec<u64>,
    /// The mean duration of their requests.
    pub request_ms: Option<f64>,
    /// The sync time of the slowest disk.
    pub sync_ms: Option<f64>,
    /// The longest round trip to the leader.
    pub round_trip_ms: Option<f64>,
}
