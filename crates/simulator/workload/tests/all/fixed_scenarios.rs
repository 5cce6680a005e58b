//! The scenarios of regression tests, written out so that no change of the drawing takes their faults away.

use driftless_sim::Scenario;
use driftless_sim::scenario::{Fault, PlannedFault, RequestedChange, Target};

/// A diverged member removed its old snapshot before its log referred to the snapshot of the majority.
pub(crate) fn snapshot_of_the_majority() -> Scenario {
    let faults = [
        (
            206_948,
            Fault::Change {
                requested: RequestedChange::Promote,
                pick: 5_352_063_534_507_095_640,
                cut_us: 0,
            },
        ),
        (970_300, Fault::OldDisk { target: Target::Leader(1) }),
        (
            2_060_062,
            Fault::Change {
                requested: RequestedChange::Promote,
                pick: 12_811_154_888_898_091_174,
                cut_us: 0,
            },
        ),
        (
            3_195_797,
            Fault::Change {
                requested: RequestedChange::ReplaceVoters,
                pick: 10_106_418_488_571_113_258,
                cut_us: 0,
            },
        ),
        (
            3_674_724,
            Fault::Change {
                requested: RequestedChange::ChangeAddress(Target::Member(1)),
                pick: 16_526_503_791_702_951_978,
                cut_us: 0,
            },
        ),
        (3_808_888, Fault::SlowNetwork { factor: 28, for_us: 2_849_509 }),
        (4_726_912, Fault::PowerCutOfAll { for_us: 1_264_366 }),
        (4_818_456, Fault::WipeDisk { target: Target::Leader(3), is_replacement: false }),
        (5_098_210, Fault::PairCut { one: 3, other: 2, for_us: 63_506 }),
        (5_683_424, Fault::Partition { side: 43_393, for_us: 3_153_754 }),
        (6_437_960, Fault::SlowDisk { target: Target::Member(1), factor: 142, for_us: 809_784 }),
        (7_819_559, Fault::Partition { side: 16_554, for_us: 2_993_373 }),
        (8_526_452, Fault::Pause { target: Target::Member(3), for_us: 2_574_935 }),
        (9_237_580, Fault::OneWay { from: 1, to: 3, for_us: 399_395 }),
        (10_484_866, Fault::PowerCutOfAll { for_us: 853_788 }),
        (10_869_280, Fault::Crash { target: Target::Leader(1), for_us: 1_504_634 }),
        (
            11_456_147,
            Fault::Change {
                requested: RequestedChange::ReplaceVoters,
                pick: 2_318_361_049_048_629_253,
                cut_us: 2_429_700,
            },
        ),
        (11_543_712, Fault::LoseWrite { target: Target::Leader(1) }),
        (12_061_664, Fault::Partition { side: 35_306, for_us: 3_376_443 }),
        (13_479_718, Fault::Pause { target: Target::Leader(2), for_us: 691_409 }),
    ];
    Scenario {
        members: 3,
        clients: 5,
        active_us: 14_000_000,
        think_us_max: 60_000,
        patience_us: 3_036_000,
        election_timeout_us: 506_000,
        heartbeat_interval_us: 63_250,
        pre_vote: true,
        check_quorum: true,
        lease_drift_ppm: None,
        zones: 1,
        quiesce_after_us: None,
        clock_rates_ppm: vec![1_001_000, 999_000, 1_001_000],
        inflight_messages_max: 256,
        inflight_bytes_max: 16_777_216,
        message_bytes_max: 2000,
        pending_bytes_max: 1500,
        latency_us: 1327,
        latency_jitter_us: 8378,
        disk_us_max: 15_000,
        snapshot_every_entries: 20,
        retained_entries: 50,
        snapshot_chunk_bytes: 4096,
        cache_bytes_max: 4000,
        segment_bytes: 65_536,
        reserve_bytes: 8192,
        readmits: true,
        loses_disks: true,
        faults: faults.map(|(at_us, fault)| PlannedFault { at_us, fault }).into(),
        ..Scenario::without_faults(1305)
    }
}
