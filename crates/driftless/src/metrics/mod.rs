//! Metrics: updated by the node's threads with relaxed atomics, and read as plain data.

pub(crate) mod text;

use crate::links::contact::{ContactMeter, LinkRefusal, PeerContact};
use driftless_node::codec::frame::HelloRefusal;
use driftless_node::raft::NodeId;
use driftless_node::{Report, SnapshotDone};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, Ordering::Relaxed};
use std::time::Duration;
use text::MetricsText;

/// Declares each metric once. Its comment is also its help text.
///
/// A row is `FIELD: KIND`, and then the name for Prometheus if it has one. With `in Server`, only the server shows that
/// name. With `(summed)`, a host shows the sum of its members.
macro_rules! metrics {
    ($(#[doc = $help:literal] $field:ident: $kind:ident $($name:literal $(in $only:ident)? $(($summed:ident))?)?,)*) => {
        /// The metrics of a node since its start. Those whose names end in `_us` are in microseconds.
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct Metrics {
            $(#[doc = $help] pub $field: metrics!(@value $kind),)*
            /// Syncs of files of the log and of snapshots.
            pub fsyncs: u64,
            /// Whether the disk has stopped responding.
            pub is_disk_stalled: bool,
            /// The metrics of each peer.
            pub peers: BTreeMap<NodeId, PeerMetrics>,
        }

        /// The metrics that are being updated.
        #[derive(Debug, Default)]
        pub(crate) struct Counters {
            $(pub(crate) $field: metrics!(@atomic $kind),)*
            heartbeat_interval_us: u64,
            is_disk_stalled: AtomicBool,
            peers: Mutex<BTreeMap<NodeId, PeerCounters>>,
        }

        impl Counters {
            /// The current values.
            pub(crate) fn read(&self) -> Metrics {
                let mut metrics = Metrics {
                    $($field: self.$field.load(Relaxed),)*
                    fsyncs: 0,
                    is_disk_stalled: self.is_disk_stalled.load(Relaxed),
                    peers: self.peers.lock().iter().map(|(id, it)| (*id, it.read())).collect(),
                };
                metrics.fsyncs = metrics.fsync_us.count();
                metrics
            }
        }

        impl Metrics {
            /// Writes the metrics that `product` shows.
            #[doc(hidden)]
            pub fn write(&self, text: &mut MetricsText, product: Product) {
                $($(if [$(Product::$only)?].iter().all(|only: &Product| *only == product) {
                    text.$kind($name, $help.trim_start(), &self.$field);
                })?)*
                text.peer_counters(&self.peers);
            }
        }

        /// The sums of the counters that each member of a host has.
        #[derive(Clone, Copy, Default)]
        pub(crate) struct Totals([u64; SUMMED.len()]);

        const SUMMED: &[Summed] = &[$($($(metrics!(@$summed $field),)?)?)*];
    };
    (@value histogram) => { Histogram };
    (@value $kind:ident) => { u64 };
    (@atomic histogram) => { AtomicHistogram };
    (@atomic $kind:ident) => { AtomicU64 };
    (@summed $field:ident) => { Summed { counter: |it| &it.$field, metric: |it| &mut it.$field } };
}

metrics! {
    /// Commands proposed at this member.
    proposals: counter "driftless_proposals_total" (summed),
    /// Commands that wait for their reply.
    proposals_pending: gauge "etcd_server_proposals_pending",
    /// Commands that were refused or timed out.
    proposals_failed: counter "etcd_server_proposals_failed_total" (summed),
    /// Linearizable reads at this member.
    reads: counter "driftless_reads_total" (summed),
    /// Linearizable reads that this member served by lease, as leader.
    reads_by_lease: counter "driftless_reads_by_lease_total" in Server,
    /// Requests answered with an error.
    refused: counter,
    /// Commands applied.
    applied: counter "driftless_applied_total" (summed),
    /// Batches that were applied outside of the consensus thread, because they could take long.
    long_batches: counter "driftless_long_batches_total",
    /// Number of messages in each batch of the consensus thread.
    messages_per_turn: histogram,

    /// Changes of leader that this member has seen.
    leader_changes: counter "etcd_server_leader_changes_seen_total" (summed),
    /// Elections won by this member.
    elections_won: counter "driftless_elections_won_total" (summed),
    /// Delay of consensus timers, such as heartbeats.
    timer_delay_us: histogram "driftless_timer_delay_seconds",
    /// Delay of the heartbeats that this member sent as the leader.
    heartbeat_delay_us: histogram "driftless_heartbeat_delay_seconds" in Server,
    /// Heartbeats that this member sent at least 10 ms late.
    late_heartbeats: counter "driftless_late_heartbeats_total",
    /// Heartbeats that were late by more than their interval, counted for each follower.
    missed_heartbeats: counter "etcd_server_heartbeat_send_failures_total" in Server,

    /// Time of each fsync.
    fsync_us: histogram "etcd_disk_wal_fsync_duration_seconds",
    /// Time to write and fsync a batch of entries.
    commit_us: histogram "etcd_disk_backend_commit_duration_seconds",
    /// Bytes written to the log and to snapshots.
    disk_bytes_written: counter "etcd_disk_wal_write_bytes_total",
    /// Number of records in each batch of the log.
    records_per_turn: histogram,

    /// Connections established with peers, in both directions.
    links_opened: counter "driftless_peer_links_total",
    /// Frames sent to peers.
    frames_out: counter "driftless_peer_frames_sent_total" in Server,
    /// Frames received from peers.
    frames_in: counter "driftless_peer_frames_received_total" in Server,
    /// System calls that wrote frames.
    writes_out: counter "driftless_peer_writes_total" in Server,
    /// Bytes written to peers.
    bytes_out: counter,
    /// Bytes read from peers.
    bytes_in: counter,

    /// Snapshots that were started.
    snapshots_begun: counter,
    /// Snapshots written.
    snapshots_saved: counter "driftless_snapshots_saved_total" (summed),
    /// Snapshots that could not be written.
    snapshots_failed: counter "driftless_snapshots_failed_total" (summed),
    /// Snapshots loaded, at start or from a peer.
    snapshots_loaded: counter "driftless_snapshots_loaded_total" in Server,
    /// Snapshots sent to peers completely.
    snapshots_sent: counter "driftless_snapshots_sent_total" (summed),
    /// Snapshots that this member sent for the leader.
    snapshots_sent_for_leader: counter "driftless_snapshots_sent_for_leader_total" in Server,
    /// Snapshot chunks sent to peers.
    snapshot_chunks_sent: counter "driftless_snapshot_chunks_sent_total" in Server,
    /// Snapshots received from peers completely.
    snapshots_received: counter "driftless_snapshots_received_total" (summed),
    /// Snapshot chunks received from peers.
    snapshot_chunks_received: counter "driftless_snapshot_chunks_received_total" in Server,
}

/// The program that shows a page of metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Product {
    /// An application.
    Library,
    /// `driftless serve`.
    Server,
}

/// A counter of each member of a host, and the metric with their sum.
struct Summed {
    counter: fn(&Counters) -> &AtomicU64,
    metric: fn(&mut Metrics) -> &mut u64,
}

impl Totals {
    pub(crate) fn add(&mut self, member: &Counters) {
        for (total, summed) in self.0.iter_mut().zip(SUMMED) {
            *total += (summed.counter)(member).load(Relaxed);
        }
    }

    pub(crate) fn write_to(self, metrics: &mut Metrics) {
        for (total, summed) in self.0.into_iter().zip(SUMMED) {
            *(summed.metric)(metrics) = total;
        }
    }
}

/// The metrics of one peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerMetrics {
    /// How often the peer could not be reached, or its link broke.
    pub failures: u64,
    /// Bytes written to the peer.
    pub bytes_out: u64,
    /// Bytes read from the peer.
    pub bytes_in: u64,
    /// Round-trip times of a small request, in microseconds.
    pub round_trip_us: Histogram,
    /// When the peer was last heard from, and why it cannot be reached.
    #[doc(hidden)]
    pub contact: PeerContact,
}

