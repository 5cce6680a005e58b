//! Members compare their states, and a member that differs gets the state of the others (ADR 8).
//!
//! An entry begins a comparison. Each data member freezes its state right after that entry, computes
//! a digest in the background, and writes the digest to the log. The [`Tally`] derives the verdict.
//!
//! A member that differs from the majority refuses requests and sends no snapshots. It writes its
//! state to a file, and then recovers like a member whose snapshot is lost (`log_repair.rs`). It
//! serves again when a later comparison shows that it agrees. All the time, it votes and stores
//! entries, because its log is not in doubt.
//!
//! | file | job |
//! |---|---|
//! | `schedule.rs` | decides when this member asks for a comparison |
//! | `verdict.rs` | derives the results from the tally, and reports their changes |
//! | `disputed_copy.rs` | delays a snapshot until the state that it replaces is in a file |
//! | `suspicion.rs` | limits the comparisons that different outcomes cause |
//! | `replay_check.rs` | judges the replay of a starting member by the digests in its log |
//! | `dispute.rs` | decides when a difference without a majority stops this member |
//! | `absence.rs` | finds the members that take no part |

mod absence;
pub(crate) mod dispute;
mod disputed_copy;
pub(crate) mod handlers;
mod job;
pub(crate) mod replay_check;
mod schedule;
mod suspicion;
mod verdict;

pub use job::{ComparisonDone, ComparisonJob, Freeze};
pub(crate) use schedule::ComparisonConditions;
pub use verdict::Comparison;

use crate::apply::answers::void_digest;
use crate::apply::applied_members::AppliedMembers;
use crate::apply::tally::ComparisonEntry;
use crate::outcomes::Confirmation;
use crate::port::{Action, Report};
use absence::Attendance;
use dispute::Dispute;
use disputed_copy::DisputedCopy;
use driftless_machine::Snapshot;
use driftless_raft::{Index, NodeId, Time};
use job::JobResult;
use schedule::Schedule;
use std::io;
use suspicion::Suspicion;

/// The part that this process takes in comparisons.
#[derive(Debug, Default)]
pub(crate) struct Comparer {
    pub(crate) schedule: Schedule,
    stage: ComparisonStage,
    /// The last comparison for which the state was frozen, unless a snapshot has replaced it since.
    joined: Option<Index>,
    attendance: Attendance,
    suspicion: Suspicion,

    verdict: Comparison,
    /// Whether the tally may have changed since `verdict` was derived from it.
    is_outdated: bool,
    dispute: Dispute,

    pub(crate) disputed_copy: DisputedCopy,
    /// How often the state was replaced since this member last agreed with the majority.
    recoveries: u32,
    /// Whether this process has loaded a snapshot.
    was_restored: bool,
    /// Whether the state machine hashes its replies but not its changes, as an `App` does.
    pub(crate) has_reply_digests: bool,
}

/// A comparison goes from `Idle` through `Digesting` and `Reporting` back to `Idle`. After a verdict against this member,
/// the last three stages follow in their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ComparisonStage {
    #[default]
    Idle,
    /// The environment computes the digest.
    Digesting,
    /// The digest is not in the log yet.
    Reporting {
        at: Index,
        digest: u64,
    },
    /// The state must be written to a file.
    MustSetAside(AsideCause),
    SettingAside(AsideCause),
    /// The member waits for the snapshot of another member.
    Recovering,
}

/// Why a state is written to a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AsideCause {
    /// It differs from that of the majority.
    Verdict,
    /// A snapshot is about to replace it during a dispute.
    Copy,
}

impl Comparer {
    pub(crate) fn is_enabled(&self) -> bool {
        self.schedule.interval_us.is_some()
    }

    pub(crate) fn verdict(&self) -> &Comparison {
        &self.verdict
    }

    /// Whether this process knows if the members must refuse requests.
    pub(crate) fn knows_dispute(&self) -> bool {
        !matches!(self.dispute, Dispute::Unknown)
    }

