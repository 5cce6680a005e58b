//! Interoperability tests: a third-party client uses a Driftless cluster, and etcd must return the
//! same responses to the same calls.

mod backup;
mod comparison;
mod etcd_client;
mod follow;
mod leader_killed;
mod support;
