//! Hands back a member whose takeover has not ended: etcd continues with its own files.

use super::{HandBackError, translate_entries};
use crate::{BackupError, EtcdMember};
use driftless_etcd_files::wal::HardState;
use driftless_server_data::data_dir::{EtcdDir, HandBack};
use driftless_server_data::stopped::StoppedMember;
use driftless_takeover::Rollback;
use std::io;

const MUST_FINISH: &str = "the migration was interrupted at a moment that etcd's files cannot express. \
    Start Driftless on this member and on a majority, wait until this member is healthy, stop it, and \
    repeat the command. If etcd already serves on a majority, you can also replace this member \
    (\"If the migration does not finish\" in docs/operators/migration.md)";

/// Writes the promises of the member to etcd's log, and removes the fence. Every step can be repeated.
pub(super) fn reopen(directory: &EtcdDir, change: &HandBack) -> Result<(), HandBackError> {
    let mut node_last = None;
    if directory.has_promised().map_err(HandBackError::Open)? {
        let log = directory.log(Some(change.wal_directory()));
        // The caller holds the lock of these files.
        let etcd = EtcdMember::open_beside_etcd(&directory.database(), &log);
        let etcd = etcd.map_err(|error| match error {
            BackupError::Wal(_) => io::Error::other(format!("{error}. Use etcd's --wal-dir")),
            _ => io::Error::other(error),
        })?;
        let files = directory.files(etcd.summary()).map_err(HandBackError::Open)?;
        let Rollback::Reopen { term, appends } = files.rollback() else {
            return Err(HandBackError::Unsupported(MUST_FINISH));
        };
        let mut entries = Vec::new();
        if appends {
            let mut node = StoppedMember::open(&directory.node_files())?;
            // The first snapshot stands for an entry without a request.
            entries.push(super::log_entry(node.applied(), Vec::new()));
            translate_entries(&mut node, |entry| {
                entries.push(entry);
                Ok(())
            })?;
            entries.retain(|entry| entry.index > etcd.last.1);
        }
        let before = etcd.log.hard_state;
        if term > before.term || !entries.is_empty() {
            // A vote for itself keeps etcd from granting one in this term.
            let vote = if term > before.term { etcd.log.metadata.node_id } else { before.vote };
            driftless_etcd_files::wal::writer::append(
                &log,
                &entries,
                HardState { term, vote, ..before },
            )?;
        }
        node_last = files.node.map(|node| node.last);
    }
    directory.leave_cluster(node_last)?;
    Ok(directory.remove_fence()?)
}
