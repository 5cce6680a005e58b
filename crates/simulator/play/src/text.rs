//! Runs as text, for a terminal and for tests.

use crate::event::StepEvent;
use crate::guard::Stop;
use crate::recorder::Step;
use crate::run::Run;
use crate::server::Server;
use crate::server_view::role_name;
use crate::world::World;
use driftless_raft::{NodeId, Restored};
use std::fmt::Write as _;

/// The steps of a run as text.
#[derive(Clone, Debug)]
pub struct Narration {
    /// A line for each step, then a line for each server at the end.
    pub lines: Vec<String>,
    /// Whether all safety properties hold.
    pub is_safe: bool,
}

impl Run {
    /// Evaluates the run, and describes its steps. The error says why it is not valid.
    pub fn narrate(&self) -> Result<Narration, String> {
        let world = self.evaluate(&[])?;
        let steps = &world.recorder.steps;
        let is_safe = !steps.iter().any(|step| matches!(step.event, StepEvent::Broken(_)));
        let mut lines: Vec<String> = steps.iter().map(describe).collect();
        lines.push(String::new());
        lines.extend(world.describe());
        Ok(Narration { lines, is_safe })
    }

    /// This run as a file for `tests/moments`: the last decision, and the state of all servers after it.
    pub fn to_test(&self, stops: &[Stop]) -> Result<String, String> {
        let mut run = self.clone();
        run.actions.retain(|action| action.at <= run.until);
        let world = run.evaluate(stops)?;
        let run = serde_json::to_string(&run).map_err(|error| error.to_string())?;
        let mut text = format!("# A moment of the page \"Watch Raft decide\".\n> {run}\n");
        let is_decision =
            |step: &&Step| matches!(step.event, StepEvent::Decided(_) | StepEvent::Broken(_));
        let last = world.recorder.steps.iter().rfind(is_decision).map(describe);
        for line in last.into_iter().chain(world.describe()) {
            let _ = writeln!(text, "  {}", line.trim_start());
        }
        Ok(text)
    }
}

/// `  205.000 ms  S4  start an election for term 2, my log ends at 3^1 (SC.1)`
fn describe(step: &Step) -> String {
    let server = step.server.map_or_else(String::new, |id| format!("S{id}"));
    let rule = step.rule.map_or_else(String::new, |rule| format!(" ({rule})"));
    format!("{:>12.3} ms  {server:2}  {}{rule}", step.at as f64 / 1e3, step.event)
}

impl World {
    /// A line for each server.
    fn describe(&self) -> Vec<String> {
        self.servers.values().map(Server::describe).collect()
    }
}

impl Server {
    fn describe(&self) -> String {
        let id = self.id;
        let vote = |vote: Option<NodeId>| match vote {
            Some(vote) => format!("vote S{vote}"),
            None => "no vote".to_owned(),
        };
        if let Some(process) = &self.process {
            let (raft, role) = (&process.raft, role_name(process.raft.role()));
            let state = raft.hard_state();
            format!(
                "S{id} {role}, term {}, {}, commit {}, applied {}, durable {}: {}",
                state.current_term,
                vote(state.voted_for),
                state.commit_index,
                process.machine.applied,
                raft.durable_index(),
                raft.log_terms()
            )
        } else {
            let Restored { hard_state, trail: log_terms, .. } = &self.disk.restored;
            format!(
                "S{id} crashed, term {}, {}: {log_terms}",
                hard_state.current_term,
                vote(hard_state.voted_for)
            )
        }
    }
}
