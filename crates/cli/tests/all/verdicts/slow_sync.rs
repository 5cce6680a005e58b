//! A slow disk for one member.

use crate::common::succeeded;
use std::fs;
use std::process::Command;
use tempfile::TempDir;

/// The folder with the library, and with the file that says how slow the disk is.
pub(super) struct SlowSync(TempDir);

impl SlowSync {
    pub(super) fn new() -> Self {
        let home = tempfile::tempdir().expect("temporary directory");
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/all/verdicts/slow_sync.c");
        let mut cc = Command::new("cc");
        cc.args(["-shared", "-fPIC", source, "-o"]).arg(home.path().join("library"));
        succeeded(&cc.output().expect("the build needs a C compiler too"));
        Self(home)
    }

    /// Applies to the files of this program whose paths contain `files`.
    pub(super) fn apply_to(&self, program: &mut Command, files: &str) {
        program.env("LD_PRELOAD", self.0.path().join("library"));
        program.env("SLOW_SYNC", self.0.path().join("delay")).env("SLOW_FILES", files);
    }

    pub(super) fn set_ms(&self, delay_ms: u32) {
        fs::write(self.0.path().join("delay"), delay_ms.to_string()).expect("temporary directory");
    }
}