/// A histogram with powers of two as bounds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram {
    /// `buckets[i]` is the number of values `v` with `2^(i-1) < v <= 2^i`. The first bucket
    /// includes zero, and the last bucket includes all higher values.
    pub buckets: Vec<u64>,
    /// The sum of all values.
    pub sum: u64,
}

impl Histogram {
    /// The number of values.
    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// The mean, or zero if there are no values.
    pub fn mean(&self) -> u64 {
        self.sum.checked_div(self.count()).unwrap_or(0)
    }
}

const BUCKETS: usize = 24;

/// A histogram that is being updated.
#[derive(Debug, Default)]
pub(crate) struct AtomicHistogram {
    buckets: [AtomicU64; BUCKETS],
    sum: AtomicU64,
}

impl AtomicHistogram {
    pub(crate) fn add(&self, value: u64) {
        let bucket = value.saturating_sub(1).checked_ilog2().map_or(0, |log| log as usize + 1);
        self.buckets[bucket.min(BUCKETS - 1)].fetch_add(1, Relaxed);
        self.sum.fetch_add(value, Relaxed);
    }

    fn load(&self, order: Ordering) -> Histogram {
        Histogram {
            buckets: self.buckets.iter().map(|bucket| bucket.load(order)).collect(),
            sum: self.sum.load(order),
        }
    }
}

