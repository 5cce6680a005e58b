//! The interface of a product as lines of text, and its comparison with the record of the last release.
//!
//! The tests of the server and of the library both include this file. `../README.md` describes the
//! records beside it.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// If this variable has the commit of a release, the tests also write the record of that release.
const RECORD_VARIABLE: &str = "DRIFTLESS_TEST_RECORD";

/// The lines that a test has seen, and those that it must see.
pub(crate) struct Record {
    pub(crate) seen: BTreeSet<String>,
    pub(crate) released: BTreeSet<String>,
    /// The file to write, if a release is being recorded.
    pub(crate) new_file: Option<PathBuf>,
}

impl Record {
    /// Reads the record of `product`. While a release is being recorded, that is the record of the previous one.
    pub(crate) fn of(product: &str) -> Self {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../checks/released/interface");
        let commit = std::env::var(RECORD_VARIABLE).ok();
        let new_file = commit.map(|commit| folder.join(format!("{product}-{commit}.txt")));
        let mut released = BTreeSet::new();
        for entry in fs::read_dir(&folder).expect("the folder of the records") {
            let entry = entry.expect("a readable folder");
            let is_record = entry.file_name().to_string_lossy().starts_with(&format!("{product}-"));
            if is_record && Some(entry.path()) != new_file {
                let text = fs::read_to_string(entry.path()).expect("a readable record");
                released.extend(text.lines().map(str::to_owned));
            }
        }
        assert!(
            new_file.is_some() || !released.is_empty(),
            "no release of the {product} is recorded"
        );
        Self { seen: BTreeSet::new(), released, new_file }
    }

    /// Adds the type of each metric in a text of Prometheus' format, and the label names of each series.
    pub(crate) fn add_metrics(&mut self, text: &str) {
        for line in text.lines().filter(|line| !line.is_empty()) {
            if let Some(name_and_type) = line.strip_prefix("# TYPE ") {
                self.seen.insert(format!("metric {name_and_type}"));
            } else if !line.starts_with('#') {
                let (name, labels) = line.split_once(['{', ' ']).expect("a name and a value");
                self.seen.insert(format!("series {name}"));
                // Label names and label values alternate between the quotation marks.
                let labels = labels.replace("\\\\", "").replace("\\\"", "");
                for label in labels.split('"').step_by(2).filter_map(|it| it.strip_suffix('=')) {
                    self.seen.insert(format!("series {name} {}", label.trim_start_matches(',')));
                }
            }
        }
    }

    /// Fails if a released line was not seen. Otherwise it writes the new record, if there is one.
    #[track_caller]
    pub(crate) fn finish(self) {
        let missing: Vec<&str> = self.released.difference(&self.seen).map(String::as_str).collect();
        assert!(
            missing.is_empty(),
            "these parts of a released interface are missing, or have another type:\n{}",
            missing.join("\n")
        );
        if let Some(file) = self.new_file {
            let lines: Vec<String> = self.seen.into_iter().collect();
            fs::write(file, lines.join("\n") + "\n").expect("a writable folder");
        }
    }
}
