//! Decides who should lead. The rules of elections are in the algorithm, and do not depend on this.
//!
//! - `fitness.rs` says whether this member is fit to lead, and why not.
//! - `successors.rs` orders the other voters, for all hand-overs without a named target.
//! - `backstop.rs` makes a leader step down if it commits nothing, whatever the cause is.
//!
//! A leader that is not fit hands over to the best successor, if that one is fit. A disk or a state machine may be as
//! slow on all members, so the leader compares the times first (`storage/stall_detector.rs` and `apply_watch.rs`).

pub(crate) mod apply_watch;
mod backstop;
pub(crate) mod elections;
mod fitness;
mod slow_apply;
pub(crate) mod successors;

use crate::Node;
use crate::leadership::backstop::Backstop;
use crate::leadership::successors::Preference;
use crate::port::{Action, Report, Unfit};
use driftless_codec::Fitness;
use driftless_raft::{Input, Moment, NodeId, Role, Time};
use std::collections::BTreeMap;

/// The election timeouts that a hand-over gets to take effect. A successor with a slow disk needs several to store its
/// own vote. After them, a leader tries again, and a former leader campaigns if there is still no successor.
const HAND_OVER_TIMEOUTS: u64 = 5;

/// The fitness of the members, and the state of this member's hand-over.
#[derive(Debug, Default)]
pub(crate) struct Leadership {
    /// The fitness that the peers have announced on their current links.
    peers: BTreeMap<NodeId, Fitness>,
    /// The fitness that this member has announced.
    announced: Fitness,
    pub(crate) preference: Option<Preference>,
    /// Set while this member leads, but wants to hand over.
    attempts: Option<Attempts>,
    /// Whether this member has begun a hand-over, and has not been fit since.
    has_handed_over: bool,
    /// Whether the algorithm was told that this member must not lead.
    pub(crate) abstains: bool,
    backstop: Backstop,
}

#[derive(Clone, Copy, Debug)]
struct Attempts {
    since: Time,
    next_at: Time,
    /// Since when the leader has had no reason to hand over.
    fit_since: Option<Time>,
}

impl Node {
    /// Acts on the fitness of this member. Called with every batch of events.
    pub(crate) fn review_leadership(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        self.watch_apply(moment.now, actions);
        let unfit = self.why_unfit(moment.now);
        self.announce_fitness(unfit, actions);

        // A full member can still lead, and must do so to replicate deletions if the other disks fill up too.
        let has_successor = self.raft.leader().is_some_and(|leader| leader != self.raft.id());
        if unfit.is_none() || unfit == Some(Unfit::DiskFull) && has_successor {
            self.leadership.has_handed_over = false;
        }

        self.end_attempts_if_recovered(moment.now);
        match unfit {
            _ if self.raft.role() != Role::Leader => self.leadership.attempts = None,
            Some(cause @ (Unfit::StateDiffers | Unfit::DiskFull | Unfit::LoadingSnapshot)) => {
                self.hand_over_when_due(moment, cause, actions);
            }
            _ => {
                if let Some(attempts) = &mut self.leadership.attempts {
                    attempts.fit_since.get_or_insert(moment.now);
                }
            }
        }
        self.update_abstention(moment, actions);
        self.check_backstop(moment, actions);
    }

    /// When [`Node::review_leadership`] must be called at the latest.
    pub(crate) fn leadership_deadline(&self) -> Option<Time> {
        let yields = self.leadership.abstains && !self.is_unable();
        let yields_until = self.successor_due_at().filter(|_| yields);
        let deadlines =
            [yields_until, self.slow_apply_deadline(), self.leadership.backstop.deadline()];
        deadlines.into_iter().flatten().min()
    }

    /// Whether this leader, whose disk is full, can expect another member to take over.
    pub(crate) fn expects_hand_over(&self, now: Time) -> bool {
        let tried_us = self.leadership.attempts.map_or(0, |attempts| now.since(attempts.since));
        tried_us < 2 * self.hand_over_us() && self.fit_successor(now).is_some()
    }

    /// A leader has recovered once it has been fit for an election timeout. If only a large command does not fit into
    /// its log, the disk is reported as full and as free in turn, which must not restart the wait for the hand-over.
    fn end_attempts_if_recovered(&mut self, now: Time) {
        let timeout_us = self.options.raft.election_timeout_us;
        self.leadership.attempts.take_if(|attempts| {
            attempts.fit_since.is_some_and(|since| now.since(since) >= timeout_us)
        });
    }

    fn hand_over_when_due(&mut self, moment: Moment, cause: Unfit, actions: &mut Vec<Action>) {
        // Within an election timeout, the other members announce whether they have the same problem.
        let now = moment.now;
        let next_at = now.after(self.options.raft.election_timeout_us);
        let first = Attempts { since: now, next_at, fit_since: None };
        let attempts = Attempts { fit_since: None, ..self.leadership.attempts.unwrap_or(first) };
        self.leadership.attempts = Some(attempts);
        if now < attempts.next_at {
            return;
        }
        let Some(to) = self.fit_successor(now) else { return };

        // After a quiescence, the algorithm refuses until the target has answered a heartbeat.
        let has_begun = self.hand_over(moment, to, actions);
        let pause_us =
            if has_begun { self.hand_over_us() } else { self.options.raft.heartbeat_interval_us };
        self.leadership.attempts = Some(Attempts { next_at: now.after(pause_us), ..attempts });
        if has_begun && cause == Unfit::DiskFull {
            actions.push(Action::Report(Report::HandsOverForSpace { to }));
        }
    }

    /// Begins a transfer because this leader is not fit. Returns false if the algorithm refuses it.
    fn hand_over(&mut self, moment: Moment, to: NodeId, actions: &mut Vec<Action>) -> bool {
        let deadline = moment.now.after(self.options.raft.election_timeout_us);
        self.step(moment, Input::TransferLeadership { to, deadline }, actions);
        let has_begun = self.changes.transfers.take_refusal().is_none();
        self.leadership.has_handed_over |= has_begun;
        has_begun
    }

    /// Tells the algorithm whether this member may lead. Its name for a member that must not is a stalled disk.
    fn update_abstention(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        // The others may need the entries of a former leader before they can be elected, so it waits only for a time.
        let leads = self.raft.role() == Role::Leader;
        let yields = self.leadership.has_handed_over
            && !leads
            && self.successor_due_at().is_none_or(|due_at| moment.now < due_at);
        let abstains = yields || self.is_unable();

        let is_leaving = abstains || !self.raft.membership().voters.contains(&self.raft.id());
        if leads && is_leaving {
            self.name_successors(moment.now);
        }
        if std::mem::replace(&mut self.leadership.abstains, abstains) != abstains {
            let input = if abstains { Input::DiskStalled } else { Input::DiskRecovered };
            self.step(moment, input, actions);
        }
    }

    /// When this member has been without a leader for too long. `None` while it expects no heartbeats.
    fn successor_due_at(&self) -> Option<Time> {
        self.elections.without_leader_since().map(|since| since.after(self.hand_over_us()))
    }

    fn hand_over_us(&self) -> u64 {
        HAND_OVER_TIMEOUTS * self.options.raft.election_timeout_us
    }
}
