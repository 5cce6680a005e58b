//! For development: the commands of this workspace, `cargo xtask <command>`.
//!
//! CI runs the same commands. Each check reports the problems, where they are and how to fix them,
//! and exits with a non-zero status.

mod api;
mod cycles;
mod differences;
mod fuzz;
mod h2spec;
mod imports;
mod links;
mod messages;
mod mutations;
mod page;
mod paper;
mod readme;
mod release;
mod released_programs;
mod rule_mutation_table;
mod rule_mutations;
mod search;
mod seeds;
mod site;
mod source;
mod tidy;
mod upgrade;
mod upgrade_library;
mod upgrade_typed;
mod workspace;

use std::process::ExitCode;
use workspace::Workspace;

const USAGE: &str = "\
Development commands of this workspace.

  cargo xtask api [--write]         checks that crates/server/etcd-api/src/generated matches the schema
                                    (crates/server/etcd-api/api.schema); --write generates it
  cargo xtask check                 runs api, cycles, differences, imports, paper, readme and tidy, and
                                    checks that a real member cannot run a deliberate fault
  cargo xtask check --deep [HOURS]  runs the model checker with wide bounds, then with wider ones
                                    for the rest of 6 HOURS; the tests run it with small bounds
  cargo xtask cycles                checks that the files of a package do not import each other in a cycle
  cargo xtask differences [--write] checks the list of differences from etcd
                                    (checks/interop/differences.toml); --write updates their page
  cargo xtask fuzz [SECONDS]        fuzzes each parser for 60 SECONDS; --replay FILE runs an input
                                    that failed
  cargo xtask h2spec                runs the HTTP/2 conformance suite against a member; needs Go
  cargo xtask imports [--write]     checks the dependencies between the packages (the table in
                                    xtask/src/imports/packages.rs), and that each names its product;
                                    --write updates crates/README.md
  cargo xtask page --out DIR        writes the lesson of `driftless play` as static files, which can be
                                    served anywhere; needs the target wasm32-unknown-unknown
  cargo xtask paper [--write]       checks that every rule of the paper and the thesis has its code
                                    and its test; --write updates docs/learners/paper.md
  cargo xtask paper --mutate [ID..] breaks every rule (or these), and checks that its test fails
  cargo xtask mutations [--write]   builds every mutation of the algorithm and the node, and checks
                                    that a test detects it; --write updates the catalogue of faults,
                                    --node builds only those of xtask/node_mutations.toml, or those
                                    with the numbers or descriptions that follow
  cargo xtask readme                checks the first commands of the README
  cargo xtask released-programs     compiles the examples of the last release and the programs of its
                                    manual with this version
  cargo xtask seeds [MINUTES] [SEED]
                                    simulates members, hosts and a typed state machine for 10 MINUTES,
                                    from a random SEED on; --typed SEED prints one run of the latter
  cargo xtask site --out DIR [--without-lesson]
                                    writes the manual and the lesson as a site; needs mdBook
  cargo xtask tidy                  checks file headers, links in documents (to files, code and moments
                                    of the lesson), references to the manual in messages, and file lengths
  cargo xtask upgrade [ROUNDS] [COMMIT]
                                    builds the last release, or COMMIT, and upgrades its members
                                    to this version under load, in 20 ROUNDS; then the same
                                    once for applications on the library
  cargo xtask upgrade --build COMMIT
                                    only builds that release
";

/// The problems that a command has found. Empty if there are none.
type Findings = Vec<String>;

/// Why a command could not run.
type Failure = Box<dyn std::error::Error>;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match run(&words) {
        Ok(Some(findings)) => report(&words, &findings),
        Ok(None) => {
            eprint!("{USAGE}");
            ExitCode::from(2)
        }
        Err(failure) => {
            eprintln!("xtask {}: {failure}", words.join(" "));
            ExitCode::FAILURE
        }
    }
}

/// Runs a command. Returns `None` if there is no such command.
fn run(words: &[&str]) -> Result<Option<Findings>, Failure> {
    let workspace = Workspace::here()?;
    let findings = match words {
        ["api"] => api::check(&workspace)?,
        ["api", "--write"] => api::write(&workspace)?,
        ["check"] => {
            let mut findings = api::check(&workspace)?;
            findings.extend(cycles::check(&workspace)?);
            findings.extend(differences::check(&workspace)?);
            findings.extend(imports::check(&workspace)?);
            findings.extend(paper::check(&workspace)?);
            findings.extend(readme::check(&workspace)?);
            findings.extend(tidy::check(&workspace)?);
            findings.extend(mutations::check(&workspace)?);
            findings
        }
        ["check", "--deep"] => search::deep(&workspace, search::hours("6")?)?,
        ["check", "--deep", hours] => search::deep(&workspace, search::hours(hours)?)?,
        ["cycles"] => cycles::check(&workspace)?,
        ["differences"] => differences::check(&workspace)?,
        ["differences", "--write"] => differences::write(&workspace)?,
        ["fuzz"] => fuzz::run(&workspace, "60")?,
        ["fuzz", "--replay", input] => fuzz::replay(&workspace, input)?,
        ["fuzz", seconds] => fuzz::run(&workspace, seconds)?,
        ["h2spec"] => h2spec::run(&workspace)?,
        ["imports"] => imports::check(&workspace)?,
        ["imports", "--write"] => imports::write(&workspace)?,
        ["page", "--out", out] => page::run(&workspace, out)?,
        ["site", "--out", out] => site::run(&workspace, out, true)?,
        ["site", "--out", out, "--without-lesson"] => site::run(&workspace, out, false)?,
        ["paper"] => paper::check(&workspace)?,
        ["paper", "--write"] => paper::write(&workspace)?,
        ["paper", "--mutate", only @ ..] => rule_mutations::run(&workspace, only)?,
        ["mutations"] => mutations::run(&workspace, false)?,
        ["mutations", "--node", only @ ..] => mutations::run_node(&workspace, only)?,
        ["mutations", "--write"] => mutations::run(&workspace, true)?,
        ["readme"] => readme::check(&workspace)?,
        ["released-programs"] => released_programs::check(&workspace)?,
        ["seeds"] => seeds::search(&workspace, "10", None)?,
        ["seeds", "--typed", seed] => seeds::replay_typed(&workspace, seed)?,
        ["seeds", minutes] => seeds::search(&workspace, minutes, None)?,
        ["seeds", minutes, first] => seeds::search(&workspace, minutes, Some(first))?,
        ["tidy"] => tidy::check(&workspace)?,
        ["upgrade"] => upgrade::run(&workspace, &release::last(&workspace)?, "20")?,
        ["upgrade", "--build", release] => {
            upgrade::build_if_missing(&workspace, release)?;
            Findings::new()
        }
        ["upgrade", rounds] => upgrade::run(&workspace, &release::last(&workspace)?, rounds)?,
        ["upgrade", rounds, release] => upgrade::run(&workspace, release, rounds)?,
        _ => return Ok(None),
    };
    Ok(Some(findings))
}

fn report(words: &[&str], findings: &Findings) -> ExitCode {
    for finding in findings {
        eprintln!("{finding}");
    }
    if findings.is_empty() {
        println!("xtask {}: no problems", words.join(" "));
        ExitCode::SUCCESS
    } else {
        eprintln!("xtask {}: {} problems", words.join(" "), findings.len());
        ExitCode::FAILURE
    }
}
