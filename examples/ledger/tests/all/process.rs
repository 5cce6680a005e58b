//! The program, with real files.

use crate::ports::reserve_port;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

#[test]
fn balances_survive_sigkill_and_the_loss_of_the_database() {
    let directory = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", reserve_port());
    let run_and_kill = |lines: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ledger"));
        command.args(["1", &address]).arg(directory.path());
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        process.stdin.as_mut().unwrap().write_all(lines.as_bytes()).unwrap();
        let answers = BufReader::new(process.stdout.take().unwrap()).lines().map(Result::unwrap);
        let answers: Vec<String> = answers.take(lines.lines().count()).collect();
        process.kill().unwrap();
        process.wait().unwrap();
        answers
    };
    assert_eq!(run_and_kill(&"alice 1\n".repeat(40))[39], "40");
    assert_eq!(run_and_kill("alice -41\nalice -3\nalice x\n"), ["refused", "37", "refused"]);
    std::fs::remove_file(directory.path().join("ledger.redb")).unwrap();
    assert_eq!(run_and_kill("alice\nbob\n"), ["37", "0"]);
}
