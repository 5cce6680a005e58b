//! Tests of the log, by topic.

mod basics;
mod cluster;
mod crash_sweep;
mod damage;
mod differential;
mod failed_sync;
mod full_disk;
mod lying_disk;
mod model;
mod recycling;
mod rewriting;
mod snapshots;