#[derive(Debug, Default)]
struct PeerCounters {
    failures: u64,
    round_trip_us: AtomicHistogram,
    contact: Arc<ContactMeter>,
}

/// Counts a command as pending while it exists, and then as failed unless `is_done` is set.
pub(crate) struct PendingProposal<'a> {
    counters: &'a Counters,
    pub(crate) is_done: bool,
}

impl<'a> PendingProposal<'a> {
    pub(crate) fn begin(counters: &'a Counters) -> Self {
        add(&counters.proposals_pending, 1);
        Self { counters, is_done: false }
    }
}

impl Drop for PendingProposal<'_> {
    fn drop(&mut self) {
        self.counters.proposals_pending.fetch_sub(1, Relaxed);
        add(&self.counters.proposals_failed, u64::from(!self.is_done));
    }
}

impl Counters {
    pub(crate) fn new(heartbeat_interval_us: u64) -> Self {
        Self { heartbeat_interval_us, ..Self::default() }
    }

    /// Counts a heartbeat that has begun `delay_us` after it was due.
    pub(crate) fn heartbeat_began(&self, delay_us: u64, followers: usize) {
        const LATE_US: u64 = 10_000;
        self.heartbeat_delay_us.add(delay_us);
        add(&self.late_heartbeats, u64::from(delay_us >= LATE_US));
        if delay_us > self.heartbeat_interval_us {
            add(&self.missed_heartbeats, followers as u64);
        }
    }

    /// Adds a sync.
    pub(crate) fn synced(&self, took: Duration) {
        self.fsync_us.add(micros(took));
    }

    /// Adds a write to the log.
    pub(crate) fn committed(&self, took: Duration) {
        self.commit_us.add(micros(took));
    }

    /// Adds a round trip to a peer.
    pub(crate) fn round_trip(&self, peer: NodeId, took: Duration) {
        let mut peers = self.peers.lock();
        let counters = peers.entry(peer).or_default();
        counters.round_trip_us.add(micros(took));
        counters.contact.probed();
    }

    /// The contact with a peer that this member dials.
    pub(crate) fn contact(&self, peer: NodeId) -> Arc<ContactMeter> {
        Arc::clone(&self.peers.lock().entry(peer).or_default().contact)
    }

    /// The contact with a peer that has connected to this member, if that peer is known.
    pub(crate) fn known_contact(&self, peer: NodeId) -> Option<Arc<ContactMeter>> {
        self.peers.lock().get(&peer).map(|counters| Arc::clone(&counters.contact))
    }

    /// Counts a failure to reach a peer, or a broken link.
    pub(crate) fn peer_failed(&self, peer: NodeId) {
        self.peers.lock().entry(peer).or_default().failures += 1;
    }

    /// Removes the metrics of a peer that is no longer a member.
    pub(crate) fn forget_peer(&self, peer: NodeId) {
        self.peers.lock().remove(&peer);
    }

