//! The driver of a member. It executes the effects of a step on the disk and on the network.

use crate::action::Action;
use crate::cache::{LocalStep, Observation, StepOutcome};
use crate::envelope::{Envelope, member_index, node_id};
use crate::fingerprint::Shared;
use crate::history::{Promise, holds};
use crate::member::{Member, Permit};
use crate::mutation::{self, Mutation};
use crate::situations as at;
use crate::state::State;
use crate::violation::{Check, Violation, ensure};
use driftless_raft::{
    Effect, Effects, Index, Input, MembershipEntry, Message, Moment, NodeId, Persist, Role,
    SnapshotOutcome, Source, Term, Time,
};
use std::collections::VecDeque;

/// The results of a step so far.
#[derive(Default)]
struct StepResults {
    /// The next inputs of the algorithm.
    inputs: VecDeque<Input>,
    observations: Vec<Observation>,
    sent: Vec<(NodeId, Message)>,
    situations: Vec<&'static str>,
}

impl State {
    /// Computes a step of one member. The algorithm itself runs here.
    pub(crate) fn compute(&self, id: usize, step: LocalStep) -> Result<StepOutcome, Violation> {
        let mut member = (*self.members[id].value).clone();
        let mut results = StepResults::default();
        let input = match step {
            LocalStep::Input(input) => {
                if let Input::Receive { message: Message::InstallSnapshot { last, .. }, .. } = input
                {
                    // The driver stores the snapshot before it passes on the message.
                    member.snapshot_stored = member.snapshot_stored.max(last);
                }
                Some(input)
            }
            LocalStep::Action(action) => self.begin(id, &mut member, action, &mut results)?,
        };
        results.inputs.extend(input);
        self.profile.report_links(&self.rules, id, self.members.len(), &mut member.raft);
        let moment = Moment { now: self.rules.now(), random: 0 };
        while let Some(input) = results.inputs.pop_front() {
            let was_leader = member.raft.role() == Role::Leader;
            let before = member.raft.commit_index();
            let mut effects = self.effects();
            mutation::step(self.rules.mutation, &mut member.raft, moment, input, &mut effects);
            self.narrate_notes(id, &effects);
            if !was_leader && member.raft.role() == Role::Leader {
                results.observations.push(Observation::Elected(Box::new(member.raft.clone())));
            }
            for effect in effects.list {
                self.carry_out(&mut member, effect, &mut results)?;
            }
            if was_leader && member.raft.commit_index() > before {
                let leader = Box::new(member.clone());
                results.observations.push(Observation::Committed { leader, before });
            }
        }
        member.normalize(&self.rules);
        let mut sent = Vec::new();
        for (to, message) in std::mem::take(&mut results.sent) {
            if let Some(promise) = Promise::of(node_id(id), to, &message) {
                // Without a mutation, a promise is on disk when it is sent, and needs no record.
                if self.rules.mutation.is_some() {
                    results.observations.push(Observation::Promised(promise));
                } else {
                    self.rules.enforce(promise.check_durable(&member.disk))?;
                }
            }
            sent.extend(self.post(id, to, message, &mut results.situations));
        }
        let StepResults { observations, situations, .. } = results;
        Ok(StepOutcome { member: Shared::new(member), observations, sent, situations })
    }

    /// Sends a message, if it can arrive.
    fn post(
        &self,
        id: usize,
        to: NodeId,
        message: Message,
        situations: &mut Vec<&'static str>,
    ) -> Option<Shared<Envelope>> {
        let from = node_id(id);
        let is_linked = self.rules.are_linked(id, member_index(to));
        let is_heard = matches!(message, Message::AppendHeard { .. });
        if is_heard && !self.rules.append_heard || !is_linked {
            return None;
        }
        if let Message::AppendRejected { .. } = message {
            situations.push(at::REJECTED);
        }
        self.narrate(|| format!("S{from} -> S{to}  {message}"));
        Some(Shared::new(Envelope { from, to, message }))
    }

