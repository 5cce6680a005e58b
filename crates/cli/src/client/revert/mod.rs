//! `revert`: brings keys back as they were at a revision, with ordinary writes.
//!
//! It reads the old keys and the current ones side by side. `plan.rs` decides about each key, `writer.rs` makes the
//! changes, and `tally.rs` counts the results. No state outlives the command, so it can simply be repeated.

mod plan;
mod tally;
mod writer;

use super::Connection;
use super::history::open_backup;
use super::key_output::shown;
use super::key_requests::KeyRange;
use super::pages::{Pages, Source, current_header};
use crate::backup::moment;
use crate::failure::Failure;
use crate::output::{insert_bytes, print, print_each, print_json, print_json_lines};
use crate::time::parse_time;
use clap::Args;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::LeaseClient;
use driftless_etcd_client::{Cluster, Error};
use driftless_server_data::value_file;
use plan::{Change, Outcome, Scope};
use serde_json::Map;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use tally::Tally;

const WHAT: &str = "revert";
/// The limits of a transaction, which are below the defaults of a member.
const BATCH_CHANGES_MAX: usize = 100;
const BATCH_BYTES_MAX: usize = 512 << 10;
const KNOWN_LEASES_MAX: usize = 10_000;

/// Bring back a key, or a range of keys, as it was at a revision
#[derive(Args)]
#[command(after_help = "\
Without --apply, the command only lists what it would change. By default, it creates the keys that
are missing, and leaves all others. It skips locks, a key whose lease has ended, and a key that a
client changes at the same time. If it is interrupted, repeat it.

`driftless history` shows the revision of a mistake. Revert to the revision before that one.

Examples:
  driftless revert --prefix app/ --to-revision 41
  driftless revert --prefix app/ --to-revision 41 --apply
  driftless revert config --to-revision 41 --overwrite --apply
  driftless revert --prefix app/ --backup ./backup --to-time '10 minutes ago'")]
pub(crate) struct RevertArguments {
    #[command(flatten)]
    keys: KeyRange,
    /// Confirm that KEY and RANGE_END are the bounds of a range
    #[arg(long, requires = "range_end")]
    range: bool,
    /// The last revision before the mistake
    #[arg(long, aliases = ["rev", "revision"], value_name = "REVISION", required_unless_present = "to_time")]
    #[arg(value_parser = clap::value_parser!(i64).range(1..))]
    to_revision: Option<i64>,
    /// A time before the mistake, such as '2026-12-21 15:00' or '10 minutes ago'. Needs --backup
    #[arg(long, alias = "time", value_name = "TIME", value_parser = parse_time)]
    #[arg(conflicts_with = "to_revision", requires = "backup")]
    to_time: Option<i64>,
    /// Read the old keys from this directory of `driftless backup run`
    #[arg(long, value_name = "DIRECTORY")]
    backup: Option<PathBuf>,
    /// Accept a backup with another cluster ID, for example from before a restore
    #[arg(long, requires = "backup")]
    from_other_cluster: bool,
    #[command(flatten)]
    scope: Scope,
    /// Make the changes
    #[arg(long)]
    apply: bool,
    #[command(flatten)]
    connection: Connection,
}

pub(super) async fn run(arguments: &RevertArguments) -> Result<(), Failure> {
    if arguments.keys.has_end() && !arguments.range {
        return Err(Failure::usage(
            "two keys are the bounds of a range: add --range to revert all keys between them, or run the \
             command once for each key",
        ));
    }
    arguments.keys.check_order()?;
    let cluster = arguments.connection.cluster()?;
    let header = current_header(&cluster, WHAT, &arguments.keys).await?;
    let (source, revision) = match &arguments.backup {
        Some(directory) => arguments.load_backup(directory, header.cluster_id)?,
        None => arguments.history_of(&cluster, header.revision)?,
    };

    let mut revert = Revert {
        arguments,
        cluster: &cluster,
        old: Pages::new(source, &arguments.keys),
        current: Pages::new(
            Source::Cluster { cluster: &cluster, revision: 0, what: WHAT },
            &arguments.keys,
        ),
        lease_lives: HashMap::new(),
        tally: Tally::new(revision, arguments.apply),
    };
    let result = revert.run().await;

    // After an error, the user must still learn what was written.
    let tally = revert.tally;
    let mut printed = Ok(());
    if result.is_ok() || arguments.apply && tally.changes() > 0 {
        printed = if arguments.connection.json {
            print_json(&tally.json())
        } else {
            print(&tally.text())
        };
    }
    result.and(printed)?;
    if tally.has(Outcome::TooLarge) {
        return Err(Failure::new(
            "revert: put the keys that are too large yourself, or raise --max-request-bytes",
        ));
    }
    if tally.has_found_nothing() {
        return Err(Failure::Absent(format!(
            "revert: no such key existed at revision {revision}. Give the revision before the deletion, and \
             --prefix for a prefix"
        )));
    }
    Ok(())
}

