//! Tests of the algorithm by search: it violates no invariant in the scenes of every suite, and
//! every mutation is found. The tests whose names begin with `deep_` and `wider_` take hours and
//! run with `cargo xtask check --deep`.

mod deep_search;
mod driver_inputs;
mod expect;
mod leadership;
mod lost_disks;
mod membership;
mod mutations;
mod nodes;
mod partitions;
mod random;
mod reads;
mod replication;
mod snapshots;
mod stories;
mod walks;
mod wider;
