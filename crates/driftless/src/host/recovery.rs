//! The recovery after a majority is lost for good: of some groups in a running cluster, or of all hosts.

use super::error::GroupError;
use super::handle::Host;
use super::log_thread::default_log_options;
use super::tasks::for_each_group;
use super::view::View;
use crate::admin::protocol::AdminError::{self, Refused, Unavailable};
use crate::storage::disk::RealDisk;
use crate::storage::whole_file;
use crc32c::crc32c;
use driftless_host::{
    Files, GroupDisk, METADATA_GROUP, RecoveryPlan, Reply, Salvage, State, name_hosts, summarise,
};
use driftless_node::log::{Log, OpenError, Opened, Options};
use driftless_node::raft::GroupId;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::Instant;

const STOP_OLD_HOSTS: &str = "First make sure that the missing hosts are stopped, and never start again with their old disks. \
    Together they could still acknowledge commands, which would be lost.";

/// How long a command waits for a survivor, whose host may fail too. The recovery continues afterwards.
const SURVIVOR_TIMEOUT: Duration = Duration::from_secs(30);

type Plans = BTreeMap<GroupId, Result<RecoveryPlan, String>>;

impl Host {
    /// Describes the recovery of all groups without a majority, or of `only` one group.
    pub(super) async fn describe_recovery(
        &self,
        only: Option<GroupId>,
    ) -> Result<String, AdminError> {
        let plans = self.plan_recovery(only).await?;
        let mut text = describe(&plans);
        let code = crc32c(text.as_bytes());
        if plans.values().any(Result::is_ok) {
            let _ = writeln!(
                text,
                "\nNothing was changed. {STOP_OLD_HOSTS}\nThen repeat this command with --confirm {code}."
            );
        }
        Ok(text)
    }

    /// Recovers these groups, if `code` is that of the current description, and waits until they serve.
    pub(super) async fn recover(
        &self,
        only: Option<GroupId>,
        code: u32,
    ) -> Result<String, AdminError> {
        let plans = self.plan_recovery(only).await?;
        let text = describe(&plans);
        if !plans.is_empty() && code != crc32c(text.as_bytes()) {
            return Err(Refused("the code does not match the current plan, so nothing was changed: repeat the command without --confirm".into()));
        }
        let mut errors = BTreeMap::new();
        let mut work = Vec::new();
        for (group, plan) in plans {
            match plan {
                Ok(plan) => work.push((group, self.clone().recover_group(group, plan))),
                Err(why) => _ = errors.insert(group, why),
            }
        }
        errors.extend(for_each_group(work).await?);
        if !errors.is_empty() {
            return Err(Refused(format!(
                "some groups are not recovered:\n{}\nThe plan was:\n{text}",
                summarise(&errors)
            )));
        }
        Ok(text + "Done. `driftless app status` shows when all groups are whole again.\n")
    }

    async fn plan_recovery(&self, only: Option<GroupId>) -> Result<Plans, AdminError> {
        if self.refresh_metadata().await.is_err() {
            return Err(Unavailable("this host reaches no majority of the hosts. If that majority is lost for good, use `driftless app recover-hosts`".into()));
        }
        self.wait_for_version().await?;
        Ok(self.survey().await?.plan_recoveries(only))
    }

    async fn recover_group(self, group: GroupId, plan: RecoveryPlan) -> Result<(), GroupError> {
        let applied = self.metadata.propose(plan.command.encode(), self.deadline()).await?;
        if Reply::decode(&applied.reply) != Reply::Done {
            return Err(GroupError::Incomplete(
                "it has changed meanwhile: repeat the command".into(),
            ));
        }
        log::warn!("an operator has recovered group {}: it {}", group.0, plan.survivor);
        let serves = |_: &View, metadata: &State| {
            !metadata.group(group).is_ok_and(|record| record.recoveries.survivor.is_some())
        };
        self.wait_until(Instant::now() + SURVIVOR_TIMEOUT, serves).await.map_err(|_| {
            GroupError::Incomplete(
                "its survivor has not taken over yet: see `driftless app status`".into(),
            )
        })
    }
}

