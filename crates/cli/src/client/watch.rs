//! `watch`: prints every change in order.

use super::Connection;
use super::key_output::{kv_json, print_simple};
use super::key_requests::KeyRange;
use crate::failure::Failure;
use crate::output::{print, print_json, readable};
use crate::write_out::is_simple;
use clap::Args;
use driftless_api as pb;
use driftless_client::{Revisions, RevisionsError};
use serde_json::{Map, Value};
use std::fmt::Write as _;

/// Print each change of a key, or of a range of keys
#[derive(Args)]
#[command(after_help = "\
Each change is one line: PUT or DELETE, the revision, the key, the value. If the
connection to a member is lost, the watch continues at another one. No change is
missing or repeated.

Examples:
  driftless watch greeting
  driftless watch --prefix app/ --json
  driftless watch --prefix '' --rev 1    all revisions that are not compacted, then new ones")]
pub(crate) struct WatchArguments {
    #[command(flatten)]
    keys: KeyRange,
    /// Start at this revision [default: now]
    #[arg(long, value_name = "REVISION", default_value_t = 0, hide_default_value = true)]
    rev: i64,
    /// Also print the previous value
    #[arg(long)]
    prev_kv: bool,
    #[command(flatten)]
    connection: Connection,
}

pub(super) async fn watch(arguments: &WatchArguments) -> Result<(), Failure> {
    // `etcdctl watch KEY -- COMMAND` runs a command, which must not be taken for the end of a range.
    if arguments.keys.has_end() && std::env::args_os().nth_back(1).is_some_and(|word| word == "--")
    {
        return Err(Failure::usage("watch runs no command: pipe its output to one"));
    }
    let cluster = arguments.connection.cluster()?;
    let what = format!("watch {}", arguments.keys.name());
    let (key, range_end) = arguments.keys.bounds();
    let watch = pb::WatchCreateRequest {
        key,
        range_end,
        start_revision: arguments.rev,
        prev_kv: arguments.prev_kv,
        progress_notify: true,
        ..Default::default()
    };
    let mut revisions = Revisions::new(&cluster, &*what, watch);
    loop {
        let revision = revisions.next().await.map_err(|error| match error {
            RevisionsError::Compacted { oldest } => Failure::new(format!(
                "{what}: the revisions before {oldest} were compacted\nUse --rev {oldest} or later."
            )),
            RevisionsError::Failed(error) => error.into(),
        })?;
        for event in &revision.events {
            if let Some(kv) = &event.kv {
                arguments.print(event, kv)?;
            }
        }
    }
}

impl WatchArguments {
    fn print(&self, event: &pb::Event, kv: &pb::KeyValue) -> Result<(), Failure> {
        let is_put = event.r#type == pb::EventType::Put as i32;
        if self.connection.json {
            let mut object = Map::new();
            let kind = if is_put { "put" } else { "delete" };
            object.insert("type".to_owned(), Value::from(kind));
            object.insert("kv".to_owned(), kv_json(kv));
            if let Some(previous) = &event.prev_kv {
                object.insert("prev_kv".to_owned(), kv_json(previous));
            }
            return print_json(&object);
        }
        if is_simple() {
            print(if is_put { "PUT\n" } else { "DELETE\n" })?;
            return print_simple(event.prev_kv.iter().chain([kv]));
        }
        let kind = if is_put { "PUT   " } else { "DELETE" };
        let mut line = format!("{kind}  {}  {}", kv.mod_revision, readable(&kv.key));
        if is_put {
            line.push_str("  ");
            line.push_str(&readable(&kv.value));
        }
        if let Some(previous) = &event.prev_kv {
            let previous = readable(&previous.value);
            write!(line, "  (was {previous})").expect("writing to a String");
        }
        line.push('\n');
        print(&line)
    }
}
