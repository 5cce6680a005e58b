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
//! | `replies.rs`, `suspicion.rs` | begin a comparison soon after members have answered differently |
//! | `replay_check.rs` | judges the replay of a starting member by the digests in its log |
//! | `dispute.rs` | decides when a difference without a majority stops this member |
//! | `absence.rs` | finds the members that take no part |

mod absence;
pub(crate) mod dispute;
mod job;
pub(crate) mod replay_check;
pub(crate) mod replies;
mod suspicion;

pub use job::{ComparisonDone, ComparisonJob, Freeze};

use crate::apply::answers::void_digest;
use crate::apply::applied_members::AppliedMembers;
use crate::apply::tally::ComparisonEntry;
use crate::port::{Action, Report};
use absence::Attendance;
use dispute::{ConnectedVoter, Dispute};
use driftless_machine::Snapshot;
use driftless_raft::{Index, Moment, NodeId, Time};
use job::JobResult;
use replies::Doubt;
use std::collections::BTreeSet;
use suspicion::Suspicion;

/// The pause after a digest is this many times as long as its computation, which therefore takes at
/// most 0.5% of a core.
const PAUSE_FACTOR: u64 = 200;
/// A member that differs, or has failed to compute its digest, asks for a comparison after this time.
const ASK_AGAIN_US: u64 = 30_000_000;

/// The results of comparing the members' states, as of the last applied entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Comparison {
    /// The members whose state differs from that of the majority. They refuse requests until they
    /// have recovered.
    pub differing: BTreeSet<NodeId>,
    /// Whether voters differ, and no majority of them agrees. No state is replaced then.
    pub is_undecided: bool,
    /// Whether that is so although every connected voter has answered. This member then refuses requests, until a further
    /// voter makes a majority, or the operator chooses a state.
    pub needs_choice: bool,
    /// The entry at which the replay of this member has given another state than the log records. This member refuses
    /// requests, until it has the state of a majority, or the operator chooses its state.
    pub replay_mismatch: Option<Index>,
    /// Whether a majority has had the state of this member in a comparison since its start.
    pub is_confirmed: bool,
    /// The entry of the last such comparison. After a crash, the replay of the log is checked up to there.
    pub confirmed_at: Option<Index>,
    /// The entry at which the states were found to differ, while they do.
    pub found_at: Option<Index>,
    /// The members that apply the log, but take no part in the comparisons of the majority. Their states may differ.
    pub absent: BTreeSet<NodeId>,
    /// Whether this member is absent because a majority has applied other entries. It then refuses requests, and must be replaced.
    pub has_other_history: bool,
}

/// The part that this process takes in comparisons.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Comparer {
    /// `None` if the state machine offers nothing to compare.
    interval_us: Option<u64>,
    /// The last comparison for which the state was frozen, unless a snapshot has replaced it since.
    joined: Option<Index>,
    stage: ComparisonStage,
    /// When this member asks for the next comparison. The first one is due at the start.
    due_at: Time,
    /// When the state was last frozen, and the end of the pause after its digest.
    frozen_at: Time,
    paused_until: Time,
    /// No entry is proposed before this time, because the last one may be on its way.
    propose_at: Time,
    /// How often the state was replaced since this member last agreed with the majority.
    recoveries: u32,
    attendance: Attendance,
    dispute: Dispute,
    suspicion: Suspicion,
    disputed_copy: DisputedCopy,
    /// Whether this process has loaded a snapshot.
    was_restored: bool,
    /// Whether the state machine has ever reported a digest of a reply, as a typed one does.
    pub(crate) has_reply_digests: bool,
    verdict: Comparison,
    /// Whether the tally may have changed since `verdict` was derived from it.
    is_outdated: bool,
    /// Whether a comparison is due only after commands, so that an idle group does not wake.
    follows_commands: bool,
}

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

/// The reception of a snapshot that replaces the state during a dispute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum DisputedCopy {
    #[default]
    None,
    /// The sender has announced the dispute.
    Announced,
    /// The snapshot waits until the state is in a file.
    Waits,
    /// The state as of this entry is in a file, or did not fit.
    MayReplace(Index),
}

