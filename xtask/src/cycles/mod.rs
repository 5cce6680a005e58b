//! Refuses import cycles between the files of a package.
//!
//! A file imports another if it names that file's module or one of its items, in a `use`, a
//! `pub use` or a path in the code. A re-exported name counts for the file that defines it, and the file
//! that re-exports it must not import the user. A child
//! is a part of its parent, so it may use the items that its enclosing modules define. All other
//! imports, also those from a parent to its child, must not form a cycle. `mod` declarations, method
//! calls, comments, doc links and code under `#[cfg(test)]` are not imports. Whole files
//! under that attribute are checked like all others.

mod modules;
mod resolve;
#[cfg(test)]
mod tests;

use crate::workspace::Workspace;
use crate::{Failure, Findings};
use modules::{Mention, Modules};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write as _;

/// A place where the file `from` names something of the file `to`.
#[derive(Clone, Copy)]
struct Import<'a> {
    from: &'a str,
    to: &'a str,
    mention: &'a Mention,
}

/// The imports of each file.
type Imports<'a> = BTreeMap<&'a str, Vec<Import<'a>>>;

/// Checks the library and the program of every package.
pub(crate) fn check(workspace: &Workspace) -> Result<Findings, Failure> {
    let mut findings = Findings::new();
    for package in workspace.packages()? {
        for root in ["lib.rs", "main.rs"] {
            let folder = format!("{}/src", package.folder);
            if workspace.exists(&format!("{folder}/{root}")) {
                let modules = modules::read(&folder, root, &|file| workspace.read(file))?;
                findings.extend(cycles(&modules));
            }
        }
    }
    Ok(findings)
}

/// Describes cycles until each file that is part of a cycle has appeared in one.
fn cycles(modules: &Modules) -> Findings {
    let (imports, re_exported) = imports(modules);
    let mut findings = Findings::new();
    let mut reported = BTreeSet::new();
    for file in imports.keys() {
        if !reported.contains(file)
            && let Some(cycle) = shortest_cycle(&imports, file)
        {
            reported.extend(cycle.iter().map(|import| import.from));
            findings.push(describe(&cycle));
        }
    }

    // Longer chains through such files would only show that two folders use parts of each other.
    for import in re_exported {
        let mut of_exporter = imports.get(import.to).into_iter().flatten();
        if let Some(back) = of_exporter.find(|back| back.to == import.from)
            && reported.insert(import.from)
        {
            findings.push(describe(&[import, *back]));
        }
    }
    findings
}

/// The imports from the files that define the items, and those from the files that re-export them.
fn imports(modules: &Modules) -> (Imports<'_>, Vec<Import<'_>>) {
    let mut imports = Imports::new();
    let mut re_exported = Vec::new();
    for (path, module) in modules {
        for mention in &module.mentions {
            let targets = resolve::named_modules(modules, path, &mention.path);
            for target in &targets {
                let import = Import { from: &module.file, to: &modules[target].file, mention };
                let is_enclosing = path.starts_with(target);
                if is_enclosing || import.from == import.to {
                    continue;
                }
                if Some(target) == targets.last() {
                    imports.entry(import.from).or_default().push(import);
                } else {
                    re_exported.push(import);
                }
            }
        }
    }
    (imports, re_exported)
}

/// Searches breadth-first for a chain of imports from `start` back to `start`.
fn shortest_cycle<'a>(imports: &Imports<'a>, start: &str) -> Option<Vec<Import<'a>>> {
    let mut visited = BTreeSet::new();
    let mut chains = VecDeque::from([Vec::<Import>::new()]);
    while let Some(chain) = chains.pop_front() {
        let file = chain.last().map_or(start, |import| import.to);
        for import in imports.get(file).into_iter().flatten() {
            if visited.insert(import.to) {
                let mut longer = chain.clone();
                longer.push(*import);
                if import.to == start {
                    return Some(longer);
                }
                chains.push_back(longer);
            }
        }
    }
    None
}

fn describe(cycle: &[Import]) -> String {
    let mut text = "import cycle: move one of these items to a file below its users".to_owned();
    for Import { from, to, mention } in cycle {
        let path = mention.path.join("::");
        let _ = write!(text, "\n  {from}:{}: imports `{path}` from {to}", mention.line);
    }
    text
}
