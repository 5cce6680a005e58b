//! Scenes of all suites that are too large to be searched completely. They share the remaining time
//! of `cargo xtask check --deep`, and stop at the limit of time or memory.
#![expect(clippy::disallowed_types, reason = "the tests limit how long a search takes")]

use super::expect::{Scene, holds_so_far, progress};
use super::{leadership, lost_disks, membership, reads, replication, snapshots};
use crate::{Limits, search_deep};
use std::env;
use std::time::{Duration, Instant};

/// About two thirds of 16 GiB. The parts of states need the rest.
const BYTES_MAX: usize = 10 << 30;

/// The environment variable with the time for all scenes, in seconds. The default is an hour.
const SECONDS: &str = "WIDER_SECONDS";

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn wider_as_far_as_time_and_memory_allow() {
    let seconds = env::var(SECONDS).ok().and_then(|seconds| seconds.parse().ok());
    let end = Instant::now() + Duration::from_secs(seconds.unwrap_or(3_600));
    let suites = [
        snapshots::wider(),
        membership::wider(),
        lost_disks::wider(),
        reads::wider(),
        leadership::wider(),
        replication::wider(),
    ];
    let scenes: Vec<Scene> = suites.into_iter().flatten().collect();
    for (at, (name, state)) in scenes.iter().enumerate() {
        // The time that a scene does not need is left to the others.
        let start = Instant::now();
        let until = start + end.saturating_duration_since(start) / (scenes.len() - at) as u32;
        println!("{name}: {}", state.bounds());
        let print = progress();
        let proceed = &|report: &_| print(report) && Instant::now() < until;
        let limits = Limits { bytes_max: BYTES_MAX, proceed, ..Limits::NONE };
        holds_so_far(name, &search_deep(state, limits));
        println!("  {} s", start.elapsed().as_secs());
    }
}
