//! The files and packages of the workspace.

use crate::Failure;
use std::fs;
use std::path::{Path, PathBuf};

/// The checkout that this program was built from.
pub(crate) struct Workspace {
    root: PathBuf,
}

/// A package of the workspace.
pub(crate) struct Package {
    /// `driftless-raft`.
    pub(crate) name: String,
    /// `crates/raft`, relative to the root.
    pub(crate) folder: String,
    /// Its `Cargo.toml`.
    pub(crate) manifest: toml::Table,
}

impl Workspace {
    /// The workspace that contains this xtask.
    pub(crate) fn here() -> Result<Self, Failure> {
        let own = Path::new(env!("CARGO_MANIFEST_DIR"));
        let root = own.parent().ok_or("xtask has no folder above it")?;
        Ok(Self { root: root.to_path_buf() })
    }

    /// The absolute path of `relative`.
    pub(crate) fn path(&self, relative: &str) -> PathBuf {
        self.root.join(relative)
    }

    /// The folder for build output.
    pub(crate) fn target(&self) -> PathBuf {
        self.root.join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or("target".into()))
    }

    /// Builds the `driftless` command, and returns its path. With the examples, the features of the
    /// dependencies are those of `cargo test`, so that nothing is compiled twice.
    pub(crate) fn build_program(&self) -> Result<PathBuf, Failure> {
        let mut cargo = std::process::Command::new(env!("CARGO"));
        cargo.args(["build", "--workspace", "--bins", "--examples"]);
        cargo.current_dir(&self.root);
        if !cargo.status()?.success() {
            return Err("the workspace does not build".into());
        }
        Ok(self.target().join("debug/driftless"))
    }

    /// The text of a file. The error names the file.
    pub(crate) fn read(&self, relative: &str) -> Result<String, Failure> {
        fs::read_to_string(self.path(relative))
            .map_err(|error| format!("{relative} cannot be read: {error}").into())
    }

    /// Writes a file, and creates its folder.
    pub(crate) fn write(&self, relative: &str, text: &str) -> Result<(), Failure> {
        let path = self.path(relative);
        if let Some(folder) = path.parent() {
            fs::create_dir_all(folder)?;
        }
        fs::write(&path, text)
            .map_err(|error| format!("{relative} cannot be written: {error}").into())
    }

    /// Whether there is such a file or folder.
    pub(crate) fn exists(&self, relative: &str) -> bool {
        self.path(relative).exists()
    }

    /// A manifest, parsed.
    pub(crate) fn manifest(&self, relative: &str) -> Result<toml::Table, Failure> {
        self.read(relative)?
            .parse()
            .map_err(|error| format!("{relative} is not valid TOML: {error}").into())
    }

    /// The packages in `crates/` and `examples/`, and this one, ordered by folder.
    pub(crate) fn packages(&self) -> Result<Vec<Package>, Failure> {
        let mut folders = vec!["xtask".to_owned()];
        let mut homes = vec!["crates".to_owned(), "examples".to_owned()];
        while let Some(home) = homes.pop() {
            for entry in self.entries(&home)? {
                if self.exists(&format!("{entry}/Cargo.toml")) {
                    folders.push(entry);
                } else if home == "crates" && self.path(&entry).is_dir() {
                    // The internal crates of a product.
                    homes.push(entry);
                }
            }
        }
        folders.sort();
        let package = |folder: String| {
            let manifest = self.manifest(&format!("{folder}/Cargo.toml"))?;
            let name = manifest
                .get("package")
                .and_then(|package| package.get("name"))
                .and_then(toml::Value::as_str)
                .ok_or_else(|| format!("{folder}/Cargo.toml names no package"))?
                .to_owned();
            Ok(Package { name, folder, manifest })
        };
        folders.into_iter().map(package).collect()
    }

    /// The files in `folder` and below with this extension, relative to the root and sorted. Build
    /// output, data directories and hidden folders are ignored.
    pub(crate) fn files(&self, folder: &str, extension: &str) -> Result<Vec<String>, Failure> {
        let mut found = Vec::new();
        let mut waiting = vec![folder.to_owned()];
        while let Some(folder) = waiting.pop() {
            for entry in self.entries(&folder)? {
                let path = self.path(&entry);
                let name = entry.rsplit('/').next().unwrap_or(&entry);
                if path.is_dir() {
                    let is_ours = !["target", "driftless-data", "node_modules"].contains(&name);
                    if is_ours && !name.starts_with('.') {
                        waiting.push(entry);
                    }
                } else if path.extension().is_some_and(|it| it == extension) {
                    found.push(entry);
                }
            }
        }
        found.sort();
        Ok(found)
    }

    /// The content of a folder, relative to the root. Empty if the folder does not exist.
    fn entries(&self, folder: &str) -> Result<Vec<String>, Failure> {
        let path = self.path(folder);
        if !path.is_dir() {
            return Ok(Vec::new());
        }
        let mut entries = Vec::new();
        for entry in fs::read_dir(&path)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            entries.push(if folder.is_empty() { name } else { format!("{folder}/{name}") });
        }
        entries.sort();
        Ok(entries)
    }
}

/// Replaces the text between the lines `<!-- begin:NAME -->` and `<!-- end:NAME -->` with `body`.
/// Returns `None` if `text` has no such lines.
pub(crate) fn replace_between(text: &str, name: &str, body: &str) -> Option<String> {
    let begin = format!("<!-- begin:{name} -->\n");
    let end = format!("<!-- end:{name} -->");
    let from = text.find(&begin)? + begin.len();
    let until = from + text[from..].find(&end)?;
    Some(format!("{}{}{}", &text[..from], body, &text[until..]))
}

#[cfg(test)]
mod tests {
    use super::replace_between;

    #[test]
    fn only_the_text_between_the_markers_is_replaced() {
        let text = "a\n<!-- begin:x -->\nold\n<!-- end:x -->\nb\n";
        let new = replace_between(text, "x", "new\n").unwrap();
        assert_eq!(new, "a\n<!-- begin:x -->\nnew\n<!-- end:x -->\nb\n");
        assert_eq!(replace_between(text, "y", "new\n"), None);
    }
}
