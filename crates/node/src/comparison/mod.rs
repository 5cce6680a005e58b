//! Members compare their states, and a member that differs gets the state of the others (ADR 8).
//!
//! An entry begins a comparison. Each data member freezes its state right after that entry, computes
//! a digest in the background, and writes the digest to the log. [`tally`] derives the verdict.
//!
//! A member that differs from the majority refuses requests and sends no snapshots. It writes its
//! state to a file, and then recovers like a member whose snapshot is lost (`log_repair.rs`). It
//! serves again when a later comparison shows that it agrees. All the time, it votes and stores
//! entries, because its log is not in doubt.

mod job;
pub(crate) mod tally;

pub use job::{ComparisonDone, ComparisonJob};

use crate::node::Node;
use crate::port::{Action, Report};
use driftless_codec::{EntryKind, Version};
use driftless_machine::StateMachine;
use driftless_raft::{Index, Moment, NodeId, Role, Time};
use job::JobResult;
use std::collections::BTreeSet;
use tally::{ComparisonEntry, Tally};

/// The pause after a digest is this many times as long as its computation, which therefore takes at
/// most 0.5% of a core.
const PAUSE_FACTOR: u64 = 200;
/// A member that differs, or has failed to compute its digest, asks for a comparison after this time.
const ASK_AGAIN_US: u64 = 30_000_000;
/// A state that could not be set aside is written again after this time.
const WRITE_AGAIN_US: u64 = 5_000_000;

/// What the comparisons of the members' states have shown, as of the last applied entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Comparison {
    /// The members whose state differs from that of the majority. They refuse requests until they
    /// have recovered.
    pub differing: BTreeSet<NodeId>,
    /// Whether voters differ, and no majority of them agrees. No state is replaced then.
    pub is_undecided: bool,
    /// Whether a majority has had the state of this member in a comparison since its start.
    pub is_confirmed: bool,
}

/// The part that this process takes in comparisons.
#[derive(Debug, Default)]
pub(crate) struct Comparer {
    /// `None` if the state machine offers nothing to compare.
    interval_us: Option<u64>,
    /// The last comparison for which the state was frozen, unless a snapshot has replaced it since.
    joined: Option<Index>,
    stage: Stage,
    /// When this member asks for the next comparison. The first one is due at the start.
    due_at: Time,
    /// When the state was last frozen, and the end of the pause after its digest.
    frozen_at: Time,
    paused_until: Time,
    /// No entry is proposed before this time, because the last one may be on its way.
    propose_at: Time,
    /// How often the state was replaced since this member last agreed with the majority.
    recoveries: u32,
    verdict: Comparison,
    /// Whether the tally may have changed since `verdict` was derived from it.
    pub(crate) is_outdated: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Idle,
    /// The environment computes the digest.
    Digesting,
    /// The digest is not in the log yet.
    Reporting(ComparisonEntry),
    /// The state differs, and must be written to a file: now, or at this time.
    MustSetAside(Option<Time>),
    SettingAside,
    /// The member waits for the snapshot of another one.
    Recovering,
}

impl Node {
    /// Lets this member take part in comparisons, if its state machine offers them. It asks for one
    /// at its start, and `interval_us` after each. To be called before the first event. Afterwards,
    /// call [`Node::freeze_for_comparison`] after each [`Node::flush`].
    pub fn compare_states(&mut self, machine: &mut impl StateMachine, interval_us: u64) {
        self.comparer.interval_us = machine.state_to_compare().map(|_| interval_us);
    }

    /// What the comparisons have shown.
    pub fn comparison(&self) -> &Comparison {
        &self.comparer.verdict
    }