    /// Applies an action to its member. Returns the resulting input of the algorithm, if there is
    /// one.
    fn begin(
        &self,
        id: usize,
        member: &mut Member,
        action: Action,
        results: &mut StepResults,
    ) -> Result<Option<Input>, Violation> {
        let now = self.rules.now();
        Ok(match action {
            Action::Campaign(_) => {
                results.inputs.extend(self.profile.campaign(&member.raft, now));
                None
            }
            Action::Propose(_) => Some(Input::Propose { count: 1 }),
            Action::Change(_, which) => {
                let changes = self.rules.changes[which].clone();
                Some(Input::ChangeMembership { changes, forced: true })
            }
            Action::Transfer(_, to) => {
                Some(Input::TransferLeadership { to: node_id(to), deadline: Time(u64::MAX) })
            }
            Action::Heartbeat(_) => {
                if let Some(mut leader) = member.raft.state_mut().leader {
                    *leader.heartbeat_due() = now;
                }
                Some(Input::Wake)
            }
            Action::RetryReads(_) => {
                if let Some(mut leader) = member.raft.state_mut().leader {
                    leader.retry_reads(now);
                }
                Some(Input::Wake)
            }
            Action::AdvanceClocks(which) => {
                let (steps, suspended) = &self.rules.clock_steps[which];
                member.raft.rebase(now.after(steps[id]));
                (*suspended == Some(id)).then_some(Input::Paused)
            }
            Action::BeginSnapshot(_) => {
                let applied = member.applied(&self.rules);
                member.snapshot_begun = Some(applied.expect("the log holds the applied entry"));
                None
            }
            Action::FinishSnapshot(_) => {
                let covered = member.snapshot_begun.take().expect("a snapshot was begun");
                member.snapshot_stored = member.snapshot_stored.max(covered);
                None
            }
            Action::Compact(_) => {
                let through = self.rules.compactable(member).expect("a snapshot covers entries");
                member.disk.trail.compact(through);
                Some(Input::Compacted { through })
            }
            Action::Apply(_) => {
                member.applied = member.next_applied();
                None
            }
            Action::SendEntries(_, to, at) => Some(send_entries(member, node_id(to), at, results)),
            Action::Sync(_) => {
                let ticket = match self.rules.completed_early(member) {
                    Some(ticket) => ticket,
                    None => member.write_oldest(&self.rules, &mut results.situations)?,
                };
                Some(Input::Persisted { ticket })
            }
            Action::Crash(_, writes) => {
                self.crash(id, member, writes, results)?;
                None
            }
            _ => unreachable!("{action:?} is not of one member alone"),
        })
    }

    /// The member crashes after the first `writes` writes in flight are durable, and restarts from
    /// its disk.
    fn crash(
        &self,
        id: usize,
        member: &mut Member,
        writes: usize,
        results: &mut StepResults,
    ) -> Check {
        for _ in 0..writes {
            member.write_oldest(&self.rules, &mut results.situations)?;
        }
        if !member.writes.is_empty() {
            results.situations.push(at::WRITE_LOST);
        }
        let (disk, snapshot_stored) = (member.disk.clone(), member.snapshot_stored);
        *member = Member::new(self.profile.start(&self.rules, id, &disk), disk);
        member.snapshot_stored = snapshot_stored;
        self.rules.enforce(is_compacted_to_snapshot(member))?;
        // Without a mutation, every promise was on disk when it was made.
        if self.rules.mutation.is_some() {
            let restored = member.disk.hard_state.current_term;
            results.observations.push(Observation::Restarted(restored));
        }
        Ok(())
    }

    fn carry_out(&self, member: &mut Member, effect: Effect, results: &mut StepResults) -> Check {
        match effect {
            Effect::Persist(persist) => self.write(member, persist, results),
            Effect::Send { to, message } => results.sent.push((to, message)),
            Effect::SendEntries { to, term, prev, leader_commit, round, .. } => {
                let permits = member.permits.entry(to).or_default();
                permits.push(Permit { term, prev, leader_commit, round });
                if !self.rules.late_sends {
                    let newest = permits.len() - 1;
                    let input = send_entries(member, to, newest, results);
                    results.inputs.push_back(input);
                }
            }
            Effect::SendSnapshot { to, term, leader, least, .. } => {
                results.situations.push("a snapshot is sent");
                if self.rules.mutation != Some(Mutation::NeverSendsSnapshot) {
                    self.send_snapshot(member, to, term, leader, least, results);
                }
            }
            Effect::Accept { .. } => results.situations.push(at::PROPOSED),
            Effect::AcceptChange { membership, .. } => {
                results.situations.push(if membership.is_joint() {
                    "a joint membership is entered"
                } else {
                    "a change is accepted"
                });
            }
            Effect::RefuseChange { .. } => results.situations.push("a change is refused"),
            Effect::RefuseTransfer { .. } => results.situations.push("a transfer is refused"),
            Effect::TransferEnded { .. } => results.situations.push(at::TRANSFERRED),
            Effect::ReadReady { id, index } => {
                results.situations.push(at::READ);
                results.observations.push(Observation::ReadServed(id, index));
            }
            Effect::Apply { through } => {
                self.rules.enforce(is_applicable(member, through))?;
                if self.rules.late_applies {
                    member.to_apply = through;
                }
            }
            Effect::Restore { snapshot } if self.rules.late_applies => {
                member.to_apply = member.to_apply.max(snapshot.index);
            }
            _ => {}
        }
        Ok(())
    }

