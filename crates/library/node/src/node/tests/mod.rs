//! Tests of a few nodes, whose links and disks execute every job immediately. The simulator tests
//! them with delays and faults.

mod addresses;
mod bootstrap;
mod checkpoint_files;
mod cluster;
mod commands;
mod commit_notices;
mod delegated;
mod disk;
mod elections;
mod hung_leader;
mod leader_requests;
mod log_repair;
mod member;
mod members;
mod outcomes;
mod peers;
mod promotions;
mod slow_apply;
mod slow_links;
mod snapshots;
mod successors;
mod ticks;
mod versions;
mod witnesses;