    /// Returns a job if the state must be frozen now. No entries are applied before that. Pass the
    /// result to [`Node::comparison_done`].
    pub fn freeze_for_comparison(
        &mut self,
        moment: Moment,
        machine: &mut impl StateMachine,
        actions: &mut Vec<Action>,
    ) -> Option<ComparisonJob> {
        if !self.is_paused_for_comparison()
            || self.applier.outstanding.is_some()
            || self.snapshots.loading.is_some()
            || self.lifecycle.has_stopped()
        {
            return None;
        }
        let applied = self.applier.applied.index;
        if self.has_new_verdict() {
            self.comparer.stage = Stage::MustSetAside(None);
            self.repair.discard_state(applied);
        }
        match self.comparer.stage {
            Stage::MustSetAside(None) => {
                self.comparer.stage = Stage::SettingAside;
                Some(ComparisonJob::set_aside(applied, machine.snapshot()))
            }
            Stage::MustSetAside(Some(_)) | Stage::SettingAside | Stage::Recovering => None,
            Stage::Idle | Stage::Digesting | Stage::Reporting(_) => {
                let job = machine.state_to_compare().map(|it| ComparisonJob::digest(applied, it));
                let comparer = &mut self.comparer;
                comparer.stage = if job.is_some() { Stage::Digesting } else { Stage::Idle };
                (comparer.joined, comparer.frozen_at) = (Some(applied), moment.now);
                comparer.due_at = moment.now.after(comparer.interval_us.unwrap_or(u64::MAX));
                self.pump(actions);
                job
            }
        }
    }

    /// Handles the result of a job, on which the environment has worked for `busy_us`. Call
    /// [`Node::flush`] afterwards.
    pub fn comparison_done(
        &mut self,
        moment: Moment,
        done: ComparisonDone,
        busy_us: u64,
        actions: &mut Vec<Action>,
    ) {
        let (comparer, now) = (&mut self.comparer, moment.now);
        match (done.result, comparer.stage) {
            (JobResult::Digest(result), Stage::Digesting) if comparer.joined == Some(done.at) => {
                comparer.paused_until = now.after(busy_us.saturating_mul(PAUSE_FACTOR));
                match result {
                    Ok(digest) => {
                        let (at, member) = (done.at, self.raft.id());
                        comparer.stage =
                            Stage::Reporting(ComparisonEntry::Digest { at, member, digest });
                        comparer.propose_at = now;
                    }
                    Err(why) => {
                        comparer.stage = Stage::Idle;
                        comparer.due_at = comparer.due_at.min(now.after(ASK_AGAIN_US));
                        actions.push(Action::Report(Report::DigestFailed(why)));
                    }
                }
            }
            (JobResult::SetAside(Ok(file)), Stage::SettingAside) => {
                comparer.stage = Stage::Recovering;
                // The cause may be one that a snapshot does not remove.
                let delay_us =
                    self.options.raft.heartbeat_interval_us << comparer.recoveries.min(12);
                self.repair.defer_request(now, delay_us);
                actions.push(Action::Report(Report::StateSetAside { file }));
                self.pump(actions);
            }
            (JobResult::SetAside(Err(why)), Stage::SettingAside) => {
                comparer.stage = Stage::MustSetAside(Some(now.after(WRITE_AGAIN_US)));
                actions.push(Action::Report(Report::StateNotSetAside(why)));
            }
            _ => {}
        }
    }

    fn tally(&self) -> &Tally {
        &self.applied_members.tally
    }

    /// Whether the state of `member` differs from that of the majority, as far as the log shows.
    pub(crate) fn differs(&self, member: NodeId) -> bool {
        self.tally().differing.contains_key(&member)
    }

    /// Whether this member refuses requests because its state differs. Before its session is open,
    /// it may only be replaying an old verdict.
    pub(crate) fn is_corrupt(&self) -> bool {
        self.differs(self.raft.id()) && self.proposals.session().is_some()
    }

    /// Whether snapshots of this member would spread a state that differs.
    pub(crate) fn has_differing_state(&self) -> bool {
        let is_replaced = self.comparer.recoveries > 0 && !self.repair.lacks_snapshot();
        self.differs(self.raft.id()) && !is_replaced
    }

    /// Whether the state machine must stay as it is, until it is frozen or set aside.
    pub(crate) fn is_paused_for_comparison(&self) -> bool {
        let at = self.tally().at;
        let must_join = at == self.applier.applied.index
            && at > Index(0)
            && self.comparer.joined != Some(at)
            && self.takes_part_in_comparisons();
        must_join
            || self.has_new_verdict()
            || matches!(self.comparer.stage, Stage::MustSetAside(_) | Stage::SettingAside)
    }

    /// Whether the state that this member has now was found to differ, and its recovery has not begun.
    fn has_new_verdict(&self) -> bool {
        let found_at = self.tally().differing.get(&self.raft.id()).copied();
        found_at.is_some() && found_at == self.comparer.joined && !self.repair.lacks_snapshot()
    }

