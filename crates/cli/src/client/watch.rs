//! `watch`: prints every change in order.

use super::Connection;
use super::key_output::{event_json, event_line, print_simple};
use super::key_requests::KeyRange;
use crate::failure::Failure;
use crate::output::{print, print_json};
use crate::write_out::is_simple;
use clap::Args;
use driftless_etcd_api as pb;
use driftless_etcd_client::{Revisions, RevisionsError};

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
            RevisionsError::Compacted { oldest } if oldest < arguments.rev => Failure::new(format!(
                "{what}: revision {} is far in the future, and may belong to another history\nThe cluster is at revision {oldest}.",
                arguments.rev
            )),
            RevisionsError::Compacted { oldest } => Failure::new(format!(
                "{what}: the revisions before {oldest} were compacted\nUse --rev {oldest} or later."
            )),
            RevisionsError::Failed(error) => error.into(),
        })?;
        for event in &revision.events {
            print_event(event, arguments.connection.json)?;
        }
    }
}

fn print_event(event: &pb::Event, json: bool) -> Result<(), Failure> {
    if json {
        print_json(&event_json(event))
    } else if is_simple() {
        print(if event.r#type == pb::EventType::Put as i32 { "PUT\n" } else { "DELETE\n" })?;
        print_simple(event.prev_kv.iter().chain(&event.kv))
    } else {
        print(&(event_line(event) + "\n"))
    }
}
