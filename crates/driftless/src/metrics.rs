//! Metrics: updated by the node's threads with relaxed atomics, and read as plain data.

use crate::links::contact::{ContactMeter, LinkRefusal, PeerContact};
use driftless_node::codec::frame::HelloRefusal;
use driftless_node::raft::NodeId;
use driftless_node::{Report, SnapshotDone};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The metrics of a node since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metrics {
    /// Syncs of files of the log and of snapshots.
    pub fsyncs: u64,
    /// Duration of each sync, in microseconds.
    pub fsync_us: Histogram,
    /// Bytes written to the disk.
    pub disk_bytes_written: u64,
    /// Number of records in each batch of the log.
    pub records_per_turn: Histogram,
    /// Number of messages in each batch of the consensus thread.
    pub messages_per_turn: Histogram,
    /// Commands from clients of this node.
    pub proposals: u64,
    /// Reads from clients of this node.
    pub reads: u64,
    /// Reads that this node answered by lease, as the leader.
    pub reads_by_lease: u64,
    /// Requests answered with an error.
    pub refused: u64,
    /// Commands that the state machine has applied.
    pub applied: u64,
    /// Elections that this member won.
    pub elections_won: u64,
    /// Changes of leader that this member has seen.
    pub leader_changes: u64,
    /// Frames written to peers.
    pub frames_out: u64,
    /// Bytes written to peers.
    pub bytes_out: u64,
    /// System calls that wrote frames.
    pub writes_out: u64,
    /// Frames read from peers.
    pub frames_in: u64,
    /// Bytes read from peers.
    pub bytes_in: u64,
    /// Links that were established, in both directions.
    pub links_opened: u64,
    /// Snapshots that were started.
    pub snapshots_begun: u64,
    /// Snapshots that were completed.
    pub snapshots_saved: u64,
    /// Snapshots that could not be written.
    pub snapshots_failed: u64,
    /// Snapshots that the state machine has loaded.
    pub snapshots_loaded: u64,
    /// Snapshots that peers have received from this member.
    pub snapshots_sent: u64,
    /// Snapshots that this member sent for its leader.
    pub snapshots_sent_for_leader: u64,
    /// Snapshot chunks sent to peers.
    pub snapshot_chunks_sent: u64,
    /// Snapshot chunks received from peers.
    pub snapshot_chunks_received: u64,
    /// Complete snapshots received from peers.
    pub snapshots_received: u64,
    /// Duration of each write to the log, including the sync, in microseconds.
    pub commit_us: Histogram,
    /// How late the node's timers ran, such as heartbeats, in microseconds.
    pub timer_delay_us: Histogram,
    /// How late this member began its heartbeats as the leader, in microseconds.
    pub heartbeat_delay_us: Histogram,
    /// The number of heartbeats that were at least 10 ms late.
    pub late_heartbeats: u64,
    /// Heartbeats that were late by more than their interval, counted for each follower.
    pub missed_heartbeats: u64,
    /// Batches that were applied on another thread, because they could take long.
    pub long_batches: u64,
    /// Commands of clients of this node that are waiting for their reply.
    pub proposals_pending: u64,
    /// Commands of clients of this node that failed.
    pub proposals_failed: u64,
    /// Whether the disk has stopped responding.
    pub is_disk_stalled: bool,
    /// The metrics of each peer.
    pub peers: BTreeMap<NodeId, PeerMetrics>,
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

    fn read(&self) -> Histogram {
        Histogram {
            buckets: self.buckets.iter().map(|bucket| bucket.load(Relaxed)).collect(),
            sum: self.sum.load(Relaxed),
        }
    }
}

