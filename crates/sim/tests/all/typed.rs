//! Typed state machines in the simulator: agreed time, and the mistakes that `simulate` must name.

use driftless_sim::{Scenario, scenario::Fault, simulate};
use driftless_typed::{App, Context, Events, TimerId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, UNIX_EPOCH};

/// One object with timers, and with a mistake if a command asks for it.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Queue {
    jobs: VecDeque<u64>,
    /// For each timer: the time of the simulation at which it is due.
    timers: BTreeMap<u64, (u64, TimerId)>,
    timers_set: u64,
    fired: u64,
    fired_early: u64,
    /// Whether a timer should have fired long ago.
    is_overdue: bool,
    #[serde(skip)]
    forgotten: u64,
    amount: Option<Amount>,
    new_commands: u64,
    /// Whether a command was applied before its version was agreed.
    came_early: bool,
    text_bytes: usize,
    pages: u64,
}

/// Serde decodes each of these as the first variant.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Amount {
    Small(u8),
    Large(u64),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    Push,
    Pop,
    Set(Duration),
    Cancel,
    Fire {
        number: u64,
        due: Duration,
    },
    UseGlobal,
    UseForgotten,
    Widen,
    EmitGlobal,
    EmitWide,
    Panic,
    ReplyWide,
    /// The command of version 1.
    New,
    /// Its reply has this size, so it ends batches early and fills small budgets.
    Page(usize),
    /// Fills the log.
    Text(String),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Reply {
    Number(u64),
    Amount(Amount),
    Page(String),
}

static GLOBAL: AtomicU64 = AtomicU64::new(0);

impl Events for Queue {
    type Event = (u64, Option<Amount>);
}

impl App for Queue {
    type Command = Command;
    type Reply = Option<Reply>;
    const VERSION: u32 = 1;

    fn since(command: &Command) -> u32 {
        matches!(command, Command::New).into()
    }

    fn apply(&mut self, command: Command, context: &mut Context<Self>) -> Option<Reply> {
        // The wall clocks of the members are wrong by whole hours.
        let world_us = context.now().duration_since(UNIX_EPOCH).unwrap().as_micros() as u64;
        let world_us = world_us % 3_600_000_000;
        match command {
            Command::Push => {
                let job = context.random();
                self.jobs.push_back(job);
                (0..job % 3).for_each(|it| context.emit([job as u8 % 4], &(job + it, None)));
            }
            Command::Pop => return self.jobs.pop_front().map(Reply::Number),
            Command::Set(delay) => {
                self.timers_set += 1;
                let fire =
                    Command::Fire { number: self.timers_set, due: context.elapsed() + delay };
                // The simulated clocks run up to 0.1% too fast.
                let due_us = world_us + delay.as_micros() as u64 * 999 / 1_000;
                self.timers.insert(self.timers_set, (due_us, context.after(delay, fire)));
            }
            Command::Cancel => assert!(context.cancel(self.timers.pop_last()?.1.1)),
            Command::Fire { number, due } => {
                let (due_us, timer) = self.timers.remove(&number).expect("it fires once");
                assert!(context.elapsed() > due && !context.cancel(timer));
                self.fired += 1;
                context.emit("fired", &(number, None));
                self.fired_early += u64::from(world_us < due_us);
            }
            Command::UseGlobal => return Some(Reply::Number(GLOBAL.fetch_add(1, Relaxed))),
            Command::UseForgotten => {
                self.forgotten += 1;
                self.jobs = [self.forgotten].into();
            }
            Command::Widen => self.amount = Some(Amount::Large(5)),
            Command::EmitGlobal => context.emit("", &(GLOBAL.fetch_add(1, Relaxed), None)),
            Command::EmitWide => context.emit("", &(0, Some(Amount::Large(5)))),
            Command::ReplyWide => return Some(Reply::Amount(Amount::Large(5))),
            Command::New => {
                self.new_commands += 1;
                self.came_early |= context.version() < 1;
                return Some(Reply::Amount(Amount::Small(5)));
            }
            Command::Page(bytes) => {
                self.pages += 1;
                return Some(Reply::Page(format!("{:bytes$}", self.pages)));
            }
            Command::Text(text) => {
                self.text_bytes += text.len();
                let total = self.text_bytes as u64;
                context.emit([total as u8 % 3], &(total, None));
                return Some(Reply::Number(total));
            }
            Command::Panic => assert!(self.jobs.len() < 3, "too many jobs"),
        }
        // No simulated fault leaves the cluster without a leader for so long.
        self.is_overdue = self.timers.values().any(|(due_us, _)| due_us + 60_000_000 < world_us);
        None
    }
}

