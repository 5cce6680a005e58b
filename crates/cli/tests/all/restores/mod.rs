//! A property of all routes: a restore gives exactly a state that the cluster had, or it refuses.
//!
//! A seed selects the operations, the order of the faults and the damaged bytes. `model.rs` computes the
//! states without the store. The commands run as real processes, so a seed does not fix their timing.
//!
//! While three members execute the operations, `backup run`, `follow` and `snapshot restore` are killed,
//! a member is killed or cut off, and the cluster is compacted or restored. The last write of the backup is
//! lost, and bytes of its files change. For `import`, etcd's log is interrupted or damaged.
//!
//! `DRIFTLESS_TEST_SEEDS=100..120` runs other seeds.

mod continuous;
mod follow;
mod import;
mod model;
mod source;

use fastrand::Rng;
use std::ops::Range;

/// Runs a scenario with each seed. The output of a failed test ends with its seed.
pub(crate) fn for_seeds(default: Range<u64>, scenario: impl Fn(Rng)) {
    let seeds = std::env::var("DRIFTLESS_TEST_SEEDS").map_or(default, |text| {
        let (from, until) = text.split_once("..").expect("FROM..UNTIL");
        from.parse().unwrap()..until.parse().unwrap()
    });
    for seed in seeds {
        println!("seed {seed}");
        scenario(Rng::with_seed(seed));
    }
}

/// Changes one byte.
fn damage(bytes: &mut [u8], at: usize, random: &mut Rng) {
    bytes[at] ^= if random.bool() { 1 << random.u8(..8) } else { random.u8(1..) };
}
