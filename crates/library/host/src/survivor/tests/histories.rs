//! Recoveries from every set of survivors, in generated histories of a model of Raft without messages and time.

use crate::random::Random;
use crate::report::{Integrity, LogFacts};
use crate::survivor::{Risk, Survivor};
use driftless_node::raft::{Change, Index, Membership, NodeId, NodeSet, Position};
use std::collections::{BTreeMap, BTreeSet};

const MEMBERS: u64 = 5;

#[test]
fn each_promise_holds_and_a_majority_of_settled_voters_gets_one() {
    let mut seen = BTreeSet::new();
    for seed in 0..300 {
        let mut history = History::new(seed);
        for _ in 0..12 {
            history.run_in_partition();
            history.check_recoveries(seed, &mut seen);
        }
    }
    // Both warnings occur with and without a loss.
    assert_eq!(seen.len(), 5, "{seen:?}");
}

#[derive(Clone)]
struct Entry {
    position: Position,
    /// The membership in force from this entry on.
    members: Membership,
}

#[derive(Clone)]
struct Member {
    term: u64,
    is_leader: bool,
    /// Begins at index 0.
    log: Vec<Entry>,
    commit_index: usize,
    /// The incarnation of a disk that replaces a lost one.
    replacement: Option<u64>,
}

impl Member {
    fn last(&self) -> &Entry {
        self.log.last().unwrap()
    }

    fn has(&self, position: Position) -> bool {
        self.log.get(position.index.0 as usize).is_some_and(|entry| entry.position == position)
    }

    fn append(&mut self, members: Membership) {
        self.log.push(Entry { position: Position::new(self.term, self.log.len() as u64), members });
    }

    fn is_admitted_in(&self, members: &Membership, id: NodeId) -> bool {
        members.readmitted.get(&id) == self.replacement.as_ref()
    }

    fn may_vote(&self, id: NodeId) -> bool {
        let members = &self.last().members;
        self.replacement.is_none() || self.is_admitted_in(members, id) && members.is_voter(id)
    }

    fn facts(&self, id: NodeId) -> LogFacts {
        let tail = &self.log[self.commit_index..];
        let is_intact = self.is_admitted_in(&self.last().members, id);
        let mut memberships: Vec<_> = tail.iter().map(|entry| entry.members.clone()).collect();
        memberships.dedup();
        LogFacts {
            integrity: if is_intact { Integrity::Intact } else { Integrity::NewDisk },
            ends: tail.iter().map(|entry| entry.position).collect(),
            memberships,
        }
    }
}

struct History {
    random: Random,
    members: BTreeMap<NodeId, Member>,
    committed: Position,
    /// All entries that have changed the voters, committed or not.
    changes: Vec<Position>,
}

impl History {
    fn new(seed: u64) -> Self {
        let members = Membership::of((1..=1 + seed % MEMBERS).map(NodeId));
        let log = vec![Entry { position: Position::ZERO, members }];
        let member = Member { term: 0, is_leader: false, log, commit_index: 0, replacement: None };
        Self {
            random: Random::new(seed),
            members: (1..=MEMBERS).map(|id| (NodeId(id), member.clone())).collect(),
            committed: Position::ZERO,
            changes: Vec::new(),
        }
    }

    /// Adds each risk to `seen`, and whether the chosen log was complete.
    fn check_recoveries(&self, seed: u64, seen: &mut BTreeSet<(Risk, bool)>) {
        let facts: Vec<_> =
            self.members.iter().map(|(&id, member)| (id, member.facts(id))).collect();
        let newest =
            self.members.values().map(Member::last).max_by_key(|last| last.position).unwrap();
        for survivors in 1..1 << MEMBERS {
            let survives = |id: NodeId| (survivors >> (id.0 - 1)) & 1 == 1;
            let logs = facts.iter().filter(|(id, _)| survives(*id)).map(|(id, log)| (*id, log));
            let survivor = Survivor::among(&logs.collect(), |_| true);
            let is_settled = |id| {
                let member = &self.members[&id];
                survives(id) && member.may_vote(id) && member.has(newest.position)
            };
            if newest.members.is_quorum(is_settled) {
                assert_eq!(survivor.as_ref().unwrap().risk, Risk::None, "seed {seed}");
            }
            let Some(survivor) = survivor else { continue };
            let chosen = &self.members[&survivor.member];
            let is_promised = match survivor.risk {
                Risk::None => true,
                Risk::MissedChange => self.changes.iter().all(|change| chosen.has(*change)),
                Risk::MissedCommands => false,
            };
            let is_complete = chosen.has(self.committed);
            assert!(
                is_complete || !is_promised,
                "seed {seed}, survivors {survivors:b}: {survivor}"
            );
            seen.insert((survivor.risk, is_complete));
        }
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.random.next_u64() % bound
    }

