//! The two searches: all states within small bounds, and long random walks.

use super::log::{contains, ids_of};
use super::machine::{Leader, Program};
use super::operator::check_ways_out;
use super::violation::Violation;
use super::world::Fork;
use super::world::{Action, World};
use fastrand::Rng;
use std::collections::{BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher as _};

/// Candidates could otherwise outbid each other for ever.
const TERM_MAX: u64 = 40;

/// Which actions a search takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// The operator starts either program, kills, hands back, restores, loses disks, brings back old files
    /// and deletes kept ones.
    Disks,
    /// The operator acts as in `Disks`, and also cuts links, takes new copies of files, and lets
    /// elections fail.
    Everything,
    /// The operator acts as in `Everything`, and also restores with a label, undoes that, puts back copies on a
    /// majority, forces a new cluster, and adds and removes members.
    Forks,
    /// The operator starts etcd or release 0.1.3, kills, hands back and restores.
    Release,
    /// The operator starts etcd, release 0.1.3 or this release, kills, hands back and deletes kept files.
    Upgrade,
}

/// How many further actions of each kind a run may have. The other actions are not limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Budget {
    pub(super) operator: u8,
    /// Elections and writes in either program.
    pub(super) raft: u8,
    /// Candidacies in the takeover.
    pub(super) ballots: u8,
}

/// A violation, and the actions that lead to it.
pub(super) type Failure = (Violation, Vec<Action>);

/// Visits all states within the budget, the nearest first. Returns their number.
pub(super) fn visit_all(start: &World, scope: Scope, budget: Budget) -> Result<usize, Failure> {
    let (mut seen, mut checked) = (BTreeSet::new(), BTreeSet::new());
    // For each state, its predecessor and the action from there.
    let mut steps: Vec<Option<(usize, Action)>> = vec![None];
    let mut queue = VecDeque::from([(start.clone(), budget, 0)]);
    while let Some((world, budget, number)) = queue.pop_front() {
        for action in actions(&world, scope) {
            let mut next = world.clone();
            let mut result = next.apply(action);
            if result.is_ok() && next == world {
                continue;
            }
            let Some(budget) = budget.after(action, &world, &next) else { continue };
            if result.is_ok()
                && (!is_in_scope(&next) || !seen.insert(fingerprint(&(&next, budget))))
            {
                continue;
            }
            let disks: Vec<_> = next.machines.iter().map(|it| (&it.disk, it.is_outdated)).collect();
            if result.is_ok() && checked.insert(fingerprint(&(disks, &next.committed))) {
                result = check_ways_out(&next, scope == Scope::Release);
            }
            steps.push(Some((number, action)));
            match result {
                Ok(()) => queue.push_back((next, budget, steps.len() - 1)),
                Err(Violation::Excluded) => {}
                Err(violation) => {
                    let path = std::iter::successors(steps[steps.len() - 1], |(at, _)| steps[*at]);
                    let mut path: Vec<_> = path.map(|(_, action)| action).collect();
                    path.reverse();
                    return Err((violation, path));
                }
            }
        }
    }
    Ok(seen.len())
}