    fn write(&self, member: &mut Member, mut persist: Persist, results: &mut StepResults) {
        self.narrate(|| format!("S{} writes {persist}", member.raft.id()));
        let appended = |entry: &MembershipEntry| {
            let position = member.raft.log_terms().position_at(entry.index);
            (position.expect("the entry was appended"), entry.membership.clone())
        };
        if !persist.memberships.is_empty() {
            let memberships = persist.memberships.iter().map(appended).collect();
            results.observations.push(Observation::Appended(memberships));
        }
        if self.rules.mutation == Some(Mutation::TermNotDurable)
            && member.writes.is_empty()
            && mutation::writes_only_a_term(&persist, &member.disk)
        {
            results.inputs.push_back(Input::Persisted { ticket: persist.ticket });
            return;
        }
        // The algorithm does not depend on the source of the payloads.
        if !matches!(persist.source, Source::Snapshot { .. }) {
            persist.source = Source::HardState;
        }
        member.writes.push_back(persist);
    }

    fn send_snapshot(
        &self,
        member: &Member,
        to: NodeId,
        term: Term,
        leader: NodeId,
        least: Index,
        results: &mut StepResults,
    ) {
        let last = member.disk.trail.base();
        if last.index < least || !holds(member.raft.log_terms(), last) {
            let outcome = SnapshotOutcome::Failed;
            results.inputs.push_back(Input::SnapshotSent { to, term, outcome });
            return;
        }
        if leader != member.raft.id() {
            results.situations.push(at::DELEGATED);
        }
        let membership = if self.rules.mutation == Some(Mutation::SnapshotOldMembership) {
            self.history.value.first_membership()
        } else {
            member.raft.log_terms().membership_at(last.index).clone()
        };
        let membership = Box::new(membership);
        results.sent.push((to, Message::InstallSnapshot { term, leader, last, membership }));
    }

    fn effects(&self) -> Effects {
        let is_narrated = self.cache.borrow().narration.is_some();
        if is_narrated { Effects::with_notes() } else { Effects::new() }
    }
}

/// Uses a permission to send entries, if they are still in the log. Each message carries one
/// entry, so that entries can arrive in any order.
fn send_entries(member: &mut Member, to: NodeId, at: usize, results: &mut StepResults) -> Input {
    let permits = member.permits.get_mut(&to).expect("the algorithm gave a permission");
    let Permit { term, prev, leader_commit, round } = permits.remove(at);
    if permits.is_empty() {
        member.permits.remove(&to);
    }
    let (last, log) = (prev.index.next(), member.raft.log_terms());
    if !log.contains(prev) || log.last().index < last {
        results.situations.push("an entry to send is no longer in the log");
        return Input::Unreadable { to, term };
    }
    let (runs, memberships) = (log.runs_between(last, last), log.memberships_between(last, last));
    let prev_log = prev;
    let message = Message::Append { term, prev_log, runs, memberships, leader_commit, round };
    results.sent.push((to, message));
    Input::Sent { to, term, last, bytes: 1 }
}

fn is_applicable(member: &Member, through: Index) -> Check {
    let applied = member.raft.log_terms().position_at(through);
    ensure!(
        applied.is_some_and(|applied| holds(&member.disk.trail, applied)),
        AppliedIsDurable,
        "S{} applies entry {through}, which is not on its disk",
        member.raft.id()
    );
    Ok(())
}

fn is_compacted_to_snapshot(member: &Member) -> Check {
    let Member { raft, disk, snapshot_stored, .. } = member;
    ensure!(
        disk.trail.base() <= *snapshot_stored,
        CompactedIsInSnapshot,
        "S{} has removed entries up to {}, and its snapshot covers those up to {snapshot_stored}",
        raft.id(),
        disk.trail.base()
    );
    Ok(())
}