/// The metrics that are being updated.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) fsync_us: AtomicHistogram,
    pub(crate) disk_bytes_written: AtomicU64,
    pub(crate) records_per_turn: AtomicHistogram,
    pub(crate) messages_per_turn: AtomicHistogram,
    pub(crate) proposals: AtomicU64,
    pub(crate) reads: AtomicU64,
    pub(crate) reads_by_lease: AtomicU64,
    pub(crate) refused: AtomicU64,
    pub(crate) applied: AtomicU64,
    pub(crate) elections_won: AtomicU64,
    pub(crate) leader_changes: AtomicU64,
    pub(crate) frames_out: AtomicU64,
    pub(crate) bytes_out: AtomicU64,
    pub(crate) writes_out: AtomicU64,
    pub(crate) frames_in: AtomicU64,
    pub(crate) bytes_in: AtomicU64,
    pub(crate) links_opened: AtomicU64,
    pub(crate) snapshots_begun: AtomicU64,
    pub(crate) snapshots_saved: AtomicU64,
    pub(crate) snapshots_failed: AtomicU64,
    pub(crate) snapshots_loaded: AtomicU64,
    pub(crate) snapshots_sent: AtomicU64,
    pub(crate) snapshots_sent_for_leader: AtomicU64,
    pub(crate) snapshot_chunks_sent: AtomicU64,
    pub(crate) snapshot_chunks_received: AtomicU64,
    pub(crate) snapshots_received: AtomicU64,
    pub(crate) commit_us: AtomicHistogram,
    pub(crate) timer_delay_us: AtomicHistogram,
    heartbeat_delay_us: AtomicHistogram,
    late_heartbeats: AtomicU64,
    missed_heartbeats: AtomicU64,
    heartbeat_interval_us: u64,
    pub(crate) long_batches: AtomicU64,
    pub(crate) proposals_pending: AtomicU64,
    pub(crate) proposals_failed: AtomicU64,
    is_disk_stalled: AtomicBool,
    peers: Mutex<BTreeMap<NodeId, PeerCounters>>,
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

    /// The current values.
    pub(crate) fn read(&self) -> Metrics {
        let fsync_us = self.fsync_us.read();
        Metrics {
            fsyncs: fsync_us.count(),
            fsync_us,
            disk_bytes_written: self.disk_bytes_written.load(Relaxed),
            records_per_turn: self.records_per_turn.read(),
            messages_per_turn: self.messages_per_turn.read(),
            proposals: self.proposals.load(Relaxed),
            reads: self.reads.load(Relaxed),
            reads_by_lease: self.reads_by_lease.load(Relaxed),
            refused: self.refused.load(Relaxed),
            applied: self.applied.load(Relaxed),
            elections_won: self.elections_won.load(Relaxed),
            leader_changes: self.leader_changes.load(Relaxed),
            frames_out: self.frames_out.load(Relaxed),
            bytes_out: self.bytes_out.load(Relaxed),
            writes_out: self.writes_out.load(Relaxed),
            frames_in: self.frames_in.load(Relaxed),
            bytes_in: self.bytes_in.load(Relaxed),
            links_opened: self.links_opened.load(Relaxed),
            snapshots_begun: self.snapshots_begun.load(Relaxed),
            snapshots_saved: self.snapshots_saved.load(Relaxed),
            snapshots_failed: self.snapshots_failed.load(Relaxed),
            snapshots_loaded: self.snapshots_loaded.load(Relaxed),
            snapshots_sent: self.snapshots_sent.load(Relaxed),
            snapshots_sent_for_leader: self.snapshots_sent_for_leader.load(Relaxed),
            snapshot_chunks_sent: self.snapshot_chunks_sent.load(Relaxed),
            snapshot_chunks_received: self.snapshot_chunks_received.load(Relaxed),
            snapshots_received: self.snapshots_received.load(Relaxed),
            commit_us: self.commit_us.read(),
            timer_delay_us: self.timer_delay_us.read(),
            heartbeat_delay_us: self.heartbeat_delay_us.read(),
            late_heartbeats: self.late_heartbeats.load(Relaxed),
            missed_heartbeats: self.missed_heartbeats.load(Relaxed),
            long_batches: self.long_batches.load(Relaxed),
            proposals_pending: self.proposals_pending.load(Relaxed),
            proposals_failed: self.proposals_failed.load(Relaxed),
            is_disk_stalled: self.is_disk_stalled.load(Relaxed),
            peers: self.peers.lock().iter().map(|(id, peer)| (*id, peer.read())).collect(),
        }
    }
}

impl PeerCounters {
    fn read(&self) -> PeerMetrics {
        PeerMetrics {
            failures: self.failures,
            bytes_out: self.contact.bytes_out.load(Relaxed),
            bytes_in: self.contact.bytes_in.load(Relaxed),
            round_trip_us: self.round_trip_us.read(),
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
        let histogram = atomic.read();
        // 0 1 | 2 | 3 4 | 5 8 | 9 | ... | the rest
        assert_eq!(histogram.buckets[..5], [2, 1, 2, 2, 1]);
        assert_eq!(histogram.buckets[BUCKETS - 1], 1);
        assert_eq!(histogram.count(), 9);
    }
}
