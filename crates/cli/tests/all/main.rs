//! The `driftless` command, with real processes.
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod access_log;
mod backup;
mod bad_input;
mod bench;
mod client;
mod command_line;
mod common;
mod continuous_backup;
mod damage;
mod etcdctl;
mod follow;
mod full_disk;
mod habits;
mod hand_back;
mod hung_member;
mod in_place_of_etcd;
mod leader_changes;
mod lease_expiry;
mod leases;
mod locks;
mod maintenance;
mod members;
mod owner;
mod phases;
#[path = "../../../driftless/tests/all/support/ports.rs"]
mod ports;
mod procedures;
mod quiescence;
mod released;
mod replace_etcd;
mod restarts;
mod restores;
mod rollouts;
mod slow_requests;
mod supervisor;
mod takeover;
mod takeover_checks;
mod torture;
mod up;
mod verdicts;
mod witness;
mod zones;
