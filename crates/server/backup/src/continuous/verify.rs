//! Checks a whole continuous backup without restoring it, also while it is written.

use super::digest::KeyDigests;
use super::directory::{BackupDirectory, Moment, Scan, SnapshotFile};
use crate::BackupError;
use driftless_etcd_files::schema;
use std::path::Path;

impl BackupDirectory {
    /// Reads all files. Returns what keeps any moment from being restored: a damaged or missing file,
    /// or a log that does not lead from one snapshot to the next.
    pub fn verify(&self) -> Vec<String> {
        let mut problems = Vec::new();
        let mut report = |path: &Path, problem: String| {
            // Old files are deleted meanwhile, each snapshot before its log.
            if path.exists() {
                problems.push(problem);
            }
        };
        for log in &self.unreadable {
            report(&log.path, log.error.to_string());
        }
        let mut logged_until_ms = None;
        for log in &self.logs {
            match log.scan(|_| true) {
                Ok(Scan { last, damage }) => {
                    logged_until_ms = Some(last.time_ms);
                    if let Some(damage) = damage {
                        report(&log.path, damage.to_string());
                    }
                }
                Err(error) => report(&log.path, error.to_string()),
            }
        }
        for (n, (log, next)) in self.logs.iter().zip(self.logs.iter().skip(1)).enumerate() {
            if !next.follows_previous && self.damage_after(Some(n)).is_none() {
                report(&log.path, format!("the file before {} is missing", next.path.display()));
            }
        }
        let mut expected = None;
        for (n, snapshot) in self.snapshots.iter().enumerate() {
            match self.verify_snapshot(snapshot, expected.take(), self.snapshots.get(n + 1)) {
                Ok(digest) => expected = digest,
                // Reported above.
                Err(BackupError::MissingRevisions { damage: Some(_), .. }) => {}
                Err(error) => report(&snapshot.path, error.to_string()),
            }
        }
        // A log file is begun after each snapshot. The backup may have stopped before the last one.
        let continued_ms = self.snapshots.iter().rev().nth(1).map_or(0, |it| it.moment.time_ms);
        if problems.is_empty() && !self.snapshots.is_empty() && logged_until_ms < Some(continued_ms)
        {
            problems.push(format!("the last log files of {} are missing", self.path().display()));
        }
        let last_period = self.logs.iter().rposition(|log| !log.header.is_continuation);
        if self.snapshots.last().is_none_or(|last| self.period_of(last) != last_period) {
            let shown = self.path().display();
            problems.push(format!("{shown} contains no snapshot for its last revisions"));
        }
        problems
    }

    /// The last moment, or the reason why it cannot be restored. It assumes that the files are intact.
    pub fn last_restorable(&self) -> Result<Moment, String> {
        let last = self.last().map_err(|error| error.to_string())?;
        if self.has_users_at(last).map_err(|error| error.to_string())? {
            return Ok(last);
        }
        Err(format!(
            "the last moment, with revision {}, cannot be restored: the users or roles have changed, and no snapshot has \
             them yet. A running backup soon saves one, unless its disk is full",
            last.revision
        ))
    }

    /// Checks a snapshot against the digest of the log before it, and follows the log after it.
    /// Returns the digest that the next snapshot must have.
    fn verify_snapshot(
        &self,
        snapshot: &SnapshotFile,
        expected: Option<u64>,
        next: Option<&SnapshotFile>,
    ) -> Result<Option<u64>, BackupError> {
        let file = snapshot.open()?;
        file.users()?;
        file.read(schema::leases)?;
        let mut keys = KeyDigests::of(&file, i64::MAX)?;
        if expected.is_some_and(|expected| expected != keys.digest()) {
            return Err(BackupError::Contradiction(snapshot.path.clone()));
        }
        let period = self.period_of(snapshot);
        let files = self.logs.iter().enumerate().skip(period.unwrap_or(0));
        let files = files.take_while(|(n, log)| log.header.is_continuation || Some(*n) == period);
        let Some((_, last_file)) = files.last() else { return Ok(None) };
        let next =
            next.filter(|next| self.period_of(next) == period).map(|next| next.moment.revision);
        let revision = match next {
            Some(next) if next < last_file.header.first_revision => next,
            // The log may be behind the next snapshot.
            _ => last_file.scan(|_| true)?.last.revision.min(next.unwrap_or(i64::MAX)),
        };
        let until = Moment { revision, time_ms: i64::MIN };
        self.read(snapshot.moment, until, &mut |entry, is_later| {
            if is_later { keys.add(&entry.record.changes()?) } else { Ok(()) }
        })?;
        Ok((next == Some(revision)).then(|| keys.digest()))
    }
}