    /// The state at entry `at` contradicts that of a majority. Returns false if that was known.
    pub(crate) fn refute(&mut self, at: Index) -> bool {
        if self.verdict.replay_mismatch.is_some() {
            return false;
        }
        self.verdict.replay_mismatch = Some(at);

        // The repair begins with a comparison.
        self.schedule.make_due();
        self.schedule.end_pause();
        true
    }

    pub(crate) fn set_confirmation(&mut self, confirmation: Confirmation) {
        self.verdict.confirmation = confirmation;
    }

    /// The operator has chosen the state of this member. The next comparison records it.
    pub(crate) fn accept_replay(&mut self) {
        self.verdict.replay_mismatch = None;
        self.schedule.make_due();
    }

    /// Members had different outcomes up to entry `at`. That calls for a comparison, unless there has been one since.
    pub(crate) fn doubt(&mut self, at: Index, is_urgent: bool) {
        if self.joined > Some(at) {
            return;
        }
        self.suspicion.raise();
        if is_urgent {
            self.schedule.make_due();
            self.schedule.end_pause();
        }
    }

    /// A leader has sent its commit index.
    pub(crate) fn note_leader_commit(&mut self, leader_commit: Index) {
        self.attendance.note_leader_commit(leader_commit);
    }

    /// The tally may have changed.
    pub(crate) fn mark_outdated(&mut self) {
        self.is_outdated = true;
    }

    /// Whether the current state was last frozen for the comparison at `at`.
    pub(crate) fn has_joined(&self, at: Index) -> bool {
        self.joined == Some(at)
    }

    /// Whether the state was replaced since this member last agreed with the majority.
    pub(crate) fn has_recovered(&self) -> bool {
        self.recoveries > 0
    }

    /// The state must be written to a file.
    pub(crate) fn set_aside(&mut self, cause: AsideCause) {
        self.stage = ComparisonStage::MustSetAside(cause);
    }

    pub(crate) fn is_setting_aside(&self) -> bool {
        matches!(self.stage, ComparisonStage::MustSetAside(_) | ComparisonStage::SettingAside(_))
    }

    /// Whether a snapshot waits for a file that is not being written yet.
    pub(crate) fn has_waiting_copy(&self) -> bool {
        self.disputed_copy == DisputedCopy::Waits && !self.is_recovering()
    }

    /// Whether the state is being set aside or replaced.
    pub(crate) fn is_recovering(&self) -> bool {
        self.is_setting_aside() || self.stage == ComparisonStage::Recovering
    }

    /// Freezes the state as of `applied`, for a digest or to set it aside. Only the state of a program with the agreed
    /// versions `is_comparable`.
    pub(crate) fn freeze(
        &mut self,
        now: Time,
        member: NodeId,
        applied: Index,
        is_comparable: bool,
        freeze: impl FnOnce(Freeze) -> Option<Box<dyn Snapshot>>,
    ) -> Option<ComparisonJob> {
        if let ComparisonStage::MustSetAside(cause) = self.stage {
            self.stage = ComparisonStage::SettingAside(cause);
            return Some(ComparisonJob::set_aside(applied, freeze(Freeze::Snapshot)?));
        }
        if self.is_recovering() {
            return None;
        }

        // This comparison replaces any earlier one that is still in progress.
        self.stage = ComparisonStage::Idle;
        self.joined = Some(applied);
        self.schedule.state_frozen(now);
        self.suspicion.compare(now, self.schedule.interval_us.unwrap_or(0));

        // A real digest of a refuted state would judge the next replay.
        if self.verdict.replay_mismatch.is_some() || !is_comparable {
            self.report(now, applied, void_digest(member));
            return None;
        }

        let job = ComparisonJob::digest(applied, freeze(Freeze::StateToCompare)?);
        self.stage = ComparisonStage::Digesting;
        self.attendance.join(now, applied);
        Some(job)
    }

