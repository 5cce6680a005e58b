//! `driftless snapshot status`: checks a snapshot file.

use crate::failure::{Context as _, Failure};
use crate::output::{Table, human_bytes, print, print_json};
use clap::Args;
use driftless_etcd_files::bbolt::Database;
use driftless_etcd_files::snapshot::{Integrity, status, verify_during};
use serde_json::json;
use std::fs::File;
use std::path::PathBuf;

/// Check a snapshot file, and show its revision and size
#[derive(Args)]
#[command(after_help = "\
Reads the whole file. The exit code is 1 if it is damaged. HASH is the same as in
`etcdutl snapshot status`.

Example:
  driftless snapshot status backup.db")]
pub(crate) struct StatusArguments {
    /// The snapshot file
    file: PathBuf,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: &StatusArguments) -> Result<(), Failure> {
    let path = arguments.file.display();
    let file = File::open(&arguments.file).context(format!("cannot read {path}"))?;
    let checked = file.try_clone().context(format!("cannot read {path}"))?;
    let read = || status(&Database::open(file).context(&path)?).context(&path);
    let (integrity, found) =
        verify_during(&checked, read).context(format!("cannot read {path}"))?;
    if integrity == Integrity::Damaged {
        return Err(Failure::new(format!("{path} is damaged: it does not match its checksum")));
    }
    let found = found?;
    let has_checksum = integrity == Integrity::Verified;
    if arguments.json {
        return print_json(&json!({
            "hash": found.hash,
            "revision": found.revision,
            "totalKey": found.key_count,
            "totalSize": found.database_bytes,
            "hasChecksum": has_checksum,
        }));
    }
    let mut table = Table::new(["HASH", "REVISION", "KEYS", "SIZE", "CHECKSUM"]);
    table.row([
        format!("{:x}", found.hash),
        found.revision.to_string(),
        found.key_count.to_string(),
        human_bytes(found.database_bytes),
        if has_checksum { "correct" } else { "none" }.to_owned(),
    ]);
    print(&table.render(""))
}
