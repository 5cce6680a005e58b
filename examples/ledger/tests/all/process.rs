//! The program, with real files.

use driftless_harness::{Cluster, Process};

#[test]
fn balances_survive_sigkill_and_the_loss_of_the_database() {
    let cluster = Cluster::of(3);
    let start = |id: usize| {
        let id = id.to_string();
        let ledger = cluster.command(env!("CARGO_BIN_EXE_ledger"), &[&id, &cluster.peers(), &id]);
        Process::spawn_interactive(ledger)
    };
    let _others = [start(2), start(3)];
    let run_and_kill = |lines: &str| {
        let mut ledger = start(1);
        lines.lines().map(|line| ledger.ask(line)).collect::<Vec<_>>()
    };
    assert_eq!(run_and_kill(&"alice 1\n".repeat(40))[39], "40");
    assert_eq!(run_and_kill("alice -41\nalice -3\nalice x\n"), ["refused", "37", "refused"]);
    assert_eq!(cluster.data_dir(1).join("raft/snapshots").read_dir().unwrap().count(), 0);
    std::fs::remove_file(cluster.data_dir(1).join("ledger.redb")).unwrap();
    assert_eq!(run_and_kill("alice\nbob\n"), ["37", "0"]);
}
