//! Checks the safety properties of Figure 3 after each step of a member, and that no acknowledged
//! write is lost.

use crate::decision::Before;
use crate::event::{Breach, Property, StepEvent};
use crate::safety::breach;
use crate::server::Server;
use crate::world::World;
use driftless_raft::{Index, LogTerms, NodeId, Position, Role};

impl World {
    /// Checks what a step of `id` may have violated.
    pub(crate) fn check_safety(&mut self, id: NodeId, before: &Before) {
        let Some(server) = self.servers.get(&id) else { return };
        let Some(raft) = server.raft() else { return };
        let (term, is_leader) = (raft.term(), raft.role() == Role::Leader);
        let was_leader = before.role == Role::Leader && before.term == term;
        let breaches = &mut self.breaches;
        if is_leader && !was_leader {
            let other = *self.safety.leaders.entry(term).or_insert(id);
            if other != id {
                breaches.push(breach(Property::ElectionSafety, &[other, id]));
            }
            breaches.extend(self.safety.completeness(server, term));
        }
        if is_leader && was_leader && !is_covered(server, before.last) {
            let entry = Some(before.last);
            breaches.push(Breach { entry, ..breach(Property::LeaderAppendOnly, &[id]) });
        }
        if raft.last() != before.last {
            let compared = raft.last().index.0.saturating_sub(server.log().first_index().0);
            self.recorder.work += (compared as usize * self.servers.len()) / 4;
            let others = self.servers.values().filter(|other| other.id != id);
            breaches.extend(others.filter_map(|other| log_matching(server, other)).take(1));
        }
        if raft.commit_index() > before.commit_index {
            let new = before.commit_index.next()..=raft.commit_index();
            breaches.extend(self.safety.commit(server, term, new.start().0..=new.end().0));
            for leader in self.servers.values().filter(|other| other.id != id) {
                let later = leader.raft().filter(|raft| raft.role() == Role::Leader);
                if let Some(later) = later {
                    breaches.extend(self.safety.completeness(leader, later.term()));
                }
            }
        }
    }

    /// Checks that the steps from `begin` on lost no acknowledged write. Figure 3 does not cover
    /// this, because it assumes that disks last.
    pub(crate) fn check_writes(&mut self, begin: usize) {
        // A loss is reported once, and the search for a lost write reads all logs.
        if !self.recorder.seen(&["broken", Property::NoLostWrite.name()]).is_null() {
            return;
        }
        let may_lose = |event: &StepEvent| match event {
            StepEvent::Writing { record, .. } => record.truncate_from.is_some(),
            StepEvent::Action { .. }
            | StepEvent::Answered { .. }
            | StepEvent::Applied { .. }
            | StepEvent::Durable { .. }
            | StepEvent::Restored { .. }
            | StepEvent::Stopped { .. } => true,
            _ => false,
        };
        let steps = &self.recorder.steps;
        let Some(cause) = (begin..steps.len()).rfind(|step| may_lose(&steps[*step].event)) else {
            return;
        };
        self.recorder.work += self.client.saved.len() / 4;
        let lost = self.client.saved.iter().find(|&&(entry, request)| {
            // A request that was repeated can be in other entries, too.
            let has_any =
                |server: &Server| server.commands.keys().any(|at| has_copy(server, *at, request));
            !(self.servers.values().any(|server| has_copy(server, entry, request))
                || self.servers.values().any(has_any))
                || self.servers.values().any(|server| has_committed_other(server, entry, request))
        });
        if let Some(&(entry, _)) = lost {
            self.breaches.push(Breach { entry: Some(entry), ..breach(Property::NoLostWrite, &[]) });
            self.record_breaches(cause);
        }
    }
}

/// Whether the command of this request is in a log or a snapshot of the server.
fn has_copy(server: &Server, entry: Position, request: u64) -> bool {
    let is_command = server.commands.get(&entry).is_some_and(|it| it.request == Some(request));
    let is_in = |log: &LogTerms| entry.index > log.base().index && log.contains(entry);
    let writes = server.process.iter().flat_map(|process| &process.writes);
    let mut snapshots = writes.flat_map(|write| &write.snapshot).chain(&server.disk.snapshot);
    (is_command && (is_in(server.log()) || is_in(&server.disk.restored.trail)))
        || snapshots.any(|snapshot| snapshot.machine.has_applied(request))
}

/// Whether the server takes another entry at this index for committed.
fn has_committed_other(server: &Server, entry: Position, request: u64) -> bool {
    let is_other = |at: Position| {
        at != entry || server.commands.get(&at).is_some_and(|it| it.request != Some(request))
    };
    server.raft().is_some_and(|raft| raft.commit_index() >= entry.index)
        && server.log().position_at(entry.index).is_some_and(is_other)
}

/// Whether the log of a server contains this entry, or its snapshot covers it.
fn is_covered(server: &Server, position: Position) -> bool {
    position.index <= server.log().base().index || server.log().contains(position)
}

/// Logs that contain the same entry are equal up to it.
fn log_matching(one: &Server, other: &Server) -> Option<Breach> {
    let (ours, theirs) = (one.log(), other.log());
    let first = ours.first_index().max(theirs.first_index());
    let last = ours.last().index.min(theirs.last().index);
    let ignores_commands = one.is_witness() || other.is_witness();
    let mut is_shared_above = false;
    for index in (first.0..=last.0).rev().map(Index) {
        let (our, their) = (ours.position_at(index)?, theirs.position_at(index)?);
        let is_shared = our == their
            && (ignores_commands || one.commands.get(&our) == other.commands.get(&their));
        is_shared_above |= our == their;
        if is_shared_above && !is_shared {
            let breach = breach(Property::LogMatching, &[one.id, other.id]);
            return Some(Breach { entry: Some(our), other: Some(their), ..breach });
        }
    }
    None
}
