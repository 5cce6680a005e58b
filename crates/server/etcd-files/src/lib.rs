//! Part of the server: the databases, snapshots and write-ahead logs of etcd 3.5 to 3.7.
//!
//! This crate is internal: its items may change in any version.
//!
//! The layers, from the bottom: [`bbolt`] reads and writes databases, [`schema`] knows the buckets
//! of etcd and their content, [`snapshot`] adds the checksum of snapshot files. [`wal`] reads and
//! writes the write-ahead log. `bbolt/writer.rs` explains how a database is written as a stream. This
//! crate contains nothing of Driftless.
//!
//! No input causes a panic: a file that is damaged or truncated results in an error that says where.

#![forbid(unsafe_code)]

pub mod bbolt;
pub mod hash;
pub mod schema;
pub mod snapshot;
pub mod wal;
