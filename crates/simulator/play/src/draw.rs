//! Random runs: a visitor who does anything at any time. For tests, and to be surprised.

use crate::guard::Stop;
use crate::mutations::OFFERED;
use crate::random::random;
use crate::run::{
    Action, ActionKind, MembershipChange, Run, RunTime, ServerSetup, Setup, SetupRole,
};
use crate::server::Server;
use crate::world::World;

const DURATION: RunTime = 3_000_000;

impl Run {
    /// The run of this seed.
    pub fn draw(seed: u32) -> Self {
        Self::draw_with(seed, &[])
    }

    pub(crate) fn draw_with(seed: u32, stops: &[Stop]) -> Self {
        let mut dice = Dice { seed: u64::from(seed), drawn: 0 };
        let setup = draw_setup(&mut dice);
        let mut run = Self { seed, setup, actions: Vec::new(), until: DURATION };
        let mut world = World::new(seed, &run.setup, stops);
        let mut times: Vec<RunTime> =
            (0..5 + dice.below(30)).map(|_| dice.below(DURATION)).collect();
        times.sort_unstable();
        for at in times {
            // The actions refer to messages and requests that exist at that time.
            if world.run_until(at).is_err() {
                break;
            }
            let kind = draw_action(&mut dice, &world);
            world.act(run.actions.len(), &kind);
            run.actions.push(Action { at, kind });
        }
        run
    }
}

/// A sequence of random numbers.
struct Dice {
    seed: u64,
    drawn: u64,
}

impl Dice {
    fn below(&mut self, limit: u64) -> u64 {
        self.drawn += 1;
        random(&[self.seed, 0xd1ce, self.drawn]) % limit.max(1)
    }

    fn chance(&mut self, one_in: u64) -> bool {
        self.below(one_in) == 0
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> Option<T> {
        from.get(self.below(from.len() as u64) as usize).copied()
    }
}

fn draw_setup(dice: &mut Dice) -> Setup {
    let voters = 1 + dice.below(6);
    let mut roles = vec![SetupRole::Voter; voters as usize];
    if voters > 1 && dice.chance(4) {
        roles.push(SetupRole::Witness);
    }
    roles.extend((0..dice.below(2)).map(|_| SetupRole::Learner));
    roles.extend((0..dice.below(2)).map(|_| SetupRole::Spare));
    let server = |role| ServerSetup { role, ..ServerSetup::default() };
    let has_leases = dice.chance(4);
    Setup {
        servers: roles.into_iter().map(server).collect(),
        pre_vote: dice.chance(2),
        check_quorum: has_leases || dice.chance(2),
        lease_drift: has_leases.then_some(10.0),
        snapshot_every: dice.chance(3).then_some(5),
        manual: dice.chance(10),
        ..Setup::default()
    }
}

fn draw_action(dice: &mut Dice, world: &World) -> ActionKind {
    // Now and then, a server, a message or a request that does not exist.
    let servers = world.servers.len() as u64;
    let unknown = u64::from(dice.chance(20));
    let server = 1 + dice.below(servers + unknown);
    let other = 1 + dice.below(servers);
    let messages: Vec<u64> = world.network.packets.keys().copied().collect();
    let message = dice.pick(&messages).unwrap_or_default();
    let request = 1 + dice.below(world.client.requests.len() as u64 + 1);
    let key = dice.pick(&["x", "y"]).unwrap_or_default().to_owned();
    let anywhere = dice.chance(3).then_some(server);
    let down = |server: &&Server| server.process.is_none();
    let suspended = |server: &&Server| server.process.is_some() && !server.is_active();
    let those = |condition: &dyn Fn(&&Server) -> bool| -> Vec<u64> {
        world.servers.values().filter(condition).map(|server| server.id.0).collect()
    };
    match dice.below(40) {
        0 | 1 => ActionKind::Crash { server, writes: dice.below(3) as usize },
        2..=4 => ActionKind::Restart { server: dice.pick(&those(&down)).unwrap_or(server) },
        5 => ActionKind::Suspend { server },
        6 | 7 => ActionKind::Resume { server: dice.pick(&those(&suspended)).unwrap_or(server) },
        8 => ActionKind::SlowDisk { server, factor: [1.0, 30.0, 1000.0][dice.below(3) as usize] },
        9 if dice.chance(3) => ActionKind::LoseDisk { server },
        9 | 10 => ActionKind::SetClock { server, speed: 0.95 + dice.below(11) as f64 / 100.0 },
        11 => ActionKind::Cut { links: vec![(server, other)] },
        12 => ActionKind::Heal { links: Some(vec![(server, other)]) },
        13 => ActionKind::Heal { links: None },
        14 => {
            let (one, rest) = (1..=servers).partition(|_| dice.chance(2));
            ActionKind::Partition { groups: vec![one, rest] }
        }
        15 => ActionKind::Hold { message },
        16 => ActionKind::Release { message },
        17 => ActionKind::Deliver { message },
        18 => ActionKind::Drop { message },
        19 => ActionKind::Duplicate { message },
        20..=23 => ActionKind::Write { key, value: dice.below(100).to_string(), server: anywhere },
        24 => ActionKind::Increment { key, server: anywhere },
        25 | 26 => ActionKind::Read { key, server: anywhere, stale: dice.chance(4) },
        27 => ActionKind::LoseReply { request },
        28 => ActionKind::Retry { request, server: anywhere, forgetful: dice.chance(3) },
        29 => ActionKind::Campaign { server },
        30 => ActionKind::SetTimeout { server, after: dice.below(300_000) },
        31 | 32 => {
            let count = 1 + dice.below(2);
            let changes = (0..count).map(|_| draw_change(dice, servers)).collect();
            ActionKind::ChangeMembership { changes, server: anywhere }
        }
        33 => ActionKind::Transfer { to: server },
        34 => ActionKind::TakeSnapshot { server },
        35 => ActionKind::CompleteWrite { server },
        36 => ActionKind::Heartbeat { server },
        37 => ActionKind::Continue,
        // Half of the seeds keep all rules.
        38 if dice.seed % 2 == 1 => {
            ActionKind::BreakRule { mutation: OFFERED[dice.below(OFFERED.len() as u64) as usize].0 }
        }
        _ => ActionKind::RestoreRules,
    }
}

fn draw_change(dice: &mut Dice, servers: u64) -> MembershipChange {
    let server = 1 + dice.below(servers);
    match dice.below(7) {
        0 => MembershipChange::AddVoter { server },
        1 => MembershipChange::AddLearner { server },
        2 => MembershipChange::AddWitness { server },
        3 => MembershipChange::Promote { server },
        4 => MembershipChange::Demote { server },
        5 => MembershipChange::Remove { server },
        _ => MembershipChange::Readmit { server },
    }
}

#[cfg(test)]
mod tests {
    use crate::event::{Property, StepEvent};
    use crate::recorder::{Step, merge};
    use crate::rules::RULES;
    use crate::run::Run;
    use crate::{Recorder, call};
    use serde_json::Value;

