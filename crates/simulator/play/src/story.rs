//! Turns a run of the model checker into a run of the page. The checker writes its runs as stories, in
//! the format of `crates/raft/tests/stories`: actions, and messages by their text. Here, the same actions
//! are taken with the same algorithm, and each message is found by its text.

use crate::guard::Stop;
use crate::network::{Body, Packet};
use crate::run::{
    Action, ActionKind, DiskSetup, EntrySetup, MembershipChange, Run, RunTime, ServerSetup, Setup,
    SetupRole,
};
use crate::world::World;
use driftless_checker::Mutation;
use driftless_raft::NodeId;

/// The time between two actions. The checker has no time, but a visitor needs some.
const PACE: RunTime = 20_000;

/// The run of this story. The mutation begins where the search did. An error is a line that the page
/// has no action for, or that cannot happen.
pub(crate) fn to_run(story: &str, mutation: Mutation, stops: &[Stop]) -> Result<Run, String> {
    let lines = story.lines().filter_map(|line| line.strip_prefix("> "));
    let lines = lines.map(|line| line.trim_start_matches("quietly "));
    let is_setup =
        |line: &&str| ["members ", "join ", "log "].iter().any(|setup| line.starts_with(setup));
    let (setup, actions): (Vec<&str>, Vec<&str>) = lines.partition(is_setup);
    let setup = set_up(&setup)?;
    let mut world = World::new(0, &setup, stops);
    let mut run = Run { seed: 0, setup, actions: Vec::new(), until: 0 };
    let mut writes = 0;
    for line in actions {
        let kinds = match line {
            "show" => vec![ActionKind::BreakRule { mutation }],
            _ => parse(line, &world, &mut writes).ok_or_else(|| format!("not possible: {line}"))?,
        };
        for kind in kinds {
            run.until += PACE;
            world.run_until(run.until)?;
            world.act(run.actions.len(), &kind);
            run.actions.push(Action { at: run.until, kind });
        }
    }
    run.until += PACE;
    Ok(run)
}

fn set_up(lines: &[&str]) -> Result<Setup, String> {
    let mut setup = Setup { manual: true, ..Setup::default() };
    for &line in lines {
        set_up_line(line, &mut setup).ok_or_else(|| format!("not supported: {line}"))?;
    }
    Ok(setup)
}

fn set_up_line(line: &str, setup: &mut Setup) -> Option<()> {
    match line.split(' ').collect::<Vec<_>>()[..] {
        ["members", size, ref flags @ ..] => {
            let known = ["small", "no-pre-vote", "no-check-quorum"];
            setup.servers = vec![ServerSetup::default(); size.parse().ok()?];
            setup.pre_vote = !flags.contains(&"no-pre-vote");
            setup.check_quorum = !flags.contains(&"no-check-quorum");
            flags.iter().all(|flag| known.contains(flag)).then_some(())
        }
        ["join", _] => {
            setup.servers.push(ServerSetup { role: SetupRole::Spare, ..ServerSetup::default() });
            Some(())
        }
        // `log S1 term 3 vote S3: 1 1`
        ["log", name, "term", ..] => {
            let (head, terms) = line.split_once(':')?;
            let words: Vec<&str> = head.split(' ').collect();
            let vote = match words.get(5) {
                Some(vote) => Some(server(vote)?),
                None => None,
            };
            let entry =
                |term: &str| Some(EntrySetup { term: term.parse().ok()?, key: None, value: None });
            let log: Option<Vec<EntrySetup>> = terms.split_whitespace().map(entry).collect();
            let disk = DiskSetup { term: words.get(3)?.parse().ok()?, vote, log: log? };
            let place = usize::try_from(server(name)?).ok()?.checked_sub(1)?;
            setup.servers.get_mut(place)?.disk = Some(disk);
            Some(())
        }
        _ => None,
    }
}

/// The actions of a line. `None` if there are none for it.
fn parse(line: &str, world: &World, writes: &mut u64) -> Option<Vec<ActionKind>> {
    let rest = line.split_once(' ').map_or("", |(_, rest)| rest);
    let action = match line.split(' ').collect::<Vec<_>>()[..] {
        ["deliver", ..] => ActionKind::Deliver { message: find(rest, world)? },
        ["drop", ..] => ActionKind::Drop { message: find(rest, world)? },
        ["repeat", ..] => {
            let message = find(rest, world)?;
            return Some(vec![ActionKind::Duplicate { message }, ActionKind::Deliver { message }]);
        }
        ["campaign", id] => ActionKind::Campaign { server: server(id)? },
        ["beat", id] => ActionKind::Heartbeat { server: server(id)? },
        ["sync", id, "one"] => ActionKind::CompleteWrite { server: server(id)? },
        ["crash", id, writes] => {
            ActionKind::Crash { server: server(id)?, writes: writes.parse().ok()? }
        }
        ["restart", id] => ActionKind::Restart { server: server(id)? },
        ["propose", id, "1"] => {
            *writes += 1;
            let (key, value) = ("x".to_owned(), writes.to_string());
            ActionKind::Write { key, value, server: Some(server(id)?) }
        }
        ["read", id] => {
            ActionKind::Read { key: "x".to_owned(), server: Some(server(id)?), stale: false }
        }
        ["heal"] => ActionKind::Heal { links: None },
        ["cut", one, other] => {
            let (one, other) = (server(one)?, server(other)?);
            ActionKind::Cut { links: vec![(one, other), (other, one)] }
        }
        ["change", id, ref changes @ ..] => {
            let changes = changes.iter().filter(|&&word| word != "forced");
            let changes: Option<Vec<_>> = changes.map(|word| change(word)).collect();
            ActionKind::ChangeMembership { changes: changes?, server: Some(server(id)?) }
        }
        _ => return None,
    };
    Some(vec![action])
}

fn change(word: &str) -> Option<MembershipChange> {
    if let Some((kind, id)) = word.split_once(':') {
        let server = server(id)?;
        return Some(match kind {
            "learner" => MembershipChange::AddLearner { server },
            "witness" => MembershipChange::AddWitness { server },
            "promote" => MembershipChange::Promote { server },
            "demote" => MembershipChange::Demote { server },
            _ => return None,
        });
    }
    let (sign, id) = word.split_at_checked(1)?;
    let server = server(id)?;
    match sign {
        "+" => Some(MembershipChange::AddVoter { server }),
        "-" => Some(MembershipChange::Remove { server }),
        _ => None,
    }
}

/// `S2`
fn server(name: &str) -> Option<u64> {
    name.strip_prefix('S')?.parse().ok()
}

/// The message with this text: `S1 S2 RequestVote term 1, log up to the start`
fn find(text: &str, world: &World) -> Option<u64> {
    let (from, rest) = text.split_once(' ')?;
    let (to, text) = rest.split_once(' ')?;
    let ends = (Some(NodeId(server(from)?)), Some(NodeId(server(to)?)));
    let is_meant = |packet: &Packet| {
        let Body::Raft { message, .. } = &*packet.body else { return false };
        (packet.from, packet.to) == ends && message.to_string() == text
    };
    world.network.find(is_meant).first().copied()
}
