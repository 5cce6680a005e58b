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

/// A member was removed before a leader replaced its damaged entry, which was never committed.
pub(crate) fn removal_with_a_damaged_entry() -> Scenario {
    let faults = [
        (0, Fault::Bandwidth { us_per_kib: 30_000 }),
        (0, Fault::PacketLoss { percent: 1, for_us: 26_000_000 }),
        (1_740_731, Fault::Crash { target: Target::Member(1), for_us: 327_720 }),
        (
            2_204_269,
            Fault::Change {
                requested: RequestedChange::ReplaceVoters,
                pick: 8_254_780_140_141_340_209,
                cut_us: 0,
            },
        ),
        (
            2_827_028,
            Fault::Change {
                requested: RequestedChange::AddVoter,
                pick: 10_934_623_632_084_780_899,
                cut_us: 54_661,
            },
        ),
        (4_632_149, Fault::ClockRate { target: Target::Member(2), rate_ppm: 1_430_750 }),
        (6_012_977, Fault::FailSync { target: Target::Leader(1) }),
        (6_886_510, Fault::RotEntries { pick: 11_735_993_535_360_499_853 }),
        (8_113_530, Fault::Rot { target: Target::Member(3), pick: 4_709_014_464_242_038_449 }),
        (9_568_860, Fault::LoseWrite { target: Target::Member(1) }),
        (11_528_631, Fault::PairCut { one: 1, other: 3, for_us: 7_468_830 }),
        (13_547_198, Fault::ClockRate { target: Target::Leader(1), rate_ppm: 1_908_808 }),
        (14_528_078, Fault::OldDisk { target: Target::Member(3) }),
        (15_029_016, Fault::PairCut { one: 1, other: 3, for_us: 3_500_351 }),
        (16_513_052, Fault::Crash { target: Target::Member(2), for_us: 1_202_110 }),
        (18_530_760, Fault::RotEntries { pick: 14_936_014_617_770_359_455 }),
        (19_509_789, Fault::ClockRate { target: Target::Member(1), rate_ppm: 1_381_340 }),
        (20_523_210, Fault::OldDisk { target: Target::Leader(1) }),
        (21_070_610, Fault::PacketLoss { percent: 64, for_us: 1_251_363 }),
        (
            21_821_359,
            Fault::Change {
                requested: RequestedChange::Demote(Target::Member(3)),
                pick: 7_847_668_067_453_459_085,
                cut_us: 0,
            },
        ),
        (
            23_659_264,
            Fault::Change {
                requested: RequestedChange::Promote,
                pick: 6_700_455_025_586_010_393,
                cut_us: 0,
            },
        ),
        (23_878_693, Fault::WipeDisk { target: Target::Member(2), is_replacement: false }),
        (24_575_607, Fault::PacketLoss { percent: 27, for_us: 498_817 }),
        (25_597_946, Fault::FailSync { target: Target::Leader(2) }),
    ];
    Scenario {
        members: 3,
        clients: 2,
        active_us: 26_000_000,
        think_us_max: 20_000,
        patience_us: 5_652_900,
        election_timeout_us: 1_130_580,
        heartbeat_interval_us: 141_322,
        pre_vote: true,
        check_quorum: true,
        lease_drift_ppm: None,
        zones: 1,
        quiesce_after_us: None,
        clock_rates_ppm: vec![999_000, 1_001_000, 999_000],
        inflight_messages_max: 256,
        inflight_bytes_max: 300,
        message_bytes_max: 100,
        pending_bytes_max: 67_108_864,
        latency_us: 77_698,
        latency_spread_us: 16_517,
        latency_jitter_us: 2506,
        disk_us_max: 15_000,
        snapshot_every_entries: 1000,
        retained_entries: 50,
        snapshot_chunk_bytes: 4096,
        cache_bytes_max: 4000,
        segment_bytes: 16_384,
        reserve_bytes: 2048,
        readmits: false,
        loses_disks: true,
        faults: faults.map(|(at_us, fault)| PlannedFault { at_us, fault }).into(),
        ..Scenario::without_faults(1_000_000_150)
    }
}
