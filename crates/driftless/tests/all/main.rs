//! The library, with real threads, sockets and files.
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod cluster;
mod discovery;
mod export;
mod freezing;
mod full_disk;
mod groups;
mod join;
mod leader_requests;
mod local;
mod long_batches;
mod members;
mod operating;
mod released_interface;
mod separate_bootstrap;
mod settings;
mod slow_comparison;
mod start;
mod support;
mod tls;
mod typed;
mod versions;