    /// Programs of different versions may encode one state differently, so only those of the agreed
    /// versions take part. A member without a session is still replaying old comparisons.
    fn takes_part_in_comparisons(&self) -> bool {
        let versions = self.version_status();
        self.comparer.interval_us.is_some()
            && versions.agreed.protocol >= Version::COMPARISON
            && versions.agreed == versions.supported
            && self.proposals.session().is_some()
            && !self.is_witness()
            && !self.repair.lacks_snapshot()
    }

    /// When [`Node::advance_comparison`] has work.
    pub(crate) fn comparison_deadline(&self) -> Option<Time> {
        let comparer = &self.comparer;
        let due_at = match comparer.stage {
            Stage::MustSetAside(at) => return at,
            Stage::Digesting | Stage::SettingAside | Stage::Recovering => return None,
            _ if !self.takes_part_in_comparisons() || self.raft.leader().is_none() => return None,
            Stage::Reporting(_) => Time(0),
            Stage::Idle if self.is_corrupt() => {
                comparer.due_at.min(comparer.frozen_at.after(ASK_AGAIN_US))
            }
            // The entries would use up the space that deletions need.
            Stage::Idle if self.space.is_low() => return None,
            // The leader asks first, so that the others need not.
            Stage::Idle if self.raft.role() != Role::Leader && comparer.joined.is_some() => {
                comparer
                    .due_at
                    .max(comparer.paused_until)
                    .after(self.options.raft.election_timeout_us)
            }
            Stage::Idle => comparer.due_at,
        };
        let paused_until =
            if comparer.stage == Stage::Idle { comparer.paused_until } else { Time(0) };
        Some(due_at.max(paused_until).max(comparer.propose_at))
    }

    /// Reports a new verdict, and proposes the entry that is due.
    pub(crate) fn advance_comparison(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if self.comparer.is_outdated && self.proposals.session().is_some() {
            self.comparer.is_outdated = false;
            self.update_verdict(actions);
        }
        if self.comparison_deadline().is_none_or(|deadline| moment.now < deadline) {
            return;
        }
        let entry = match self.comparer.stage {
            Stage::MustSetAside(_) => return self.comparer.stage = Stage::MustSetAside(None),
            Stage::Reporting(entry) => entry,
            _ => ComparisonEntry::Begin { after: self.tally().at },
        };
        self.comparer.propose_at = moment.now.after(self.options.raft.election_timeout_us);
        self.propose_own(moment, EntryKind::Noop, &[entry.encode()], actions);
    }

    fn update_verdict(&mut self, actions: &mut Vec<Action>) {
        let (me, tally) = (self.raft.id(), &self.applied_members.tally);
        let comparer = &mut self.comparer;
        let has_joined = comparer.joined == Some(tally.at);
        if matches!(comparer.stage, Stage::Reporting(_)) && (!has_joined || tally.has_digest_of(me))
        {
            comparer.stage = Stage::Idle;
        }
        let agrees = has_joined && tally.confirms(me, self.applied_members.membership());
        if agrees {
            comparer.recoveries = 0;
        }
        let before = &comparer.verdict;
        let now = Comparison {
            differing: tally.differing.keys().copied().collect(),
            is_undecided: tally.is_undecided,
            is_confirmed: before.is_confirmed || agrees,
        };
        let differs = |member: &NodeId| Report::StateDiffers { member: *member };
        let is_member = |id: &&NodeId| self.applied_members.membership().contains(**id);
        let agrees = |member: &NodeId| Report::StateAgrees { member: *member };
        let reports = (now.differing.difference(&before.differing).map(differs))
            .chain(before.differing.difference(&now.differing).filter(is_member).map(agrees))
            .chain((now.is_undecided && !before.is_undecided).then_some(Report::StatesUndecided));
        actions.extend(reports.map(Action::Report));
        comparer.verdict = now;
    }

    /// A snapshot has replaced the state, so earlier digests say nothing about it. Returns whether
    /// this was the recovery from a difference.
    pub(crate) fn state_replaced(&mut self) -> bool {
        let differs = self.differs(self.raft.id());
        let comparer = &mut self.comparer;
        let stage = std::mem::take(&mut comparer.stage);
        if differs || stage != Stage::Idle {
            (comparer.due_at, comparer.paused_until) = (Time(0), Time(0));
        }
        comparer.joined = None;
        comparer.is_outdated = true;
        comparer.recoveries += u32::from(stage == Stage::Recovering);
        stage == Stage::Recovering
    }
}
