//! The results of the comparisons for this member, which follow from the tally in the log.

use super::dispute::{ConnectedVoter, Dispute};
use super::suspicion::Suspicion;
use super::{Comparer, ComparisonStage};
use crate::apply::applied_members::AppliedMembers;
use crate::outcomes::Confirmation;
use crate::port::{Action, Report};
use driftless_raft::{Index, NodeId};
use std::collections::BTreeSet;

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
    /// The entry at which this member has computed another outcome or state than a majority had, in a replay or later. This
    /// member refuses requests, until it has the state of another member, or the operator chooses its state.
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
    /// Whether replies wait until a majority has the same outcome.
    pub confirmation: Confirmation,
}

impl Comparer {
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
        let has_joined = self.has_joined(tally.at);

        // The digest is in the log, or its comparison is over.
        let is_reporting = matches!(self.stage, ComparisonStage::Reporting { .. });
        if is_reporting && (tally.has_digest_of(me) || !has_joined) {
            self.stage = ComparisonStage::Idle;
        }

        let agrees = has_joined && tally.confirms(me, members.membership());
        if agrees {
            self.recoveries = 0;
            // A member that is out of step learns of its other history only from new digests of the majority.
            if tally.out_of_step.last > tally.at {
                self.suspicion.raise();
            }
        }

        let new = self.derive_verdict(me, members, agrees);
        let old = &self.verdict;
        report_changes(old, &new, members, actions);
        if new.differing.contains(&me) && !old.differing.contains(&me) {
            self.blame_restore(actions);
        }
        // The difference explains the suspicions so far.
        if new.found_at.is_some() && old.found_at.is_none() {
            self.suspicion = Suspicion::default();
        }
        self.verdict = new;
    }

    /// `agrees`: a majority has the state of this member in the current comparison.
    fn derive_verdict(&mut self, me: NodeId, members: &AppliedMembers, agrees: bool) -> Comparison {
        let tally = members.tally();
        let membership = members.membership();
        let old = &self.verdict;

        let has_difference = tally.is_undecided || !tally.differing.is_empty();
        let is_confirmed = old.is_confirmed || agrees;
        Comparison {
            differing: tally.differing.keys().copied().collect(),
            is_undecided: tally.is_undecided,
            needs_choice: old.needs_choice,
            replay_mismatch: old.replay_mismatch,
            is_confirmed,
            confirmed_at: if agrees { Some(tally.at) } else { old.confirmed_at },
            found_at: if has_difference { old.found_at.or(Some(tally.at)) } else { None },
            absent: self.attendance.absent(me, is_confirmed, members),
            has_other_history: !membership.is_witness(me) && tally.has_other_history(membership),
            confirmation: old.confirmation,
        }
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
        if self.was_restored && self.has_reply_digests {
            actions.push(Action::Report(Report::DiffersAfterRestore));
        }
    }
}

fn report_changes(
    old: &Comparison,
    new: &Comparison,
    members: &AppliedMembers,
    actions: &mut Vec<Action>,
) {
    let tally = members.tally();
    let mut report = |report| actions.push(Action::Report(report));

    for &member in new.differing.difference(&old.differing) {
        report(Report::StateDiffers { member, at: tally.differing[&member] });
    }
    for &member in old.differing.difference(&new.differing) {
        // A member also leaves that set by its removal.
        if members.membership().contains(member) {
            report(Report::StateAgrees { member });
        }
    }
    // After a refuted replay, this member has reported a more exact cause.
    if new.is_undecided && !old.is_undecided && new.replay_mismatch.is_none() {
        report(Report::StatesUndecided { at: tally.at });
    }

    for &member in new.absent.difference(&old.absent) {
        report(Report::NotCompared { member });
    }
    if new.has_other_history && !old.has_other_history {
        report(Report::OtherHistory);
    }
}