/// The state of this member that decides when it asks for a comparison.
pub(crate) struct ComparisonConditions {
    pub(crate) is_corrupt: bool,
    /// Whether a refusal of requests can end only with a digest that this member has not given yet.
    pub(crate) is_awaited: bool,
    pub(crate) is_low_on_space: bool,
    /// If this member does not lead: how long it waits for the leader to ask.
    pub(crate) follower_delay_us: Option<u64>,
}

impl Comparer {
    /// Sets the interval between comparisons. `None`: the state machine offers nothing to compare.
    pub(crate) fn set_interval(&mut self, interval_us: Option<u64>) {
        self.interval_us = interval_us;
    }

    /// Asks for no comparison, until [`Comparer::commands_applied`] is called.
    pub(crate) fn follow_commands(&mut self) {
        (self.follows_commands, self.due_at) = (true, Time(u64::MAX));
    }

    /// Makes a comparison due after one to two intervals, so that many groups do not compare at once.
    pub(crate) fn commands_applied(&mut self, moment: Moment) {
        if let Some(interval_us) = self.interval_us.filter(|_| self.due_at == Time(u64::MAX)) {
            self.due_at = moment.now.after(interval_us).after(moment.random % interval_us.max(1));
        }
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.interval_us.is_some()
    }

    pub(crate) fn verdict(&self) -> &Comparison {
        &self.verdict
    }

    /// Whether this process knows if the members must refuse requests.
    pub(crate) fn knows_dispute(&self) -> bool {
        !matches!(self.dispute, Dispute::Unknown)
    }

    /// The replay has given another state at entry `at` than the log records.
    pub(crate) fn refute_replay(&mut self, at: Index) {
        self.verdict.replay_mismatch = Some(at);
    }

    /// The operator has chosen the state of this member. The next comparison records it.
    pub(crate) fn accept_replay(&mut self) {
        self.verdict.replay_mismatch = None;
        self.due_at = Time(0);
    }

    /// A summary of the replies up to entry `last` calls for a comparison, unless there has been one since.
    pub(crate) fn doubt(&mut self, doubt: Doubt, last: Index) {
        match doubt {
            _ if self.joined > Some(last) => {}
            Doubt::Differs => self.suspicion.raise(),
            Doubt::Incomplete => self.due_at = Time(0),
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

    /// The sender of a snapshot knows of a dispute that concerns this member.
    pub(crate) fn expect_disputed_copy(&mut self) {
        if self.disputed_copy == DisputedCopy::None {
            self.disputed_copy = DisputedCopy::Announced;
        }
    }

    /// A chunk of a snapshot has arrived. Returns whether it must wait until the state as of `applied` is in a file.
    pub(crate) fn delay_copy(&mut self, applied: Index) -> bool {
        let may_replace = [DisputedCopy::None, DisputedCopy::MayReplace(applied)];
        if !may_replace.contains(&self.disputed_copy) {
            self.disputed_copy = DisputedCopy::Waits;
        }
        self.disputed_copy == DisputedCopy::Waits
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
        match self.stage {
            ComparisonStage::MustSetAside(cause) => {
                self.stage = ComparisonStage::SettingAside(cause);
                Some(ComparisonJob::set_aside(applied, freeze(Freeze::Snapshot)?))
            }
            ComparisonStage::SettingAside(_) | ComparisonStage::Recovering => None,
            ComparisonStage::Idle
            | ComparisonStage::Digesting
            | ComparisonStage::Reporting { .. } => {
                self.joined = Some(applied);
                self.frozen_at = now;
                let interval_us = self.interval_us.filter(|_| !self.follows_commands);
                self.due_at = now.after(interval_us.unwrap_or(u64::MAX));
                self.suspicion.compare(now, self.interval_us.unwrap_or(0));

                // A real digest of a refuted state would judge the next replay.
                if self.verdict.replay_mismatch.is_some() || !is_comparable {
                    self.report(now, applied, void_digest(member));
                    return None;
                }
                self.stage = ComparisonStage::Idle;
                let job = ComparisonJob::digest(applied, freeze(Freeze::StateToCompare)?);
                self.stage = ComparisonStage::Digesting;
                self.attendance.join(now, applied);
                Some(job)
            }
        }
    }

    fn report(&mut self, now: Time, at: Index, digest: u64) {
        self.stage = ComparisonStage::Reporting { at, digest };
        self.propose_at = now;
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
                self.paused_until = now.after(busy_us.saturating_mul(PAUSE_FACTOR));
                match result {
                    Ok(digest) => {
                        self.attendance = Attendance::default();
                        self.report(now, done.at, digest);
                    }
                    Err(why) => {
                        self.stage = ComparisonStage::Idle;
                        self.due_at = self.due_at.min(now.after(ASK_AGAIN_US));
                        actions.push(Action::Report(Report::DigestFailed(why)));
                    }
                }
            }
            (JobResult::SetAside(result), ComparisonStage::SettingAside(cause)) => {
                actions.push(Action::Report(match result {
                    Ok(file) => Report::StateSetAside { file },
                    Err(why) => Report::StateNotSetAside(why),
                }));
                if self.disputed_copy != DisputedCopy::None {
                    self.disputed_copy = DisputedCopy::MayReplace(done.at);
                }
                if cause == AsideCause::Verdict {
                    self.stage = ComparisonStage::Recovering;
                    // The cause may be one that a snapshot does not remove.
                    return Some(1 << self.recoveries.min(12));
                }
                // This job may have replaced that of a digest.
                self.stage = ComparisonStage::Idle;
                self.joined = None;
            }
            _ => {}
        }
        None
    }

