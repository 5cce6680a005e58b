//! Collects the rules of the paper from `docs/learners/paper.tsv`, and the lines that carry them
//! out from the comments `// Rule AE.3: …` in the sources. So the page always names the current
//! line.

use std::error::Error;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs};

const RULES: &str = "docs/learners/paper.tsv";
const SOURCES: [&str; 2] = ["crates/raft/src", "crates/node/src"];

fn main() -> Result<(), Box<dyn Error>> {
    let root = Path::new(&env::var("CARGO_MANIFEST_DIR")?).join("../..");
    let mut files = Vec::new();
    for folder in SOURCES {
        println!("cargo::rerun-if-changed=../../{folder}");
        find_sources(&root, Path::new(folder), &mut files)?;
    }
    files.sort();
    println!("cargo::rerun-if-changed=../../{RULES}");
    let mut table = String::from("&[\n");
    for line in fs::read_to_string(root.join(RULES))?.lines().skip(1) {
        let [id, part, text, _] = line.split('\t').collect::<Vec<_>>()[..] else {
            return Err(format!("{RULES}: not four columns: {line}").into());
        };
        let Some((file, line, code)) = find_citation(&root, &files, id)? else {
            return Err(format!("no source file contains the comment `// Rule {id}:`").into());
        };
        writeln!(
            table,
            "Rule {{ id: {id:?}, part: {part:?}, text: {text:?}, file: {file:?}, line: {line}, \
             code: {code:?} }},"
        )?;
    }
    table.push(']');
    fs::write(Path::new(&env::var("OUT_DIR")?).join("rules.rs"), table)?;
    Ok(())
}

fn find_sources(
    root: &Path,
    folder: &Path,
    files: &mut Vec<PathBuf>,
) -> Result<(), Box<dyn Error>> {
    for entry in fs::read_dir(root.join(folder))? {
        let entry = entry?;
        let path = folder.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            find_sources(root, &path, files)?;
        } else {
            files.push(path);
        }
    }
    Ok(())
}

/// A file, the number of a line, and its text.
type Citation = (String, usize, String);

/// The file, and the first line of code after the comment that cites the rule.
fn find_citation(
    root: &Path,
    files: &[PathBuf],
    id: &str,
) -> Result<Option<Citation>, Box<dyn Error>> {
    let citation = format!("// Rule {id}:");
    for file in files {
        let text = fs::read_to_string(root.join(file))?;
        let lines = text.lines().enumerate();
        let mut after = lines.skip_while(|(_, line)| !line.trim_start().starts_with(&citation));
        if let Some((at, code)) = after.find(|(_, line)| !line.trim_start().starts_with("//")) {
            // Separators are the same on all systems, because the path becomes a link.
            let file = file.to_string_lossy().replace('\\', "/");
            return Ok(Some((file, at + 1, code.trim().to_owned())));
        }
    }
    Ok(None)
}