    /// Counts a completed snapshot job.
    pub(crate) fn snapshot_done(&self, done: &SnapshotDone) {
        match done {
            SnapshotDone::Saved { result: Ok(_), .. } => add(&self.snapshots_saved, 1),
            SnapshotDone::Saved { result: Err(_), .. } => add(&self.snapshots_failed, 1),
            SnapshotDone::Loaded { .. } => add(&self.snapshots_loaded, 1),
            SnapshotDone::Chunk { result: Ok(_), .. } => add(&self.snapshot_chunks_sent, 1),
            SnapshotDone::Written { done, .. } => {
                add(&self.snapshot_chunks_received, 1);
                add(&self.snapshots_received, u64::from(*done));
            }
            _ => {}
        }
    }

    /// Counts a report of the node.
    pub(crate) fn reported(&self, report: &Report) {
        if let Report::PeerLost { peer } = report
            && let Some(contact) = self.known_contact(*peer)
        {
            contact.lost();
        }
        if let Report::PeerReached { peer }
        | Report::FoundedSeparately { peer }
        | Report::RefusedBy { peer, refusal: HelloRefusal::Cluster } = report
            && let Some(contact) = self.known_contact(*peer)
        {
            contact.set_in_other_cluster(!matches!(report, Report::PeerReached { .. }));
        }
        if let Some((peer, refusal)) = refusal_in(report)
            && let Some(contact) = self.known_contact(peer)
        {
            contact.set_refusal(refusal);
        }
        if let Report::Disk { is_stalled } = report {
            self.is_disk_stalled.store(*is_stalled, Relaxed);
        }
        if let Report::SnapshotSent { for_leader, .. } = report {
            add(&self.snapshots_sent, 1);
            add(&self.snapshots_sent_for_leader, u64::from(for_leader.is_some()));
        }
    }
}

impl PeerCounters {
    fn read(&self) -> PeerMetrics {
        PeerMetrics {
            failures: self.failures,
            bytes_out: self.contact.bytes_out.load(Relaxed),
            bytes_in: self.contact.bytes_in.load(Relaxed),
            round_trip_us: self.round_trip_us.load(Relaxed),
            contact: self.contact.read(),
        }
    }
}

fn micros(took: Duration) -> u64 {
    u64::try_from(took.as_micros()).unwrap_or(u64::MAX)
}

/// Adds to a counter.
pub(crate) fn add(counter: &AtomicU64, value: u64) {
    counter.fetch_add(value, Relaxed);
}

/// The peer of a report on a handshake, and the refusal if there was one.
fn refusal_in(report: &Report) -> Option<(NodeId, Option<LinkRefusal>)> {
    use LinkRefusal::{ByPeer, OfPeer};
    Some(match *report {
        Report::PeerReached { peer } => (peer, None),
        Report::RefusedBy { peer, refusal } => (peer, Some(ByPeer(refusal))),
        Report::CallerRefused { caller, refusal } => (caller, Some(OfPeer(refusal))),
        Report::PeerLostItsDisk { peer, .. } => (peer, Some(OfPeer(HelloRefusal::Incarnation))),
        Report::PeerHasAnOlderDisk { peer } => (peer, Some(OfPeer(HelloRefusal::OlderDisk))),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_are_late_after_ten_milliseconds() {
        let counters = Counters::new(100_000);
        for delay_us in [0, 9_999, 10_000, 1_000_000] {
            counters.heartbeat_began(delay_us, 2);
        }
        let metrics = counters.read();
        assert_eq!((metrics.heartbeat_delay_us.count(), metrics.late_heartbeats), (4, 2));
        assert_eq!(metrics.missed_heartbeats, 2);
    }

    #[test]
    fn histogram_buckets_are_powers_of_two() {
        let atomic = AtomicHistogram::default();
        for value in [0, 1, 2, 3, 4, 5, 8, 9, u64::from(u32::MAX)] {
            atomic.add(value);
        }
        let histogram = atomic.load(Relaxed);
        // 0 1 | 2 | 3 4 | 5 8 | 9 | ... | the rest
        assert_eq!(histogram.buckets[..5], [2, 1, 2, 2, 1]);
        assert_eq!(histogram.buckets[BUCKETS - 1], 1);
        assert_eq!(histogram.count(), 9);
    }
}
