//! The program that `cargo xtask seeds` builds with optimisation, and runs.

use driftless_sim::Scenario;
use driftless_workload::search::search;
use std::error::Error;
use std::process::ExitCode;
use std::time::Duration;

#[allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "the clock only ends the search"
)]
fn main() -> Result<ExitCode, Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let has_passed = match &arguments[..] {
        [seed] => {
            let scenario = Scenario::draw(seed.parse()?);
            driftless_workload::run_bank(scenario, Some(|line| println!("{line}")))
                .failure
                .is_none()
        }
        [first, seconds] => {
            let duration = Duration::from_secs(seconds.parse()?);
            let began = std::time::Instant::now();
            let findings = search(first.parse()?, &|_| began.elapsed() < duration);
            println!("{findings}");
            findings.is_good()
        }
        _ => return Err("usage: seeds SEED | seeds FIRST_SEED SECONDS".into()),
    };
    Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
