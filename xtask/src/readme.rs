//! Checks the first commands of the README, which a new user runs. CI runs the test command, which
//! shares one build with the other commands.

use crate::workspace::Workspace;
use crate::{Failure, Findings};
use std::collections::BTreeSet;
use std::process::Command;

const TEST_COMMAND: &str = "cargo test --workspace";

/// The first commands, in this order: one for each product, and the tests.
const EXPECTED: [&str; 4] =
    ["cargo run -- up", "cargo run --bin failover", "cargo run -- play", TEST_COMMAND];

/// Checks README.md, and that CI runs the test command that it names.
pub(crate) fn check(workspace: &Workspace) -> Result<Findings, Failure> {
    let mut findings = check_commands(&workspace.read("README.md")?);
    let runs = workspace.read(".ci/run")?;
    if !runs.lines().any(|line| line.trim().trim_end_matches(" --no-fail-fast") == TEST_COMMAND) {
        findings.push(format!(".ci/run: must run the README's `{TEST_COMMAND}`"));
    }

    // With `--bin`, Cargo chooses a program among the default members, and keeps the features of them all.
    let of_programs = features(workspace, &["--edges=normal,build"])?;
    if !of_programs.iter().any(|package| package.starts_with("failover ")) {
        findings.push("Cargo.toml: the README needs `failover` as a default member".to_owned());
    }
    let of_tests = features(workspace, &["--workspace", "--edges=normal,build,dev"])?;
    for package in of_programs.difference(&of_tests) {
        findings.push(format!(
            "crates/development/workspace-hack/Cargo.toml: add the features that the tests enable beyond {package}"
        ));
    }
    Ok(findings)
}

/// Each package of a build, with its features.
fn features(workspace: &Workspace, selection: &[&str]) -> Result<BTreeSet<String>, Failure> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["tree", "--prefix=none", "--format={p} [{f}]"]).args(selection);
    let output = cargo.current_dir(workspace.path("")).output()?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into());
    }
    let text = String::from_utf8(output.stdout)?;
    Ok(text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
}

fn check_commands(readme: &str) -> Findings {
    let commands = commands(readme);
    let mut findings = Findings::new();
    for (number, expected) in EXPECTED.iter().enumerate() {
        let found = commands.get(number).copied().unwrap_or("nothing");
        if found != *expected {
            findings.push(format!(
                "README.md: command {} must be `{expected}`, is `{found}`",
                number + 1
            ));
        }
    }
    findings
}

/// The commands in blocks of shell code, without their comments.
fn commands(text: &str) -> Vec<&str> {
    let mut inside = false;
    let mut commands = Vec::new();
    for line in text.lines() {
        if line.starts_with("```") {
            inside = !inside && line == "```sh";
        } else if inside {
            let command = line.split(" #").next().unwrap_or(line).trim();
            if !command.is_empty() && !command.starts_with('#') {
                commands.push(command);
            }
        }
    }
    commands
}

#[cfg(test)]
mod tests {
    use super::check_commands;

    #[test]
    fn the_first_commands_are_checked() {
        let good = "# x\n```sh\ncargo run -- up   # three nodes\ncargo run --bin failover\n```\n\
                    ```rust\nfn main() {}\n```\n```sh\ncargo run -- play\ncargo test --workspace\n```\n";
        assert_eq!(check_commands(good), Vec::<String>::new());
        assert_eq!(check_commands("").len(), 4);
        let swapped = good.replace("-- play", "-- sim").replace("-- up", "-- play");
        assert_eq!(check_commands(&swapped).len(), 2);
        assert_eq!(check_commands(&good.replacen("```sh", "```text", 1)).len(), 4);
    }
}
