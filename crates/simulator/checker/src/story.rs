//! Runs as text, in the format of the stories in `crates/raft/tests/stories`. A line that begins
//! with `>` is an action, which [`replay`](crate::replay()) repeats.

use crate::action::Action;
use crate::cache::Cache;
use crate::envelope::{Envelope, node_id};
use crate::profile::Profile;
use crate::rules::Rules;
use crate::search::{Counterexample, Step};
use crate::state::{NEW_DISK, State};
use driftless_raft::{Change, Effects, Index, Restored};
use std::cell::RefCell;
use std::fmt::Write as _;
use std::rc::Rc;

impl Counterexample {
    /// The whole run as a story: the commands that create the initial state, and all actions after
    /// it.
    pub fn story(&self) -> String {
        self.text(|_| Vec::new())
    }

    /// The story with the steps of the members below each action, and with the rule of the
    /// paper for each decision.
    pub fn narration(&self) -> String {
        self.text(Step::narration)
    }

    fn text(&self, narration: impl Fn(&Step) -> Vec<String>) -> String {
        let mut text = format!("# {}\n\n", self.violation);
        let setup = self.steps.first().map(|first| &*first.state.setup);
        for line in setup.into_iter().flatten() {
            let _ = writeln!(text, "> {line}");
        }
        text.push_str("> show\n");
        for step in &self.steps {
            for line in step.state.describe(step.action) {
                let _ = writeln!(text, "> {line}");
            }
            for line in narration(step) {
                let _ = writeln!(text, "  {line}");
            }
        }
        text
    }
}

impl Step {
    /// The decisions and messages of the members in this step, one per line.
    pub fn narration(&self) -> Vec<String> {
        let mut state = self.state.clone();
        let cache = Rc::new(RefCell::new(Cache::narrating()));
        state.cache = cache.clone();
        let last = state.next(self.action).err().map(|violation| violation.to_string());
        let lines = cache.borrow_mut().narration.take();
        lines.into_iter().flatten().chain(last).collect()
    }
}

impl State {
    /// Adds a line to the narration, if it is recorded.
    pub(crate) fn narrate(&self, line: impl FnOnce() -> String) {
        if let Some(narration) = &mut self.cache.borrow_mut().narration {
            narration.push(line());
        }
    }

    /// Adds the decisions of a member.
    pub(crate) fn narrate_notes(&self, id: usize, effects: &Effects) {
        for note in effects.notes.iter().flatten() {
            self.narrate(|| match note.rule() {
                Some(rule) => format!("S{} {note} ({rule})", node_id(id)),
                None => format!("S{} {note}", node_id(id)),
            });
        }
    }

    /// An action as commands of a story.
    pub fn describe(&self, action: Action) -> Vec<String> {
        let name = |id: usize| format!("S{}", node_id(id));
        let message = |at: usize| sent(&self.network[at].value);
        vec![match action {
            Action::Deliver(at) if !self.rules.keeps_delivered => {
                format!("deliver {}", message(at))
            }
            Action::Deliver(at) | Action::DeliverAgain(at) => format!("repeat {}", message(at)),
            Action::Campaign(id) => format!("campaign {}", name(id)),
            Action::Heartbeat(id) => format!("beat {}", name(id)),
            Action::RetryReads(id) => format!("timeout {}", name(id)),
            Action::Propose(id) => format!("propose {} 1", name(id)),
            Action::Read(id) => format!("read {}", name(id)),
            Action::SendEntries(id, to, at) => format!("send {} {} {at}", name(id), name(to)),
            Action::Apply(id) => format!("apply {} one", name(id)),
            Action::Sync(id) => format!("sync {} one", name(id)),
            Action::BeginSnapshot(id) => format!("snapshot {}", name(id)),
            Action::FinishSnapshot(id) => format!("store {}", name(id)),
            Action::LoseDisk(id) => format!("wipe {} {NEW_DISK}", name(id)),
            Action::Transfer(id, to) => format!("transfer {} {} 1000000", name(id), name(to)),
            Action::Compact(id) => {
                let through = self.rules.compactable(&self.members[id].value);
                format!("compact {} {}", name(id), through.unwrap_or_default().index)
            }
            Action::Crash(id, writes) => {
                return vec![
                    format!("crash {} {writes}", name(id)),
                    format!("restart {}", name(id)),
                ];
            }
            Action::Change(id, which) => {
                let changes: Vec<_> = self.rules.changes[which].iter().map(change).collect();
                format!("change {} {} forced", name(id), changes.join(" "))
            }
            Action::AdvanceClocks(which) => {
                let (steps, suspended) = &self.rules.clock_steps[which];
                let clocks = steps.iter().enumerate();
                let clocks = clocks.map(|(id, step)| format!("clock {} {step}", name(id)));
                return clocks.chain(suspended.map(|id| format!("pause {}", name(id)))).collect();
            }
        }]
    }
}

