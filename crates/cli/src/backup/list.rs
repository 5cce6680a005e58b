//! `driftless backup list`: the moments that can be restored.

use crate::failure::Failure;
use crate::output::{Table, print, print_json};
use crate::time::format_time;
use clap::Args;
use driftless_backup::continuous::{BackupDirectory, Moment, MomentError, Span};
use serde_json::{Value, json};
use std::path::PathBuf;

/// Show which moments can be restored
#[derive(Args)]
#[command(after_help = "\
Each line is a period without gaps. The command reads only the last file of each period:
`driftless backup verify` reads all files.

Example:
  driftless backup list ./backup")]
pub(crate) struct ListArguments {
    /// The directory of the backup
    directory: PathBuf,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: &ListArguments) -> Result<(), Failure> {
    let directory = BackupDirectory::open(&arguments.directory)?;
    print_periods(arguments, directory.spans()?)?;
    match directory.last() {
        Err(error @ MomentError::Damaged { .. }) => Err(Failure::new(error.to_string())),
        _ => Ok(()),
    }
}

fn print_periods(arguments: &ListArguments, spans: Vec<Span>) -> Result<(), Failure> {
    if arguments.json {
        let moment = |Moment { revision, time_ms }: Moment| json!({ "revision": revision, "time": format_time(time_ms) });
        let spans = spans
            .iter()
            .map(|span| json!({ "first": moment(span.first), "last": moment(span.last) }));
        return print_json(&json!({ "periods": spans.collect::<Vec<Value>>() }));
    }
    if spans.is_empty() {
        let shown = arguments.directory.display();
        return Err(Failure::new(format!("{shown} contains no complete backup")));
    }
    let mut table = Table::new(["FIRST REVISION", "TIME", "LAST REVISION", "TIME"]);
    for span in spans {
        let [first, last] = [span.first, span.last];
        let (from, until) = (format_time(first.time_ms), format_time(last.time_ms));
        table.row([first.revision.to_string(), from, last.revision.to_string(), until]);
    }
    print(&table.render(""))
}
