//! Part of the simulator: the engine of the lesson "Watch Raft decide".
//!
//! This crate is internal: its items may change in any version.
//!
//! The engine evaluates a run of a Raft cluster, and returns every step of it, with the reason, the rule
//! of the paper and the line of code behind each decision.
//!
//! It runs the algorithm of the product, [`driftless_raft`], in virtual time, with a small driver around
//! it. The simulator's driver is the product's whole node, whose messages travel over connections. Here,
//! a visitor can hold, drop or repeat each message, as in the paper.
//!
//! A [`Run`] is plain data: a seed, the servers, and the visitor's actions. Equal runs have equal steps,
//! and an action changes no step before it. The lesson calls the engine with JSON ([`call`]);
//! `page/src/engine.ts` documents the types, and `page/src/scenes.json` contains the scenes. There is no
//! I/O, so the engine runs in a browser, too.
//!
//! # Code map
//!
//! `world.rs` has the cluster and the queue of events. `driver.rs` passes inputs to the algorithm, records
//! its decisions and carries out its effects. `delivery.rs` moves messages, `client.rs` is the client,
//! and `actions.rs` does what the visitor wants. `recorder.rs` records the steps. `safety/` checks the
//! safety properties. `explore.rs` lets the model checker find a run that violates a property.
//! `recording.rs` records the end of a run of another simulator in the same form, so that the lesson
//! can show it.

mod actions;
mod client;
mod clock;
mod decision;
mod delivery;
mod draw;
mod driver;
mod event;
mod explore;
mod guard;
mod input;
mod machine;
mod mutations;
mod network;
mod random;
mod recorder;
pub mod recording;
mod rules;
mod run;
mod safety;
mod server;
mod server_view;
mod story;
mod text;
mod view;
mod world;

pub use guard::{Stop, running_call};
pub use recording::Recording;
pub use run::Run;
pub use server_view::{DiskView, ProcessView, ServerView};
pub use text::Narration;

use recorder::{Recorder, Step};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use view::object;
use world::World;

/// Calls a function of the engine by its name, as `page/src/engine.ts` does. Input and answer are JSON.
/// `stops` is empty where panics unwind (see [`Stop`]).
pub fn call(name: &str, input: &str, stops: &[Stop]) -> String {
    let answer = match answer(name, input, stops) {
        Ok(value) => json!({ "ok": value }),
        Err(error) => json!({ "error": error }),
    };
    answer.to_string()
}

fn answer(name: &str, input: &str, stops: &[Stop]) -> Result<Value, String> {
    match name {
        "evaluate" => {
            let run: Run = parse(input)?;
            let recorder = run.evaluate(stops)?.recorder;
            let Recorder { steps, start, .. } = recorder;
            let steps: Vec<Value> = steps.into_iter().map(Step::into_json).collect();
            Ok(json!({ "start": start, "steps": steps }))
        }
        "explore" => {
            let Wanted { mutation } = parse(input)?;
            let mutation = mutations::named(&mutation);
            explore::explore(mutation.ok_or("there is no such mutation")?, stops)
        }
        "draw" => {
            let Drawn { seed } = parse(input)?;
            Ok(json!(Run::draw_with(seed, stops)))
        }
        "test" => {
            let Moment { run, at } = parse(input)?;
            Ok(json!(Run { until: at, ..run }.to_test(stops)?))
        }
        "catalog" => Ok(catalog()),
        _ => Err(format!("the engine has no function {name}")),
    }
}

#[derive(Deserialize)]
struct Wanted {
    mutation: String,
}

#[derive(Deserialize)]
struct Drawn {
    seed: u32,
}

#[derive(Deserialize)]
struct Moment {
    run: Run,
    at: u64,
}

fn parse<'a, T: Deserialize<'a>>(input: &'a str) -> Result<T, String> {
    serde_json::from_str(input).map_err(|error| error.to_string())
}

fn catalog() -> Value {
    let rule = |rule: &rules::Rule| {
        let fields = object([
            ("part", json!(rule.part)),
            ("text", json!(rule.text)),
            ("file", json!(rule.file)),
            ("line", json!(rule.line)),
            ("code", json!(rule.code)),
        ]);
        (rule.id.to_owned(), fields)
    };
    let rules: Map<String, Value> = rules::RULES.iter().map(rule).collect();
    let mutation = |(mutation, rule): &(driftless_checker::Mutation, &str)| json!({ "mutation": mutations::name_of(*mutation), "rule": rule });
    let mutations: Vec<Value> = mutations::OFFERED.iter().map(mutation).collect();
    json!({ "rules": rules, "mutations": mutations })
}

impl Run {
    /// Reads a run from JSON. The error names what is wrong.
    pub fn parse(text: &str) -> Result<Self, String> {
        let run: Self = parse(text)?;
        run.check()?;
        Ok(run)
    }

    /// The cluster at the end of this run.
    pub(crate) fn evaluate(&self, stops: &[Stop]) -> Result<World, String> {
        self.check()?;
        let mut world = World::new(self.seed, &self.setup, stops);
        for (number, action) in self.actions.iter().enumerate() {
            if action.at > self.until {
                break;
            }
            world.run_until(action.at)?;
            world.act(number, &action.kind);
        }
        world.run_until(self.until)?;
        Ok(world)
    }
}
