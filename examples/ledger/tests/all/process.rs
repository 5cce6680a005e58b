//! The program, with real files.

use driftless_harness::{Cluster, Process};

#[test]
fn balances_survive_sigkill_and_the_loss_of_the_database() {
    let cluster = Cluster::of(1);
    let run_and_kill = |lines: &str| {
        let mut ledger = cluster.command(env!("CARGO_BIN_EXE_ledger"), &["1", &cluster.peers()]);
        let mut ledger = Process::spawn_interactive(ledger.arg(cluster.home()));
        lines.lines().map(|line| ledger.ask(line)).collect::<Vec<_>>()
    };
    assert_eq!(run_and_kill(&"alice 1\n".repeat(40))[39], "40");
    assert_eq!(run_and_kill("alice -41\nalice -3\nalice x\n"), ["refused", "37", "refused"]);
    std::fs::remove_file(cluster.home().join("ledger.redb")).unwrap();
    assert_eq!(run_and_kill("alice\nbob\n"), ["37", "0"]);
}
