//! Hosts whose disks take seconds for each job.

use driftless_sim::Scenario;
use driftless_sim::scenario::Target::{Leader, Member};
use driftless_sim::scenario::{
    Fault, HostSettings, MemberFault, OutageStep, PlannedFault, RequestedChange, StepKind,
};

/// A restarted leader sends snapshots to a member with a full disk, again and again. It applies nothing until it has
/// the digest that checks its replay.
#[test]
#[ignore = "long: .ci/run runs it"]
fn endless_transfers_do_not_keep_a_member_from_checking_its_replay() {
    #[rustfmt::skip]
    let faults = [
        (1_116_118, Fault::Pause { target: Leader(3), for_us: 322_827 }),
        (1_618_288, Fault::FullDisk { target: Member(1), for_us: 2_336_612, spare_bytes: 0 }),
        (1_855_356, Fault::PowerCutInWrite { target: Leader(3), operations: 8, for_us: 1_265_920 }),
        (2_371_633, Fault::OneWay { from: 3, to: 1, for_us: 745_794 }),
        (2_640_631, Fault::Suspend { target: Leader(3), for_us: 206_716 }),
        (3_142_455, Fault::SlowDisk { target: Leader(2), factor: 153, for_us: 146_155 }),
        (3_318_028, Fault::StallDisk { target: Leader(2), for_us: 193_783 }),
        (3_796_172, Fault::ClockLeap { target: Member(3), by_us: 575_602 }),
        (3_883_636, Fault::FullDisk { target: Leader(1), for_us: 216_044, spare_bytes: 0 }),
        (4_547_080, Fault::Pause { target: Leader(3), for_us: 63_004 }),
        (5_120_489, Fault::Change { requested: RequestedChange::ReplaceVoters, pick: 16_141_716_394_059_400_429, cut_us: 0 }),
        (5_588_778, Fault::FullDiskOfAll { for_us: 3_977_258, spare_bytes: 20_000 }),
        (5_608_771, Fault::Change { requested: RequestedChange::Remove(Leader(2)), pick: 10_050_946_967_258_888_923, cut_us: 0 }),
        (6_213_097, Fault::StallDisk { target: Member(3), for_us: 140_931 }),
        (6_481_729, Fault::SlowDisk { target: Member(1), factor: 109, for_us: 29_047 }),
        (6_562_765, Fault::Crash { target: Leader(1), for_us: 590_904 }),
        (7_269_894, Fault::LoseQuorum { pick: 16_679_151_066_138_157_364 }),
        (7_820_720, Fault::Crash { target: Leader(2), for_us: 550_077 }),
        (8_375_492, Fault::Crash { target: Leader(3), for_us: 813_135 }),
        (8_741_463, Fault::PowerCutInWrite { target: Leader(1), operations: 9, for_us: 1_007_788 }),
        (8_913_400, Fault::FullDisk { target: Leader(3), for_us: 96_200, spare_bytes: 0 }),
        (8_983_865, Fault::SlowDisk { target: Leader(3), factor: 139, for_us: 258_113 }),
        (9_070_607, Fault::Pause { target: Leader(1), for_us: 857_777 }),
        (9_355_348, Fault::Change { requested: RequestedChange::Promote, pick: 7_323_004_550_675_328_671, cut_us: 642_152 }),
        (9_768_899, Fault::PairCut { one: 2, other: 1, for_us: 2_257_549 }),
        (9_817_573, Fault::SlowDisk { target: Member(1), factor: 85, for_us: 170_024 }),
        (9_929_080, Fault::PowerCutInWrite { target: Member(1), operations: 3, for_us: 25_672 }),
        (9_939_302, Fault::Change { requested: RequestedChange::Remove(Member(2)), pick: 11_664_138_016_471_202_176, cut_us: 0 }),
        (10_350_938, Fault::Crash { target: Leader(1), for_us: 122_665 }),
        (10_945_766, Fault::Crash { target: Leader(1), for_us: 2_382_207 }),
        (11_328_769, Fault::FullDisk { target: Member(1), for_us: 3_972_497, spare_bytes: 4000 }),
        (11_947_215, Fault::Crash { target: Member(3), for_us: 1_945_953 }),
        (12_419_217, Fault::Pause { target: Member(1), for_us: 148_215 }),
        (12_706_981, Fault::PowerCutInWrite { target: Member(2), operations: 9, for_us: 796_586 }),
        (13_316_961, Fault::FailSync { target: Leader(3) }),
        (13_322_739, Fault::StallDisk { target: Leader(2), for_us: 367_910 }),
        (13_355_873, Fault::FullDisk { target: Leader(2), for_us: 916_282, spare_bytes: 20_000 }),
        (13_982_787, Fault::Crash { target: Leader(2), for_us: 1_117_332 }),
    ];
    let outage = [
        (false, Leader(2), StepKind::Fail { how: MemberFault::FullDisk, count: 1 }),
        (true, Leader(3), StepKind::SlowDisk { on_all: false, delay_us: 9_435_705 }),
        (true, Leader(2), StepKind::SlowDisk { on_all: true, delay_us: 1_002_192 }),
        (false, Leader(2), StepKind::SlowDisk { on_all: true, delay_us: 7_446_998 }),
        (false, Member(2), StepKind::Restart),
        (true, Leader(2), StepKind::Restart),
    ];
    let step = |(follows_idle_time, target, kind)| OutageStep { follows_idle_time, target, kind };
    let scenario = Scenario {
        members: 3,
        clients: 5,
        active_us: 14_000_000,
        think_us_max: 60_000,
        patience_us: 22_720_320,
        election_timeout_us: 2_840_040,
        heartbeat_interval_us: 284_004,
        pre_vote: true,
        check_quorum: true,
        lease_drift_ppm: None,
        zones: 1,
        quiesce_after_us: None,
        clock_rates_ppm: vec![999_000, 999_000, 1_001_000],
        inflight_messages_max: 256,
        inflight_bytes_max: 16 << 20,
        message_bytes_max: 1 << 20,
        pending_bytes_max: 256 << 20,
        latency_us: 91_182,
        latency_spread_us: 50_820,
        latency_jitter_us: 6924,
        disk_us_max: 2000,
        snapshot_every_entries: 1000,
        retained_entries: 50,
        snapshot_chunk_bytes: 65_536,
        cache_bytes_max: 0,
        segment_bytes: 16_384,
        reserve_bytes: 8192,
        readmits: true,
        loses_disks: false,
        asks_leader: false,
        faults: faults.map(|(at_us, fault)| PlannedFault { at_us, fault }).into(),
        outage: outage.map(step).into(),
        host_settings: Some(HostSettings { groups: 8, waking_max: 2 }),
        ..Scenario::without_faults(431_902_234)
    };

    let outcome = driftless_workload::run_bank(scenario, None);
    assert_eq!(outcome.failure.map(|failure| failure.to_string()), None);
}
