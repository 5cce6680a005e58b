//! Metrics of the key-value store and of its watchers.

use crate::metrics::counters::Metrics;
use driftless::internal::MetricsText;
use driftless_kv::Reader;
use std::sync::atomic::Ordering::Relaxed;

pub(super) fn store(text: &mut MetricsText, reader: &Reader, metrics: &Metrics, quota: i64) {
    let size = reader.size();
    text.gauge(
        "etcd_mvcc_db_total_size_in_bytes",
        "Size of the store, in bytes.",
        size.total_bytes,
    );
    text.gauge(
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        "Size of the store that is in use, in bytes.",
        size.in_use_bytes,
    );
    text.gauge(
        "driftless_resident_value_bytes",
        "Size of the values that are in memory, in bytes.",
        reader.resident_value_bytes(),
    );
    text.gauge(
        "driftless_fast_path_connections",
        "Client connections that the consensus thread serves itself.",
        metrics.fast_path_connections.load(Relaxed),
    );
    text.gauge(
        "etcd_server_quota_backend_bytes",
        "The quota of the store, in bytes; -1: no limit.",
        quota,
    );
    text.gauge("etcd_debugging_mvcc_current_revision", "The current revision.", reader.revision());
    text.gauge(
        "etcd_debugging_mvcc_compact_revision",
        "The revision of the last compaction.",
        reader.compact_revision(),
    );
    text.gauge("etcd_debugging_mvcc_keys_total", "Total number of keys.", reader.key_count());
    text.gauge(
        "etcd_debugging_mvcc_watch_stream_total",
        "Open watch streams.",
        metrics.watch_streams.load(Relaxed),
    );
    text.gauge(
        "etcd_debugging_mvcc_watcher_total",
        "Open watches.",
        metrics.watchers.load(Relaxed),
    );
    text.gauge(
        "etcd_debugging_mvcc_slow_watcher_total",
        "Watches that lag behind the current revision.",
        metrics.slow_watchers.load(Relaxed),
    );
    text.counter(
        "driftless_writes_delayed_for_watchers_total",
        "Always 0, because no write waits for a watcher.",
        0_u64,
    );
    text.counter(
        "driftless_watch_events_late_total",
        "Events that were sent to watches more than three seconds after their write.",
        metrics.late_events.load(Relaxed),
    );
    text.counter(
        "etcd_debugging_mvcc_events_total",
        "Events sent to watches.",
        metrics.events.load(Relaxed),
    );
    text.gauge(
        "etcd_debugging_auth_revision",
        "The number of changes of users and roles.",
        reader.auth().revision(),
    );
    operations(text, reader, metrics);
    let leases = reader.lease_counts();
    for (name, help, value) in [
        ("etcd_debugging_lease_granted_total", "Granted leases.", leases.granted),
        (
            "etcd_debugging_lease_revoked_total",
            "Leases that were revoked or have expired.",
            leases.revoked,
        ),
        (
            "etcd_debugging_lease_renewed_total",
            "Renewals of leases by this member as the leader.",
            metrics.leases_renewed.load(Relaxed),
        ),
        ("etcd_debugging_server_lease_expired_total", "Expired leases.", leases.expired),
    ] {
        text.counter(name, help, value);
    }
}

fn operations(text: &mut MetricsText, reader: &Reader, metrics: &Metrics) {
    let applied = reader.operations();
    text.counter(
        "etcd_mvcc_range_total",
        "Reads of the store, including comparisons and reads of previous values.",
        applied.ranges + metrics.ranges.load(Relaxed),
    );
    text.counter("etcd_mvcc_put_total", "Puts that this member has applied.", applied.puts);
    text.counter(
        "etcd_mvcc_delete_total",
        "Deletions of a range, and keys that were deleted with their lease.",
        applied.deletes,
    );
    text.counter(
        "etcd_mvcc_txn_total",
        "Groups of more than one read, put or deletion.",
        applied.txns + metrics.read_txns.load(Relaxed),
    );
    text.gauge(
        "etcd_debugging_mvcc_total_put_size_in_bytes",
        "Size of the keys and values of all puts, in bytes.",
        applied.put_bytes,
    );
    text.counter(
        "etcd_server_slow_read_indexes_total",
        "Linearizable reads that waited more than 500 ms for the leader or for its entries.",
        metrics.slow_read_indexes.load(Relaxed),
    );
    text.counter(
        "etcd_server_read_indexes_failed_total",
        "Linearizable reads that the leader did not confirm in time.",
        metrics.failed_read_indexes.load(Relaxed),
    );
    text.counter(
        "etcd_server_slow_apply_total",
        "Batches of writes that exceeded --warning-apply-duration. etcd also counts slow reads.",
        metrics.slow_applies.load(Relaxed),
    );
}