/// One line for each group, because the operator must be able to find all groups that may lose commands.
fn describe(plans: &Plans) -> String {
    if plans.is_empty() {
        return "No group needs a recovery.\n".into();
    }
    let mut text = String::new();
    for (group, plan) in plans {
        let _ = match plan {
            Ok(plan) => writeln!(
                text,
                "group {}: {}; afterwards on {}{}",
                group.0,
                plan.survivor,
                name_hosts(&plan.hosts),
                if plan.has_fewer_voters { ", with FEWER VOTERS" } else { "" }
            ),
            Err(why) => writeln!(text, "group {}: CANNOT be recovered now: {why}", group.0),
        };
    }
    text
}

/// Writes a backup of the data in the `directories` of stopped hosts to `file`. Returns a report for the operator.
pub fn recover_hosts(directories: &[PathBuf], file: &Path) -> Result<String, AdminError> {
    let open = |directory: &PathBuf| {
        open_stopped_host(directory)
            .map_err(|why| Refused(format!("{}: {why}", directory.display())))
    };
    let logs = directories.iter().map(open).collect::<Result<_, _>>()?;
    let salvage = Salvage::plan(logs).map_err(|error| Refused(error.to_string()))?;
    let write = |file: &std::fs::File| {
        let mut out = BufWriter::new(file);
        salvage.write(getrandom::u64()?, &mut out)?;
        out.flush()
    };
    // The file could be the last backup, or a part of the surviving data.
    let written = if file.exists() {
        Err(io::Error::other("it exists: remove it, or choose another name"))
    } else {
        whole_file::write(file, write)
    };
    written.map_err(|error| Refused(format!("cannot write {}: {error}", file.display())))?;

    let mut text = String::new();
    let mut complete = 0;
    let mut lost = 0;

    for (group, survivor) in salvage.groups() {
        match survivor {
            Some(survivor) if !survivor.may_lose_commands() => {
                complete += 1;
                if !survivor.conflicts.is_empty() {
                    _ = writeln!(text, "group {}: {survivor}", group.0);
                }
            }
            Some(survivor) => _ = writeln!(text, "group {}: {survivor}", group.0),
            None => {
                lost += 1;
                _ = writeln!(
                    text,
                    "group {}: LOST, because none of these hosts has usable data of it",
                    group.0
                );
            }
        }
    }
    if salvage.of_metadata.may_lose_commands() {
        text += "Groups that were created last may be missing, and groups that were deleted last may return.\n";
        text += "These hosts may also have missed a `recover-groups`. This report holds only for groups that were not recovered without them.\n";
    }
    let _ = writeln!(
        text,
        "Groups that lose no command: {complete}. Groups that may lose commands: {}. Groups that are lost: {lost}. {} has the surviving data.\n\n{STOP_OLD_HOSTS}\n\
         Then run `driftless app restore` with this file and an empty data directory, on each host of the new cluster.",
        salvage.groups().count() - complete - lost,
        file.display()
    );
    Ok(text)
}

fn open_stopped_host(directory: &Path) -> Result<(Files, Opened<GroupDisk>), String> {
    let no_host = || "it is not the data directory of a host".to_owned();
    if !RealDisk::is_at(directory) || RealDisk::locate(directory) != directory {
        return Err(no_host());
    }
    let open = || {
        let files = Files::open(RealDisk::open(directory)?)?;
        let options =
            Options { drawn: getrandom::u64().map_err(io::Error::from)?, ..default_log_options() };
        Ok((Log::open(files.for_log(), None, options)?, files))
    };
    match open() {
        Ok((opened, files))
            if opened.groups.last().is_some_and(|last| last.group == METADATA_GROUP) =>
        {
            Ok((files, opened))
        }
        Ok(_) | Err(OpenError::NotFound) => Err(no_host()),
        Err(OpenError::Locked) => {
            Err("it is in use: stop its host, and name each directory only once".into())
        }
        Err(OpenError::Damaged(damage)) => {
            Err(format!("its log is damaged ({damage}): repeat the command without this directory"))
        }
        Err(error) => Err(error.to_string()),
    }
}
