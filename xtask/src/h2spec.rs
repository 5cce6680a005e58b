//! Conformance with HTTP/2: `cargo xtask h2spec`.
//!
//! [h2spec](https://github.com/summerwind/h2spec) is a client that checks how a server reacts, mostly to
//! invalid input. It runs against a member of its own on a loopback port that the system chooses.

use crate::workspace::Workspace;
use crate::{Failure, Findings};
use driftless_harness::{Process, READY, ServerMember, command, initial_cluster};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The newest version that is available as a Go module.
const VERSION: &str = "v2.2.1+incompatible";

/// Cases in which Driftless deliberately reacts in another way: section, title, reason.
const EXCEPTIONS: &[(&str, &str, &str)] = &[
    (
        "http2/3.5",
        "Sends invalid connection preface",
        "the port also serves HTTP/1.1, and refuses the invalid request in that protocol",
    ),
    (
        "http2/5.3.1",
        "Sends HEADERS frame that depend on itself",
        "RFC 9113 deprecates priorities and no longer has this rule: they are ignored",
    ),
    (
        "http2/5.3.1",
        "Sends PRIORITY frame that depend on itself",
        "RFC 9113 deprecates priorities and no longer has this rule: they are ignored",
    ),
];

/// Builds h2spec and a member, and runs all cases.
pub(crate) fn run(workspace: &Workspace) -> Result<Findings, Failure> {
    let folder = workspace.target().join("h2spec");
    let h2spec = install(&folder)?;
    let program = workspace.build_program()?;
    let report = folder.join("report.xml");
    let _ = std::fs::remove_file(&report);
    let (member, data) = (ServerMember::on_loopback("h2spec"), folder.join("data"));
    let _ = std::fs::remove_dir_all(&data);
    let mut serve = command(program);
    serve.arg("serve").args(member.options(&data, &initial_cluster([&member])));
    // Without a limit, the case that exceeds it is skipped.
    let mut process = Process::spawn(serve.arg("--max-concurrent-streams=100"));
    process.expect(READY);
    let (host, port) = member.client_address.split_once(':').ok_or("the address has no port")?;
    // The exit status is ignored, because it also counts the exceptions.
    Command::new(h2spec)
        .args(["--host", host, "--port", port, "--strict"])
        .arg("--junit-report")
        .arg(&report)
        .stdout(Stdio::null())
        .status()?;
    drop(process);
    let cases = parse(&std::fs::read_to_string(&report)?);
    if cases.is_empty() {
        return Err(format!("{} holds no results", report.display()).into());
    }
    let passed = cases.iter().filter(|case| case.failure.is_none()).count();
    println!("{passed} of {} cases pass", cases.len());
    Ok(compare(&cases))
}

/// Builds h2spec, unless it exists.
fn install(folder: &Path) -> Result<PathBuf, Failure> {
    let folder = folder.join(VERSION);
    let program = folder.join("h2spec");
    if program.exists() {
        return Ok(program);
    }
    let mut go = Command::new("go");
    go.arg("install").arg(format!("github.com/summerwind/h2spec/cmd/h2spec@{VERSION}"));
    match go.env("GOBIN", folder).status() {
        Ok(status) if status.success() => Ok(program),
        Ok(status) => Err(format!("NOTHING WAS CHECKED: `go install` of h2spec: {status}").into()),
        Err(error) => Err(format!(
            "NOTHING WAS CHECKED: h2spec is built with Go, and `go` does not start ({error}): install \
             Go 1.27 or newer"
        )
        .into()),
    }
}

/// A case in the report of h2spec.
#[derive(Debug, PartialEq, Eq)]
struct Case {
    section: String,
    title: String,
    /// The expected and the actual result, if the case has failed or was skipped.
    failure: Option<String>,
}

/// Reads a JUnit report as h2spec writes it.
fn parse(report: &str) -> Vec<Case> {
    let attribute = |text: &str, name: &str| {
        let (_, rest) = text.split_once(&format!("{name}=\""))?;
        let (value, _) = rest.split_once('"')?;
        Some(value.replace("&#34;", "\"").replace("&amp;", "&"))
    };
    let case = |text: &str| {
        let failed = |(_, failure): (&str, &str)| failure.split("</").next().map(str::to_owned);
        let failure = text.split_once("<error>").or(text.split_once("<failure>")).and_then(failed);
        let failure = failure.or(text.contains("<skipped").then(|| "skipped".to_owned()));
        Some(Case {
            section: attribute(text, "package")?,
            title: attribute(text, "classname")?,
            failure,
        })
    };
    report.split("<testcase ").skip(1).filter_map(case).collect()
}

/// The cases that failed, and the exceptions that did not.
fn compare(cases: &[Case]) -> Findings {
    let mut findings = Findings::new();
    for Case { section, title, failure } in cases {
        let exception = EXCEPTIONS.iter().find(|(s, t, _)| s == section && t == title);
        match (failure, exception) {
            (Some(failure), None) => {
                findings.push(format!("{section}: {title}: {}", failure.replace('\n', "; ")));
            }
            (Some(_), Some((_, _, reason))) => println!("exception: {section}: {title}: {reason}"),
            (None, Some(_)) => findings.push(format!(
                "{section}: {title}: passes: remove it from the exceptions in xtask/src/h2spec.rs"
            )),
            (None, None) => {}
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::{EXCEPTIONS, compare, parse};

    #[test]
    fn failed_cases_are_found_and_exceptions_must_fail() {
        let (section, title, _) = EXCEPTIONS[0];
        let report = |exception: &str| {
            format!(
                "<testsuite package=\"x\">\n\
                 <testcase package=\"http2/4.2\" classname=\"Sends &#34;x&#34;\" time=\"0.1\"></testcase>\n\
                 <testcase package=\"http2/4.3\" classname=\"Sends y\" time=\"0.1\">\n\
                 <error>GOAWAY\nTimeout</error>\n</testcase>\n\
                 <testcase package=\"{section}\" classname=\"{title}\" time=\"0\">{exception}</testcase>"
            )
        };
        let cases = parse(&report("<error>Timeout</error>"));
        assert_eq!((cases.len(), cases[0].title.as_str()), (3, "Sends \"x\""));
        assert_eq!(compare(&cases), ["http2/4.3: Sends y: GOAWAY; Timeout"]);
        assert_eq!(compare(&parse(&report(""))).len(), 2);
    }
}
