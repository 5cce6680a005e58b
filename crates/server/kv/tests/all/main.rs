//! Tests of the store's public interface: against a simple model, etcd's quirks, damaged input
//! and concurrent readers.

// An integration test is a separate crate, so no item is reachable from elsewhere.
#![allow(unreachable_pub)]
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

mod against_model;
mod auth;
mod auth_property;
mod checkpoints;
mod checksums;
mod compaction;
mod comparison;
mod concurrent_reads;
mod conversion;
mod current_revision;
mod eviction;
mod frozen_states;
mod given_up_reads;
mod lease_holders;
mod lease_outages;
mod leases;
mod lessor;
mod lessor_world;
mod long_batches;
mod many_keys;
mod model;
mod pinned_range;
mod quirks;
mod random;
mod range_parts;
mod snapshots;
mod standby;
mod support;
mod untrusted_input;
mod value_disk;
mod watch;