impl RevertArguments {
    fn history_of<'a>(
        &self,
        cluster: &'a Cluster,
        current: i64,
    ) -> Result<(Source<'a>, i64), Failure> {
        let revision = self.to_revision.expect("--to-time needs --backup");
        if revision > current {
            return Err(Failure::new(format!(
                "revert: the cluster has only reached revision {current}"
            )));
        }
        Ok((Source::Cluster { cluster, revision, what: WHAT }, revision))
    }

    fn load_backup(
        &self,
        directory: &Path,
        cluster_id: u64,
    ) -> Result<(Source<'static>, i64), Failure> {
        let backup = open_backup(directory)?;
        if backup.cluster_id().is_some_and(|id| id != cluster_id) && !self.from_other_cluster {
            return Err(Failure::new(format!(
                "revert: {} is the backup of another cluster. If you mean to copy its keys into this one, add \
                 --from-other-cluster",
                directory.display()
            )));
        }
        let moment = moment::find(&backup, self.to_revision, self.to_time, "--to-revision")?;
        let state = backup.load(moment, 0, &value_file::temporary(&std::env::temp_dir()), true)?;
        Ok((Source::Backup(Box::new(state)), moment.revision))
    }
}

struct Revert<'a> {
    arguments: &'a RevertArguments,
    cluster: &'a Cluster,
    old: Pages<'a>,
    current: Pages<'a>,
    /// Whether each recent lease still exists.
    lease_lives: HashMap<i64, bool>,
    tally: Tally,
}

impl Revert<'_> {
    async fn run(&mut self) -> Result<(), Failure> {
        loop {
            let batch = self.next_batch().await.map_err(explain_compaction)?;
            if batch.is_empty() {
                return Ok(());
            }
            if self.arguments.apply {
                writer::write(self.cluster, &batch, &mut self.tally).await?;
            } else {
                for change in &batch {
                    self.tally.count(change.outcome());
                }
                print_changes(&batch, self.arguments.connection.json)?;
            }
        }
    }

    /// The next changes. The keys that need none are counted.
    async fn next_batch(&mut self) -> Result<Vec<Change>, Error> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while batch.len() < BATCH_CHANGES_MAX && bytes < BATCH_BYTES_MAX {
            let next_keys = [self.old.peek().await?, self.current.peek().await?];
            let Some(key) = next_keys.iter().flatten().min() else { break };
            let [was_there, is_there] = next_keys.each_ref().map(|next| next.as_ref() == Some(key));
            let old = if was_there { self.old.take().await? } else { None };
            let current = if is_there { self.current.take().await? } else { None };

            match self.arguments.scope.decide(old, current) {
                Err(outcome) => self.tally.count(outcome),
                Ok(change) if !self.lease_lives(change.lease()).await? => {
                    self.tally.count(Outcome::LeaseEnded);
                }
                Ok(change) => {
                    bytes += change.bytes();
                    batch.push(change);
                }
            }
        }
        Ok(batch)
    }

    async fn lease_lives(&mut self, id: i64) -> Result<bool, Error> {
        if id == 0 {
            return Ok(true);
        }
        if let Some(lives) = self.lease_lives.get(&id) {
            return Ok(*lives);
        }

        let cluster = self.cluster;
        let ask = async |channel| {
            let request = cluster.request(pb::LeaseTimeToLiveRequest { id, keys: false });
            LeaseClient::new(channel).lease_time_to_live(request).await
        };
        let answer = cluster.with_new_login(async || cluster.read(WHAT, &ask).await).await?;
        let lives = answer.into_inner().granted_ttl > 0;
        if self.lease_lives.len() == KNOWN_LEASES_MAX {
            self.lease_lives.clear();
        }
        self.lease_lives.insert(id, lives);
        Ok(lives)
    }
}

fn explain_compaction(error: Error) -> Failure {
    match &error {
        // etcd's API names this refusal only by its text.
        Error::Refused { status, .. } if status.message() == pb::error_texts::COMPACTED => {
            Failure::new(
                "revert: the cluster has compacted that revision. Give --backup with the directory of `driftless backup run`",
            )
        }
        _ => error.into(),
    }
}

fn print_changes(changes: &[Change], json: bool) -> Result<(), Failure> {
    if !json {
        return print_each(changes, |it| {
            format!("{:9}  {}\n", it.verb(), shown(it.key())).into_bytes()
        });
    }
    print_json_lines(changes.iter().map(|change| {
        let mut object = Map::from_iter([("change".to_owned(), change.verb().into())]);
        insert_bytes(&mut object, "key", change.key());
        object
    }))
}