/// The lines that set up members with these disks.
pub(crate) fn beginning(disks: &[Restored], rules: &Rules, profile: Profile) -> Vec<String> {
    let first = disks[0].trail.membership_at(Index(0)).voters.len();
    let mut flags = vec!["small"];
    let mut flag = |is_set: bool, word| flags.extend(is_set.then_some(word));
    flag(!rules.pre_vote, "no-pre-vote");
    flag(!rules.check_quorum, "no-check-quorum");
    flag(rules.lease, "lease");
    flag(rules.snapshots_from_followers, "delegate");
    flag(rules.has_clocks(), "ticks");
    flag(!rules.election_ranks.is_empty(), "ranked");
    flags.extend(profile.flag());
    let mut lines = vec![format!("members {first} {}", flags.join(" "))];
    for (id, disk) in disks.iter().enumerate() {
        let (name, hard_state) = (node_id(id), disk.hard_state);
        if disk.trail.membership_at(Index(0)).voters.is_empty() {
            lines.push(format!("join S{name}"));
        } else if hard_state.current_term.0 > 0 {
            let vote = hard_state.voted_for.map_or(String::new(), |vote| format!(" vote S{vote}"));
            let runs = disk.trail.runs().iter();
            let terms = runs.flat_map(|run| (0..run.count()).map(|_| run.term.to_string()));
            let terms: Vec<String> = terms.collect();
            let term = hard_state.current_term;
            let mut parts = vec![format!("log S{name} term {term}{vote}: {}", terms.join(" "))];
            for entry in disk.trail.memberships() {
                let voters = entry.membership.voters.iter().map(|id| format!("S{id}"));
                let voters: Vec<String> = voters.collect();
                parts.push(format!("{} is {}", entry.index, voters.join(" ")));
            }
            lines.push(parts.join(", "));
        }
    }
    lines
}

/// The lines that cut all links except these. If `links` is empty, all links work.
pub(crate) fn links(members: usize, links: &[(usize, usize)]) -> Vec<String> {
    let mut lines = vec![String::from("heal")];
    let is_linked = |one, other| links.contains(&(one, other)) || links.contains(&(other, one));
    for one in 0..members {
        let cut = (one + 1..members).filter(|&other| !links.is_empty() && !is_linked(one, other));
        lines.extend(cut.map(|other| format!("quietly cut S{} S{}", node_id(one), node_id(other))));
    }
    lines
}

/// `S1 S2 Append …`
pub(crate) fn sent(Envelope { from, to, message }: &Envelope) -> String {
    format!("S{from} S{to} {message}")
}

fn change(change: &Change) -> String {
    match change {
        Change::AddVoter(id) => format!("+S{id}"),
        Change::AddLearner(id) => format!("learner:S{id}"),
        Change::AddWitness(id) => format!("witness:S{id}"),
        Change::Promote(id) => format!("promote:S{id}"),
        Change::Demote(id) => format!("demote:S{id}"),
        Change::Remove(id) => format!("-S{id}"),
        Change::Readmit { id, incarnation } => format!("readmit:S{id}:{incarnation}"),
        _ => format!("{change:?}"),
    }
}