    fn report(&mut self, now: Time, at: Index, digest: u64) {
        assert!(self.has_joined(at), "a digest belongs to the last frozen state");
        self.stage = ComparisonStage::Reporting { at, digest };
        self.schedule.propose_at = now;
    }

    /// Handles the result of a job. If a state that differs was set aside, returns after how many heartbeat
    /// intervals to request a snapshot.
    pub(crate) fn job_done(
        &mut self,
        now: Time,
        done: ComparisonDone,
        busy_us: u64,
        actions: &mut Vec<Action>,
    ) -> Option<u64> {
        match (done.result, self.stage) {
            (JobResult::Digest(result), ComparisonStage::Digesting) if self.has_joined(done.at) => {
                self.schedule.digest_took(now, busy_us);
                self.digest_done(now, done.at, result, actions);
                None
            }
            (JobResult::SetAside(result), ComparisonStage::SettingAside(cause)) => {
                actions.push(Action::Report(match result {
                    Ok(file) => Report::StateSetAside { file },
                    Err(error) => Report::StateNotSetAside(error.to_string()),
                }));
                self.disputed_copy.state_saved(done.at);
                self.end_setting_aside(cause)
            }
            // A later comparison or a snapshot has overtaken the job.
            _ => None,
        }
    }

    fn digest_done(
        &mut self,
        now: Time,
        at: Index,
        result: io::Result<u64>,
        actions: &mut Vec<Action>,
    ) {
        match result {
            Ok(digest) => {
                self.attendance = Attendance::default();
                self.report(now, at, digest);
            }
            Err(error) => {
                self.stage = ComparisonStage::Idle;
                self.schedule.ask_again(now);
                actions.push(Action::Report(Report::DigestFailed(error.to_string())));
            }
        }
    }

    fn end_setting_aside(&mut self, cause: AsideCause) -> Option<u64> {
        match cause {
            AsideCause::Verdict => {
                self.stage = ComparisonStage::Recovering;
                // The wait grows, because a snapshot may not remove the cause of the difference.
                Some(1 << self.recoveries.min(12))
            }
            AsideCause::Copy => {
                // This job may have replaced that of a digest, so the member joins that comparison again.
                self.stage = ComparisonStage::Idle;
                self.joined = None;
                None
            }
        }
    }

    /// The entry that `member` proposes at the [deadline](Self::deadline). There is no other one before `retry_at`.
    pub(crate) fn next_entry(
        &mut self,
        member: NodeId,
        members: &AppliedMembers,
        retry_at: Time,
    ) -> ComparisonEntry {
        self.schedule.propose_at = retry_at;
        match self.stage {
            ComparisonStage::Reporting { at, mut digest } => {
                if self.verdict.replay_mismatch.is_some() {
                    digest = void_digest(member);
                }
                ComparisonEntry::Digest { at, member, digest, sources: members.copied_from(member) }
            }
            _ => ComparisonEntry::Begin { after: members.tally().at },
        }
    }

    /// A snapshot has replaced the state, so earlier digests say nothing about it. Returns whether
    /// this was the recovery from a difference.
    pub(crate) fn state_replaced(&mut self, differs: bool, is_copy: bool) -> bool {
        let stage = std::mem::take(&mut self.stage);
        if differs || stage != ComparisonStage::Idle {
            self.schedule.make_due();
            self.schedule.end_pause();
        } else if is_copy {
            // Until the next comparison, this member could not help to outvote a corrupt one.
            self.schedule.make_due();
        }

        self.disputed_copy = DisputedCopy::None;
        self.joined = None;
        self.was_restored = true;
        self.verdict.replay_mismatch = None;
        self.is_outdated = true;

        let has_recovered = stage == ComparisonStage::Recovering;
        self.recoveries += u32::from(has_recovered);
        has_recovered
    }
}