    /// When to call [`Comparer::next_entry`]. `member` is `None` if this member cannot propose one.
    pub(crate) fn deadline(&self, member: Option<ComparisonConditions>) -> Option<Time> {
        let due_at = match (self.stage, member) {
            (ComparisonStage::Reporting { .. }, Some(_)) => return Some(self.propose_at),
            (ComparisonStage::Idle, Some(member)) if member.is_awaited => Time(0),
            (ComparisonStage::Idle, Some(member)) if member.is_corrupt => {
                self.due_at.min(self.frozen_at.after(ASK_AGAIN_US))
            }
            // The entries would use up the space that deletions need.
            (ComparisonStage::Idle, Some(member)) if member.is_low_on_space => return None,
            (ComparisonStage::Idle, Some(member)) => {
                // The leader asks first, so that the others need not.
                let delay_us = member.follower_delay_us.filter(|_| self.joined.is_some());
                let due_at = self.due_at.max(self.paused_until).after(delay_us.unwrap_or(0));
                due_at.min(self.suspicion.due_at().unwrap_or(due_at))
            }
            _ => return None,
        };
        Some(due_at.max(self.paused_until).max(self.propose_at))
    }

    /// The entry that `member` proposes at the deadline. There is no other one before `retry_at`.
    pub(crate) fn next_entry(
        &mut self,
        member: NodeId,
        members: &AppliedMembers,
        retry_at: Time,
    ) -> ComparisonEntry {
        self.propose_at = retry_at;
        match self.stage {
            ComparisonStage::Reporting { at, digest } => {
                ComparisonEntry::Digest { at, member, digest, sources: members.copied_from(member) }
            }
            _ => ComparisonEntry::Begin { after: members.tally().at },
        }
    }

