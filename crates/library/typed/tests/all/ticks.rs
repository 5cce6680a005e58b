//! Batches with several ticks.

use crate::support::{after, apply_in};
use crate::support::{apply, digest, entry, tick};
use bytes::Bytes;
use driftless_machine::BatchContext;
use driftless_machine::{StateMachine, Tick};
use driftless_typed::{App, Context, Typed};
use fastrand::Rng;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The time and a random number of each command and timer.
#[derive(Default, Serialize, Deserialize)]
struct Diary(Vec<(Duration, u64)>);

#[derive(Serialize, Deserialize)]
enum Command {
    Note,
    After(u64, Box<Command>),
    Panic,
}

impl App for Diary {
    type Command = Command;
    type Reply = (Duration, usize);

    fn apply(&mut self, command: Command, context: &mut Context<Self>) -> (Duration, usize) {
        self.0.push((context.elapsed(), context.random()));
        match command {
            Command::Note => {}
            Command::After(ms, later) => drop(context.after(Duration::from_millis(ms), *later)),
            Command::Panic => panic!("as ordered"),
        }
        (context.elapsed(), self.0.len())
    }
}

/// Applies the commands in as many batches as the limit of the replies demands, as a member does.
fn apply_with_ticks(
    machine: &mut Typed<Diary>,
    commands: &[Bytes],
    ticks: &[(usize, Tick)],
    reply_bytes_max: usize,
) -> Vec<Bytes> {
    let mut replies = Vec::new();
    loop {
        let done = replies.len();
        let rest = ticks.iter().filter(|(before, _)| *before >= done);
        let later_ticks = rest.map(|(before, tick)| (before - done, *tick)).collect();
        let context = BatchContext { later_ticks, reply_bytes_max, ..BatchContext::default() };
        replies.extend(apply_in(machine, &context, &commands[done..]));
        assert_eq!(machine.failure(), None);
        if replies.len() == commands.len() {
            return replies;
        }
    }
}

#[test]
fn commands_and_timers_see_the_same_times_however_the_log_is_cut_into_batches() {
    for seed in 0..300 {
        let mut random = Rng::with_seed(seed);
        let (mut one_by_one, mut batched) = (Typed::<Diary>::new(), Typed::<Diary>::new());
        driftless_node::Machine::enable_checks(&mut batched);
        let reply_bytes_max = random.usize(1..200);

        for _ in 0..4 {
            let (mut commands, mut ticks, mut expected) = (Vec::new(), Vec::new(), Vec::new());
            for _ in 0..random.usize(..20) {
                if random.bool() {
                    let tick = Tick { random: random.u64(..), ..tick(random.u64(..5)) };
                    ticks.push((commands.len(), tick));
                    apply_in(&mut one_by_one, &after(tick), &[]);
                } else {
                    let command = Command::After(random.u64(..10), Box::new(Command::Note));
                    commands.push(entry::<Diary>(&command));
                    expected.extend(apply(&mut one_by_one, &commands[commands.len() - 1..]));
                }
            }
            assert_eq!(
                apply_with_ticks(&mut batched, &commands, &ticks, reply_bytes_max),
                expected,
                "seed {seed}"
            );
            assert_eq!(digest(&mut batched), digest(&mut one_by_one), "seed {seed}");
            assert_eq!(batched.next_timer(), one_by_one.next_timer(), "seed {seed}");
        }
    }
}

#[test]
fn a_timer_that_panics_names_its_tick() {
    let mut machine = Typed::<Diary>::new();
    let commands = [Command::After(5, Box::new(Command::Panic)), Command::Note, Command::Note];
    let later_ticks = vec![(1, tick(1)), (2, tick(10))];
    let context = BatchContext { later_ticks, ..BatchContext::default() };
    apply_in(&mut machine, &context, &commands.each_ref().map(entry::<Diary>));

    let failure = machine.failure().unwrap();
    assert_eq!(failure.command, Some(commands.len() + 1));
    assert!(failure.why.contains("on a timer"), "{}", failure.why);
}
