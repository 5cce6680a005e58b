//! Lets the model checker find a run in which a broken rule loses data.

use crate::event::StepEvent;
use crate::guard::Stop;
use crate::story;
use driftless_checker::{Action, Bounds, Invariant, Limits, Mutation, Rules, State, search};
use driftless_raft::{Change, NodeId};
use serde_json::{Value, json};

/// A search that visits more states would take too long for a visitor.
const STATES_MAX: usize = 2_000_000;

/// See `explore` in `page/src/engine.ts`. Null, if the search finds nothing.
pub(crate) fn explore(mutation: Mutation, stops: &[Stop]) -> Result<Value, String> {
    let limits = Limits { cached_max: 300_000, ..Limits::states(STATES_MAX) };
    let report = search(&first_state(mutation), limits);
    let Some(counterexample) = report.counterexample else { return Ok(Value::Null) };
    let run = story::to_run(&counterexample.story(), mutation, stops)?;
    let world = run.evaluate(stops)?;
    let broken = world.recorder.steps.iter().find_map(|step| match &step.event {
        StepEvent::Broken(breach) => Some(breach.property.name()),
        _ => None,
    });
    let property = broken.ok_or_else(|| {
        format!("the run does not violate anything here, but: {}", counterexample.violation)
    })?;
    Ok(json!({ "run": run, "property": property, "states": report.states.max(1) }))
}

/// Where the search begins. Only violations count that a client could notice: most mutations violate
/// other invariants before.
fn first_state(mutation: Mutation) -> State {
    let only = match mutation {
        Mutation::ReadsAlone => vec![Invariant::ReadIsFresh],
        _ => [&[Invariant::ElectionSafety], &Invariant::DATA_LOSS[..]].concat(),
    };
    let state = match mutation {
        Mutation::AcknowledgesVolatile | Mutation::CountsItselfVolatile => {
            State::with_leader(3, 0, Bounds { crashes: 1, ..ELECTION }, Rules::default())
        }
        Mutation::CutsWithoutConflict => two_proposals(),
        Mutation::CountsLearners => with_learner(),
        Mutation::ReadsAlone => with_old_leader(),
        // The checker knows a small group in which the mutation does harm.
        _ => mutation.scene(),
    };
    let bounds = *state.bounds();
    let elections = bounds.elections + u8::from(mutation == Mutation::VoteNotDurable);
    let rules = Rules { only, ..state.rules().clone() };
    state
        .with_bounds(Bounds { elections, ..bounds })
        .with_rules(rules)
        .with_mutation(Some(mutation))
}

const ELECTION: Bounds = Bounds { term_max: 2, elections: 1, proposals: 1, ..Bounds::NOTHING };

/// S1 leads, and sends two entries. S3 reaches only S2.
fn two_proposals() -> State {
    let bounds = Bounds { proposals: 2, redeliveries: 1, ..ELECTION };
    let state = State::with_leader(3, 0, bounds, Rules::default());
    let links = vec![(0, 1), (1, 2)];
    let state = state.with_rules(Rules { links, ..Rules::default() });
    let [propose, sync] = [Action::Propose(0), Action::Sync(0)];
    state.after(propose).after(propose).after(sync).after(sync)
}

/// S1 leads three voters, and S4 is a learner that has the whole log.
fn with_learner() -> State {
    let changes = vec![vec![Change::AddLearner(NodeId(4))]];
    let bounds = Bounds { term_max: 1, changes: 1, ..Bounds::NOTHING };
    let state = State::with_leader(3, 1, bounds, Rules { changes, ..Rules::default() });
    state.after(Action::Change(0, 0)).settled().with_bounds(ELECTION)
}

/// S1 led term 1. S2 leads term 2, which S1 does not know, and has committed an entry of a client.
fn with_old_leader() -> State {
    let rules = Rules { append_heard: true, ..Rules::default() };
    let state = State::with_leader(3, 0, ELECTION, rules.clone());
    let state = state.with_rules(Rules { links: vec![(1, 2)], ..rules.clone() });
    let state = state.after(Action::Campaign(1)).settled().after(Action::Propose(1)).settled();
    state.with_rules(rules).with_bounds(Bounds { reads: 1, ..Bounds::NOTHING })
}

/// All runs are checked, so that a visitor never waits in vain.
#[cfg(test)]
mod tests {
    use super::explore;
    use crate::mutations::{OFFERED, name_of};
    use crate::run::Run;

    #[test]
    #[ignore = "long: .ci/run runs it"]
    fn every_mutation_leads_to_a_run_that_loses_data() {
        for (mutation, _) in OFFERED {
            let name = name_of(mutation);
            let found = explore(mutation, &[]).unwrap_or_else(|error| panic!("{name}: {error}"));
            assert!(!found.is_null(), "{name}: nothing was found");
            let run: Run = serde_json::from_value(found["run"].clone()).unwrap();
            println!("{name}: {} after {} states", found["property"], found["states"]);
            println!("{}", run.narrate().unwrap().lines.join("\n"));
        }
    }
}
