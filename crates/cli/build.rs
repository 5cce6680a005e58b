//! Puts the files of the page "Watch Raft decide" into the program, for `driftless play`.

use std::error::Error;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs};

/// A link to the built page, `page/dist`. `cargo package` includes the files that it leads to.
const PAGE: &str = "page";

fn main() -> Result<(), Box<dyn Error>> {
    let root = Path::new(&env::var("CARGO_MANIFEST_DIR")?).join(PAGE);
    let mut files = Vec::new();
    println!("cargo::rerun-if-changed={PAGE}");
    find_files(&root, &mut files).map_err(|error| format!("{}: {error}", root.display()))?;
    files.sort();
    let mut table = String::from("&[\n");
    for file in files {
        // Names in URLs have the same separator on all systems.
        let name = file.strip_prefix(&root)?.to_string_lossy().replace('\\', "/");
        let file = file.to_str().ok_or("the path of the page is not in UTF-8")?;
        writeln!(table, "({name:?}, include_bytes!({file:?})),")?;
    }
    table.push(']');
    fs::write(Path::new(&env::var("OUT_DIR")?).join("page.rs"), table)?;
    Ok(())
}

fn find_files(folder: &Path, files: &mut Vec<PathBuf>) -> Result<(), Box<dyn Error>> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            find_files(&entry.path(), files)?;
        } else {
            files.push(entry.path());
        }
    }
    Ok(())
}