/// Takes random actions. The seed also selects how often the operator interferes.
pub(super) fn walk(start: &World, scope: Scope, seed: u64) -> Result<(), Failure> {
    let (mut random, mut world, mut path) = (Rng::with_seed(seed), start.clone(), Vec::new());
    let calm = random.u8(3..24);
    for step in 0..100 * start.machines.len() {
        let mut possible = actions(&world, scope);
        let is_operator = random.u8(..calm) == 0;
        // Most faults end a migration for good, so they are rarer than starts and hand-backs.
        let weight = |action: &Action| match action {
            Action::StartDriftless(_) | Action::StartRelease(_) => 24 * u8::from(is_operator),
            Action::HandBack(_) | Action::HandBackWithRelease(_) | Action::StartEtcd(_) => {
                12 * u8::from(is_operator)
            }
            Action::Restore(_) | Action::RestoreWithLabel(_)
                if world.machines.iter().any(|it| it.disk.history() == 1) =>
            {
                8 * u8::from(is_operator)
            }
            Action::Kill(_)
            | Action::CopyFiles
            | Action::FailToCreate(_)
            | Action::ToggleMember(..) => 4 * u8::from(is_operator),
            action if action.is_of_operator() => u8::from(is_operator),
            _ if is_operator => 0,
            Action::Elect(..) | Action::Write(_) | Action::Purge(_) => 3,
            Action::RaiseTerm(_) => 1,
            _ => 24,
        };
        possible.retain(|action| random.u8(..24) < weight(action));
        let Some(action) = random.choice(possible) else { continue };
        let mut next = world.clone();
        let mut result = next.apply(action);
        if result == Err(Violation::Excluded)
            || !is_in_scope(&next)
            || result.is_ok() && next == world
        {
            continue;
        }
        path.push(action);
        if result.is_ok() && step % 8 == 0 {
            result = check_ways_out(&next, scope == Scope::Release);
        }
        result.map_err(|violation| (violation, path.clone()))?;
        world = next;
    }
    Ok(())
}

/// Removes the actions of a walk that its violation does not need.
pub(super) fn shrink(start: &World, scope: Scope, (violation, mut path): Failure) -> Failure {
    let fails = |path: &[Action]| {
        let mut world = start.clone();
        for action in path {
            if !actions(&world, scope).contains(action) {
                continue;
            }
            if let Err(found) = world.apply(*action) {
                return found == violation;
            }
            if !is_in_scope(&world) {
                return false;
            }
        }
        check_ways_out(&world, scope == Scope::Release) == Err(violation)
    };
    let without = |path: &[Action], at: usize| [&path[..at], &path[at + 1..]].concat();
    while let Some(shorter) =
        (0..path.len()).rev().map(|at| without(&path, at)).find(|it| fails(it))
    {
        path = shorter;
    }
    (violation, path)
}

/// Only a minority of disks is lost, apart from the moments in the middle of a restore.
fn is_in_scope(world: &World) -> bool {
    let is_unharmed = |id: usize| !world.machines[id].is_lost && !world.machines[id].is_outdated;
    let is_short = |id: usize| {
        let disk = &world.machines[id].disk;
        let mut terms = disk.node.iter().map(|node| node.log.term).chain([disk.etcd.term]);
        terms.all(|term| u64::from(term) < TERM_MAX) && disk.promise.term < TERM_MAX
    };
    let is_restoring = ids_of(world.used).all(is_unharmed);
    (is_restoring || world.current_history().is_some()) && world.ids().all(is_short)
}

