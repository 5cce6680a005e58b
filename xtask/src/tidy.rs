//! Checks of the style: every source file begins with a description, and the links in documents
//! have a target. Long files are reported. `links.rs` checks the links, and `messages.rs` the references in
//! strings.
//!
//! Clippy refuses `todo!`, `unimplemented!`, `dbg!` and `unwrap` (`imports` checks that every
//! package inherits those lints). Here, only comments about unfinished work are refused.

use crate::workspace::Workspace;
use crate::{Failure, Findings, links, messages};

/// Longer files are reported, but are not an error.
const LINES_MAX: usize = 500;

/// Marks of unfinished work, written so that this file does not contain them.
const UNFINISHED: [&str; 3] = [concat!("TO", "DO"), concat!("FIX", "ME"), concat!("XX", "X:")];

/// Runs all checks of this command.
pub(crate) fn check(workspace: &Workspace) -> Result<Findings, Failure> {
    let mut findings = Findings::new();
    for folder in ["crates", "examples", "xtask", "checks/interop"] {
        for file in workspace.files(folder, "rs")? {
            let text = workspace.read(&file)?;
            findings.extend(check_source(&file, &text));
            findings.extend(messages::check(&file, &text, |page| workspace.read(page).ok()));
            let lines = text.lines().count();
            if lines > LINES_MAX && !file.contains("/generated/") {
                println!("note: {file} has {lines} lines: consider splitting it");
            }
        }
    }
    findings.extend(links::check(workspace)?);
    Ok(findings)
}

fn check_source(file: &str, text: &str) -> Findings {
    let mut findings = Findings::new();
    if !text.starts_with("//!") {
        findings.push(format!("{file}: must begin with a `//!` comment that describes it"));
    }
    for (number, line) in text.lines().enumerate() {
        if let Some(word) = UNFINISHED.iter().find(|word| line.contains(**word)) {
            findings.push(format!("{file}:{}: {word}: finish it, or open an issue", number + 1));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::{UNFINISHED, check_source};

    #[test]
    fn a_source_file_begins_with_a_description() {
        assert_eq!(check_source("a.rs", "//! What it is.\nfn a() {}\n"), Vec::<String>::new());
        assert_eq!(check_source("a.rs", "use b;\n").len(), 1);
        assert_eq!(check_source("a.rs", &format!("//! x\n// {}: later\n", UNFINISHED[0])).len(), 1);
    }
}
