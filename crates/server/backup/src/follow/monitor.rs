//! Reports how far the standby is, and determines when the switch is due.

use super::compare::compare;
use super::event::FollowEvent;
use super::leases::Leases;
use super::load::copy_users;
use super::source::{AuthVersion, Source, auth_version};
use super::switch::Switching;
use super::target::Target;
use crate::Backup;
use crate::copy_error::CopyError;
use std::mem::{Discriminant, discriminant};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often the revisions are compared.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How often leases and users are compared.
const LEASES_INTERVAL: Duration = Duration::from_secs(5);
/// How often the standby is compacted like the source.
const COMPACTION_INTERVAL: Duration = Duration::from_secs(60);
/// The clients of the source count as stopped after this time without a change.
const QUIET_TIME: Duration = Duration::from_secs(3);
/// How often the same state is reported.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// Comparing all keys takes at most this fraction of the time.
const COMPARISON_SHARE: u32 = 20;
/// The session ends if this many checks in a row get no answer.
const ATTEMPTS: u32 = 3;

/// Both clusters have the same state.
pub(super) struct Equal {
    pub(super) revision: i64,
    /// The number of keys.
    pub(super) keys: u64,
}

/// Compares the clusters regularly.
pub(super) struct Monitor<'a> {
    source: &'a Source<'a>,
    target: &'a Target<'a>,
    switching: &'a Switching,
    leases: Leases<'a>,
    /// The copied users and roles.
    users: Option<AuthVersion>,
    /// The revision of the source, and since when it has been the same.
    source_revision: i64,
    quiet_since: Instant,
    /// Whether the standby had this revision at the last check.
    is_in_step: bool,
    /// The revision at which all keys were equal, and their number.
    compared: Option<(i64, u64)>,
    next_comparison: Instant,
    next_leases: Instant,
    next_compaction: Instant,
    reported: Option<(Discriminant<FollowEvent>, Instant)>,
}

impl<'a> Monitor<'a> {
    pub(super) fn new(
        source: &'a Source<'a>,
        target: &'a Target<'a>,
        switching: &'a Switching,
    ) -> Self {
        let now = Instant::now();
        Self {
            source,
            target,
            switching,
            leases: Leases::new(source, target),
            users: None,
            source_revision: 0,
            quiet_since: now,
            is_in_step: false,
            compared: None,
            next_comparison: now,
            next_leases: now,
            next_compaction: now,
            reported: None,
        }
    }

    /// Whether to switch as soon as both clusters are equal.
    fn switches(&self) -> bool {
        self.switching.choice.is_some()
    }

    /// Checks that the source has the history that earlier sessions have copied.
    pub(super) async fn resume(&mut self) -> Result<(), CopyError> {
        let (copied, latest) = (self.target.revision(), self.source.revision().await?);
        if latest < copied {
            return Err(CopyError::SourceRestored { copied, latest });
        }
        let keys = compare(self.source.cluster(), self.target.cluster(), copied).await?;
        self.compared = keys.map(|keys| (copied, keys));
        // Another history may have other users with the same version.
        copy_users(self.target, self.source.snapshot(Backup::users_of_snapshot).await?).await
    }

    /// Ends when the switch is due, or with an error that ends the session.
    pub(super) async fn run(&mut self) -> Result<Equal, CopyError> {
        let mut unanswered = 0;
        loop {
            match self.check().await {
                Ok(Some(equal)) => return Ok(equal),
                Ok(None) => unanswered = 0,
                Err(error) if error.is_unanswered() && unanswered + 1 < ATTEMPTS => unanswered += 1,
                Err(failure) => return Err(failure),
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Compares the clusters. Returns their state if the switch is due.
    async fn check(&mut self) -> Result<Option<Equal>, CopyError> {
        let revision = self.source.revision().await?;
        if revision != self.source_revision {
            if self.switches() && self.is_in_step {
                return Err(CopyError::StillWriting { from: self.source_revision, to: revision });
            }
            (self.source_revision, self.quiet_since) = (revision, Instant::now());
        }
        self.is_in_step = self.target.revision() == revision;
        self.copy_details().await?;
        let is_quiet = self.is_in_step && self.quiet_since.elapsed() >= QUIET_TIME;
        if is_quiet && self.compared.is_none_or(|(compared, _)| compared != revision) {
            self.compare(revision).await?;
        }
        match self.compared {
            Some((compared, keys)) if is_quiet && compared == revision => {
                if self.switches() {
                    self.prepare_switch(revision).await?;
                    return Ok(Some(Equal { revision, keys }));
                }
                let quiet_for = self.quiet_since.elapsed();
                self.report(FollowEvent::Ready { revision, keys, quiet_for })?;
            }
            _ => self.report_following(revision)?,
        }
        Ok(None)
    }

    /// Copies what a watch does not report: leases, users and compactions.
    async fn copy_details(&mut self) -> Result<(), CopyError> {
        let now = Instant::now();
        if now >= self.next_leases {
            self.next_leases = now + LEASES_INTERVAL;
            self.leases.copy().await?;
            self.copy_users().await?;
        }
        if now >= self.next_compaction {
            self.next_compaction = now + COMPACTION_INTERVAL;
            if let Some(revision) = self.source.compact_revision().await? {
                self.target.compact(revision.min(self.target.revision())).await?;
            }
        }
        Ok(())
    }

    /// Copies users and roles from a new snapshot if they have changed, because etcd returns the hashes
    /// of passwords nowhere else.
    async fn copy_users(&mut self) -> Result<(), CopyError> {
        let current = auth_version(self.source.cluster()).await?;
        let copied = match self.users {
            Some(copied) => copied,
            None => auth_version(self.target.cluster()).await?,
        };
        if copied != current {
            copy_users(self.target, self.source.snapshot(Backup::users_of_snapshot).await?).await?;
            self.report(FollowEvent::UsersCopied)?;
        }
        self.users = Some(current);
        Ok(())
    }

    async fn compare(&mut self, revision: i64) -> Result<(), CopyError> {
        let began = Instant::now();
        if !self.switches() && began < self.next_comparison {
            return Ok(());
        }
        self.leases.copy().await?;
        self.copy_users().await?;
        let keys = compare(self.source.cluster(), self.target.cluster(), revision).await?;
        self.compared = keys.map(|keys| (revision, keys));
        self.next_comparison = Instant::now() + began.elapsed() * COMPARISON_SHARE;
        Ok(())
    }

    /// Copies the rest of the state. etcd lists the leases of one member, which the read before brings
    /// up to date.
    async fn prepare_switch(&mut self, revision: i64) -> Result<(), CopyError> {
        self.switching.block(self.source, self.target).await?;
        self.source.revision().await?;
        self.leases.copy_remaining_times().await?;
        self.copy_users().await?;
        match self.source.revision().await? {
            latest if latest == revision => Ok(()),
            latest => Err(CopyError::StillWriting { from: revision, to: latest }),
        }
    }

    fn report_following(&mut self, source_revision: i64) -> Result<(), CopyError> {
        let revision = self.target.revision();
        let behind = (source_revision - revision).max(0);
        self.report(FollowEvent::Following { source: self.source.name(), revision, behind })
    }

    /// Reports a state when it begins, and then regularly.
    fn report(&mut self, event: FollowEvent) -> Result<(), CopyError> {
        let state = discriminant(&event);
        if self.reported.is_some_and(|(last, at)| last == state && at.elapsed() < REPORT_INTERVAL) {
            return Ok(());
        }
        self.reported = Some((state, Instant::now()));
        self.target.report(event)
    }
}