fn actions(world: &World, scope: Scope) -> Vec<Action> {
    let mut actions = Vec::new();
    for (id, machine) in world.machines.iter().enumerate() {
        let others = world.ids().filter(|other| *other != id);
        actions.extend([Action::StartEtcd(id), Action::Kill(id)]);
        if scope != Scope::Release {
            actions.extend([Action::StartDriftless(id), Action::HandBack(id)]);
        }
        if matches!(scope, Scope::Release | Scope::Upgrade) {
            actions.extend([Action::StartRelease(id), Action::HandBackWithRelease(id)]);
        }
        if scope == Scope::Upgrade {
            actions.push(Action::DeleteKeptFiles(id));
        }
        if matches!(scope, Scope::Everything | Scope::Forks) {
            actions.extend(others.clone().map(|other| Action::ToggleCut(id, other)));
            actions.push(Action::CopyFiles);
            actions.extend(world.is_creating(id).then_some(Action::FailToCreate(id)));
            actions.extend(machine.log().map(|_| Action::RaiseTerm(id)));
        }
        let is_restored = contains(world.restored_voters(), id);
        if scope != Scope::Upgrade && is_restored && world.may_fork(Fork::Etcdutl) {
            actions.push(Action::Restore(id));
        }
        if matches!(scope, Scope::Disks | Scope::Everything | Scope::Forks) {
            let faults = [Action::BringBackOldFiles, Action::LoseDisk, Action::DeleteKeptFiles];
            actions.extend(faults.map(|fault| fault(id)));
            actions.extend((machine.program == Program::Etcd).then_some(Action::Purge(id)));
        }
        if scope == Scope::Forks {
            actions.extend(forks(world, id));
        }
        if matches!(machine.program, Program::Waiting(_) | Program::WaitingInRelease(_)) {
            actions.extend(others.map(|other| Action::Ask(id, other)).chain([Action::Advance(id)]));
        } else if machine.leader.is_some() {
            actions.extend(world.followers(id).map(|other| Action::Replicate(id, other)));
            actions.push(Action::Write(id));
        } else {
            let (supporters, size) = (world.supporters(id), machine.voters().count_ones() / 2 + 1);
            let is_quorum =
                |it: &u8| it & supporters == *it && contains(*it, id) && it.count_ones() == size;
            actions
                .extend((0..=supporters).filter(is_quorum).map(|voters| Action::Elect(id, voters)));
        }
    }
    actions
}

/// The actions of [`Scope::Forks`] at one member.
fn forks(world: &World, id: usize) -> Vec<Action> {
    let (machine, mut actions) = (&world.machines[id], Vec::new());
    let is_unharmed = |id: usize| !world.machines[id].is_lost && !world.machines[id].is_outdated;
    match &machine.replaced {
        Some(old) if old.cluster_id != machine.disk.cluster_id => actions.push(Action::Undo(id)),
        None if world.may_fork(Fork::Label)
            && is_unharmed(id)
            && contains(world.restored_voters(), id) =>
        {
            actions.push(Action::RestoreWithLabel(id));
        }
        _ => {}
    }
    if world.fork.is_none() && ids_of(world.used).all(is_unharmed) && contains(world.used, id) {
        actions.push(Action::PutBackCopies(id));
    }
    if world.may_force(id) {
        actions.push(Action::ForceDriftless(id));
        actions.extend((!machine.disk.is_fenced).then_some(Action::ForceEtcd(id)));
    }
    let is_idle =
        |leader: Leader| machine.log().is_some_and(|log| log.entries.len() == leader.commit.into());
    let is_abandoned = world.fork == Some(Fork::Forced) && machine.disk.history() == 0;
    if machine.leader.is_some_and(is_idle) && !is_abandoned {
        let may_change =
            |other: &usize| *other != id && contains(machine.voters() | !world.used, *other);
        actions.extend(world.ids().filter(may_change).map(|other| Action::ToggleMember(id, other)));
    }
    actions
}

impl Action {
    fn is_of_operator(self) -> bool {
        use Action::{Advance, Ask, Elect, Purge, RaiseTerm, Replicate, Write};
        !matches!(
            self,
            Elect(..) | RaiseTerm(_) | Write(_) | Replicate(..) | Purge(_) | Ask(..) | Advance(_)
        )
    }
}

impl Budget {
    fn after(mut self, action: Action, before: &World, after: &World) -> Option<Self> {
        let is_candidacy = |id: usize| {
            let (before, after) = (&before.machines[id], &after.machines[id]);
            before.disk.promise.term < after.disk.promise.term
                && matches!(&after.program, Program::Waiting(view) if view.report().vote == Some(id as u64))
        };
        let left = match action {
            Action::Advance(id) if is_candidacy(id) => &mut self.ballots,
            Action::Ask(..) | Action::Advance(_) | Action::Replicate(..) => return Some(self),
            action if action.is_of_operator() => &mut self.operator,
            _ => &mut self.raft,
        };
        *left = left.checked_sub(1)?;
        Some(self)
    }
}

fn fingerprint(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