    fn pick(&mut self) -> NodeId {
        NodeId(1 + self.below(MEMBERS))
    }

    fn member(&mut self, id: NodeId) -> &mut Member {
        self.members.get_mut(&id).unwrap()
    }

    /// One member tries to lead, while it reaches only some of the others.
    fn run_in_partition(&mut self) {
        let id = self.pick();
        if self.below(20) == 0 {
            return self.lose_disk(id);
        }
        let reached: Vec<_> =
            (1..=MEMBERS).map(NodeId).filter(|other| *other == id || self.below(4) > 0).collect();
        if !self.members[&id].is_leader || self.below(2) == 0 {
            self.elect(id, &reached);
        }
        if !self.members[&id].is_leader {
            return;
        }
        for _ in 0..self.below(8) {
            self.propose(id);
            for &follower in &reached {
                if follower != id && self.below(4) > 0 {
                    self.replicate(id, follower);
                }
            }
            self.commit(id);
        }
    }

    fn lose_disk(&mut self, id: NodeId) {
        let incarnation = self.random.next_u64();
        let member = self.member(id);
        member.log.truncate(1);
        member.commit_index = 0;
        member.is_leader = false;
        member.replacement = Some(incarnation);
    }

    fn elect(&mut self, id: NodeId, reached: &[NodeId]) {
        let last = self.members[&id].last().clone();
        let votes = |voter| {
            let member = &self.members[&voter];
            reached.contains(&voter)
                && member.may_vote(voter)
                && member.last().position <= last.position
        };
        if !(votes(id) && last.members.may_lead(id) && last.members.is_quorum(votes)) {
            return;
        }
        let term = 1 + reached.iter().map(|voter| self.members[voter].term).max().unwrap();
        for &voter in reached {
            self.member(voter).term = term;
            self.member(voter).is_leader = voter == id;
        }
        assert!(self.members[&id].has(self.committed), "the model violates Leader Completeness");
        self.member(id).append(last.members);
    }

    /// Appends a change of members if that is possible, and otherwise a command.
    fn propose(&mut self, id: NodeId) {
        let changes: Vec<_> = (0..self.below(4)).map(|_| self.draw_change(id)).collect();
        let leader = self.members.get_mut(&id).unwrap();
        let before = leader.last().members.clone();
        let tail = &leader.log[leader.commit_index..];
        let may_change = tail
            .iter()
            .all(|entry| entry.position.term.0 == leader.term && entry.members == before);
        let after = if !may_change {
            before.clone()
        } else if before.is_joint() {
            Membership { outgoing: NodeSet::default(), ..before.clone() }
        } else {
            before.changed(&changes).unwrap_or_else(|_| before.clone())
        };
        leader.append(after);
        if leader.last().members.voters != before.voters {
            self.changes.push(leader.last().position);
        }
    }

    fn draw_change(&mut self, leader: NodeId) -> Change {
        let id = self.pick();
        let kind = self.below(3);
        let members = &self.members[&leader].last().members;
        let member = &self.members[&id];
        if let Some(incarnation) = member.replacement
            && !member.is_admitted_in(members, id)
        {
            return Change::Readmit { id, incarnation };
        }
        match (members.contains(id), kind) {
            (false, 0) => Change::AddVoter(id),
            (false, 1) => Change::AddLearner(id),
            (false, _) => Change::AddWitness(id),
            (true, 0) => Change::Remove(id),
            _ if members.is_voter(id) => Change::Demote(id),
            _ => Change::Promote(id),
        }
    }

    /// The follower receives the leader's log, or a prefix of it.
    fn replicate(&mut self, from: NodeId, to: NodeId) {
        let withheld = self.below(8).saturating_sub(5) as usize;
        let leader = self.members[&from].clone();
        let follower = self.member(to);
        let members = &leader.last().members;
        if follower.term > leader.term
            || !members.contains(to)
            || !follower.is_admitted_in(members, to)
        {
            return;
        }
        follower.term = leader.term;
        follower.is_leader = false;
        let last = (leader.log.len() - 1).saturating_sub(withheld);
        if !follower.has(leader.log[last].position) {
            follower.log = leader.log[..=last].to_vec();
        }
        follower.commit_index = follower.commit_index.max(leader.commit_index.min(last));
    }

    fn commit(&mut self, id: NodeId) {
        let leader = &self.members[&id];
        let stored = leader.last().members.quorum_index(|voter| {
            let member = &self.members[&voter];
            let last = member.last().position;
            let is_acknowledged = member.term == leader.term && last.term.0 == leader.term;
            if is_acknowledged { last.index } else { Index(0) }
        });
        let stored = stored.0 as usize;
        if stored > leader.commit_index {
            self.committed = self.committed.max(leader.log[stored].position);
            self.member(id).commit_index = stored;
        }
    }
}