    const SEEDS: u32 = 300;

    fn steps(run: &Run) -> Vec<Value> {
        let recorder = run.evaluate(&[]).unwrap().recorder;
        recorder.steps.into_iter().map(Step::into_json).collect()
    }

    /// A failing seed can be watched: `driftless sim --run SEED`, or in the page.
    #[test]
    fn all_actions_work_at_any_time() {
        check_runs(0..16);
    }

    #[test]
    #[ignore = "long: .ci/run runs it"]
    fn all_actions_work_in_many_runs() {
        check_runs(16..SEEDS);
    }

    fn check_runs(seeds: std::ops::Range<u32>) {
        for seed in seeds {
            let run = Run::draw(seed);
            let world = run.evaluate(&[]).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
            let Recorder { steps, start, .. } = &world.recorder;
            let breaks_rules = seed % 2 == 1;
            let loses_disks = world.servers.values().any(|server| server.disk.lost > 0);
            let mut restored = start.clone();
            for (number, step) in steps.iter().enumerate() {
                merge(&mut restored, step.patch());
                assert!(step.cause.is_none_or(|cause| cause < number), "seed {seed}: {number}");
                let is_known = |id| RULES.iter().any(|rule| rule.id == id);
                assert!(step.rule.is_none_or(is_known), "seed {seed}: {:?}", step.rule);
                let is_wrong = match &step.event {
                    StepEvent::Broken(it) if it.property == Property::NoLostWrite => !loses_disks,
                    StepEvent::Broken(_) | StepEvent::Stopped { .. } => true,
                    _ => false,
                };
                assert!(breaks_rules || !is_wrong, "seed {seed}: {}", step.event);
            }
            assert!(steps.is_sorted_by_key(|step| step.at), "seed {seed}");
            // Changes after the last step belong to the next step.
            merge(&mut restored, world.recorder.pending());
            assert_eq!(&restored, world.recorder.seen(&[]), "seed {seed}");
        }
    }

    #[test]
    #[ignore = "long: .ci/run runs it"]
    fn a_longer_run_has_the_same_steps_and_more() {
        for seed in 0..20 {
            let mut run = Run::draw(seed);
            let (whole, again) = (steps(&run), steps(&run));
            assert_eq!(whole, again, "seed {seed}");
            run.until = 1_000_000;
            let part = steps(&run);
            assert_eq!(part[..], whole[..part.len()], "seed {seed}");
            assert!(whole.get(part.len()).is_none_or(|next| next["at"].as_u64() > Some(1_000_000)));
        }
    }

    #[test]
    fn the_page_gets_the_same_run() {
        let answer: Value = serde_json::from_str(&call("draw", r#"{"seed":7}"#, &[])).unwrap();
        let run: Run = serde_json::from_value(answer["ok"].clone()).unwrap();
        assert_eq!(run, Run::draw(7));
    }
}