fn has_true_clocks(seed: u64) -> bool {
    let scenario = Scenario::draw(seed);
    let is_wrong = |fault| matches!(fault, Fault::ClockLeap { .. } | Fault::ClockRate { .. });
    scenario.lease_drift_ppm.is_none()
        && !scenario.faults.iter().any(|planned| is_wrong(planned.fault))
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn timers_fire_once_and_never_early_with_faults_and_wrong_wall_clocks() {
    static FIRED: AtomicU64 = AtomicU64::new(0);
    for seed in 0..70 {
        let are_clocks_true = has_true_clocks(seed);
        let holds = move |queue: &Queue| {
            FIRED.fetch_max(queue.fired, Relaxed);
            !queue.is_overdue && (queue.fired_early == 0 || !are_clocks_true)
        };
        let command = |random: &mut driftless_sim::random::Random| match random.below(6) {
            0 => Command::Push,
            1 => Command::Pop,
            2 => Command::Cancel,
            _ => Command::Set(Duration::from_micros(random.below(3_000_000))),
        };
        simulate(seed..seed + 1, command, holds).unwrap();
    }
    assert!(FIRED.load(Relaxed) > 50);
}

#[test]
fn mistakes_are_named_with_their_seed_and_entry() {
    type Mistake = fn() -> Command;
    let mistakes: [(Mistake, &str); 7] = [
        (|| Command::Push, "the invariant does not hold"),
        (|| Command::UseGlobal, "another reply"),
        (|| Command::UseForgotten, "another state"),
        (|| Command::EmitGlobal, "not deterministic"),
        (|| Command::EmitWide, "its event does not reach the subscribers"),
        (|| Command::Widen, "Queue` cannot be stored"),
        (|| Command::Panic, "has panicked on its command (too many jobs)"),
    ];
    for (mistake, expected) in mistakes {
        let command = |random: &mut driftless_sim::random::Random| {
            if random.chance(1, 2) { mistake() } else { Command::Push }
        };
        let error = simulate(0..6, command, |queue: &Queue| queue.jobs.len() < 30).unwrap_err();
        let text = error.to_string();
        assert!(text.contains(expected) && text.contains(" at entry "), "{text}");
        assert!(text.contains("points to your application"), "{text}");
    }
}

fn old_or_new(random: &mut driftless_sim::random::Random) -> Command {
    if random.chance(1, 2) { Command::New } else { Command::Pop }
}

#[test]
fn commands_are_admitted_and_replies_are_decoded_as_in_a_real_member() {
    static NEW_COMMANDS: AtomicU64 = AtomicU64::new(0);
    let holds = |state: &Queue| {
        NEW_COMMANDS.fetch_max(state.new_commands, Relaxed);
        !state.came_early
    };
    simulate(0..20, old_or_new, holds).unwrap();
    assert!(NEW_COMMANDS.load(Relaxed) > 50);
    let error = simulate(0..1, |_| Command::ReplyWide, |_: &Queue| true).unwrap_err();
    assert!(error.to_string().contains("its reply does not reach the caller"), "{error}");
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn large_replies_change_neither_the_commands_that_are_applied_nor_their_replies() {
    simulate(
        0..20,
        |random| Command::Page((random.below(2) * random.below(20_000)) as usize),
        |_: &Queue| true,
    )
    .unwrap();
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn clients_get_the_truth_about_each_call_in_many_runs() {
    simulate(100..500, old_or_new, |_: &Queue| true).unwrap();
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn subscribers_get_each_event_or_a_gap_in_many_runs() {
    let command = |random: &mut driftless_sim::random::Random| match random.below(5) {
        0 | 1 => Command::Push,
        2 | 3 => Command::Pop,
        _ => Command::Set(Duration::from_micros(random.below(3_000_000))),
    };
    simulate(100..300, command, |_: &Queue| true).unwrap();
}
