//! Snapshots from the second copy, and the comparison of states.
#![expect(clippy::disallowed_types, reason = "applications have hash maps")]

use crate::support::{apply, digest, entry, read, tick};
use driftless_machine::StateMachine;
use driftless_typed::{App, Context, Typed};
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, HashSet};
use std::time::Duration;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Sets {
    by_key: HashMap<u8, HashSet<u64>>,
    history: Vec<u64>,
    #[serde(deserialize_with = "zero")]
    lossy: u8,
}

#[derive(Serialize, Deserialize)]
enum Command {
    Add(u8, String),
    Clear(u8),
    First,
    Lose,
}

fn zero<'de, D: serde::Deserializer<'de>>(decoder: D) -> Result<u8, D::Error> {
    u8::deserialize(decoder).map(|_| 0)
}

impl App for Sets {
    type Command = Command;
    type Reply = Vec<u8>;

    fn apply(&mut self, command: Command, context: &mut Context<Self>) -> Vec<u8> {
        match command {
            Command::Add(key, _) => {
                self.by_key.entry(key).or_default().insert(context.random());
                context.after(Duration::from_millis(key.into()), Command::Clear(key));
            }
            Command::Clear(key) => {
                self.by_key.remove(&key);
                self.history.push(context.elapsed().as_millis() as u64);
            }
            Command::First => return self.by_key.keys().copied().collect(),
            Command::Lose => self.lossy = 1,
        }
        Vec::new()
    }
}

fn state(machine: &Typed<Sets>) -> Sets {
    machine.reader().read(Sets::clone).unwrap()
}

/// Frozen states are read in any order, or never. One member gets whole batches and is restored now and
/// then; the other one gets each command alone.
#[test]
fn a_snapshot_has_the_state_at_which_it_was_frozen() {
    for seed in 0..30 {
        let mut random = fastrand::Rng::with_seed(seed);
        let (mut member, mut other) = (Typed::<Sets>::new(), Typed::<Sets>::new());
        let mut frozen = Vec::new();
        for _ in 0..60 {
            let tick = tick(random.u64(0..30));
            let padding = "x".repeat(if random.u8(..) < 8 { 100_000 } else { 0 });
            let add = |_| entry::<Sets>(&Command::Add(random.u8(..), padding.clone()));
            let commands: Vec<_> = (0..seed % 7).map(add).collect();
            member.use_tick(tick);
            apply(&mut member, &commands);
            other.use_tick(tick);
            apply(&mut other, &[]);
            commands.chunks(1).for_each(|command| drop(apply(&mut other, command)));
            assert_eq!(member.next_timer(), other.next_timer());
            match random.u8(0..12) {
                0..4 => frozen.push((member.snapshot(), state(&member))),
                4 if !frozen.is_empty() => drop(frozen.remove(random.usize(..frozen.len()))),
                5..8 if !frozen.is_empty() => {
                    let (snapshot, expected) = frozen.remove(random.usize(..frozen.len()));
                    let mut restored = Typed::new();
                    restored.restore(&mut &*read(snapshot).unwrap()).unwrap();
                    assert_eq!(state(&restored), expected, "seed {seed}");
                }
                8 => member.restore(&mut &*read(other.snapshot()).unwrap()).unwrap(),
                9 => assert_eq!(digest(&mut member), digest(&mut other), "seed {seed}"),
                _ => {}
            }
        }
        assert_eq!(state(&member), state(&other), "seed {seed}");
    }
}

#[test]
fn replies_in_hash_order_make_members_differ_although_their_states_agree() {
    let [first, second] = [(); 2].map(|()| {
        let mut member = Typed::<Sets>::new();
        let add = |key| entry::<Sets>(&Command::Add(key, String::new()));
        apply(&mut member, &(0..50).map(add).collect::<Vec<_>>());
        let before = digest(&mut member);
        apply(&mut member, &[entry::<Sets>(&Command::First)]);
        // A snapshot finds it, and the next comparison must still know.
        read(member.snapshot()).unwrap();
        (before, digest(&mut member))
    });
    assert_eq!(first.0, second.0);
    assert_ne!(first.1, second.1);
}

#[test]
fn a_snapshot_that_would_lose_something_is_refused() {
    let mut member = Typed::<Sets>::new();
    apply(&mut member, &[entry::<Sets>(&Command::Lose)]);
    let error = read(member.snapshot()).unwrap_err().to_string();
    assert!(error.starts_with("the state cannot be stored"), "{error}");
}