    /// Derives the verdict again if the tally has changed, and reports the differences.
    pub(crate) fn update_verdict(
        &mut self,
        me: NodeId,
        members: &AppliedMembers,
        actions: &mut Vec<Action>,
    ) {
        if !std::mem::take(&mut self.is_outdated) {
            return;
        }
        let tally = members.tally();
        let has_joined = self.joined == Some(tally.at);
        if matches!(self.stage, ComparisonStage::Reporting { .. })
            && (!has_joined || tally.has_digest_of(me))
        {
            self.stage = ComparisonStage::Idle;
        }
        let agrees = has_joined && tally.confirms(me, members.membership());
        if agrees {
            self.recoveries = 0;
        }
        if agrees && tally.out_of_step.last > tally.at {
            // That member learns of its other history only from new digests of the majority.
            self.suspicion.raise();
        }

        let before = &self.verdict;
        let is_found = tally.is_undecided || !tally.differing.is_empty();
        let is_confirmed = before.is_confirmed || agrees;
        let now = Comparison {
            found_at: is_found.then_some(before.found_at.unwrap_or(tally.at)),
            differing: tally.differing.keys().copied().collect(),
            is_undecided: tally.is_undecided,
            is_confirmed,
            confirmed_at: agrees.then_some(tally.at).or(before.confirmed_at),
            absent: self.attendance.absent(me, is_confirmed, members),
            has_other_history: !members.membership().is_witness(me)
                && tally.has_other_history(members.membership()),
            ..*before
        };
        // That member has reported a more exact cause.
        let is_refuted = now.replay_mismatch.is_some();
        let differs =
            |&member: &NodeId| Report::StateDiffers { member, at: tally.differing[&member] };
        let undecided = Report::StatesUndecided { at: tally.at };
        let is_member = |id: &&NodeId| members.membership().contains(**id);
        let agrees = |member: &NodeId| Report::StateAgrees { member: *member };
        let reports = (now.differing.difference(&before.differing).map(differs))
            .chain(before.differing.difference(&now.differing).filter(is_member).map(agrees))
            .chain((now.is_undecided && !before.is_undecided && !is_refuted).then_some(undecided));
        actions.extend(reports.map(Action::Report));
        for &member in now.absent.difference(&before.absent) {
            actions.push(Action::Report(Report::NotCompared { member }));
        }
        if now.has_other_history && !before.has_other_history {
            actions.push(Action::Report(Report::OtherHistory));
        }

        if now.differing.contains(&me) && !before.differing.contains(&me) {
            self.blame_restore(actions);
        }
        if is_found && before.found_at.is_none() {
            self.suspicion = Suspicion::default();
        }
        self.verdict = now;
    }

    /// Decides whether this member refuses requests because no majority agrees.
    pub(crate) fn update_dispute(
        &mut self,
        members: &AppliedMembers,
        connected: &[ConnectedVoter],
        takes_part: bool,
        actions: &mut Vec<Action>,
    ) {
        self.dispute.update(members.tally(), members.membership(), connected, takes_part);
        let needs_choice = matches!(self.dispute, Dispute::Among(_));
        if needs_choice && !self.verdict.needs_choice && self.verdict.replay_mismatch.is_none() {
            actions.push(Action::Report(Report::ChoiceNeeded));
            self.blame_restore(actions);
        }
        self.verdict.needs_choice = needs_choice;
    }

    /// Different replies after a snapshot was loaded are the sign of a field that the snapshot lacks.
    fn blame_restore(&self, actions: &mut Vec<Action>) {
        if self.was_restored && self.has_reply_digests && self.verdict.replay_mismatch.is_none() {
            actions.push(Action::Report(Report::DiffersAfterRestore));
        }
    }

    /// A snapshot has replaced the state, so earlier digests say nothing about it. Returns whether
    /// this was the recovery from a difference.
    pub(crate) fn state_replaced(&mut self, differs: bool, is_copy: bool) -> bool {
        let stage = std::mem::take(&mut self.stage);
        if differs || stage != ComparisonStage::Idle {
            (self.due_at, self.paused_until) = (Time(0), Time(0));
        } else if is_copy {
            // Until the next comparison, this member could not help to outvote a corrupt one.
            self.due_at = Time(0);
        }
        self.disputed_copy = DisputedCopy::None;
        self.joined = None;
        self.was_restored = true;
        self.verdict.replay_mismatch = None;
        self.is_outdated = true;
        self.recoveries += u32::from(stage == ComparisonStage::Recovering);
        stage == ComparisonStage::Recovering
    }
}
