//! Consensus alone: three `driftless_raft::Raft`s, each with the payload store and the in-memory
//! log of `driftless-node`.
//!
//! The conditions are those of raft-rs: messages are passed as structures without encoding,
//! members share their payloads, and there are no replies and no client sessions. The members run
//! as in a node: entries are sent as soon as this is permitted and looked up by position, and each
//! record passes through the log before its ticket completes.

use crate::{COMPACT_EVERY, Cluster, MEMBERS, commands};
use driftless_node::codec::{Entries, Entry, EntryKind};
use driftless_node::log::SnapshotMeta;
use driftless_node::raft::{
    Config, Effect, Effects, GroupId, Index, Input, Membership, Message, Moment, NodeId, Position,
    Raft, Restored, Role, Term, Time,
};
use driftless_node::{LogJob, MemoryLog, Payloads};
use std::collections::VecDeque;
use std::mem;

const GROUP: GroupId = GroupId(1);

struct Member {
    raft: Raft,
    payloads: Payloads,
    log: MemoryLog,
    applied: Index,
    /// Commands and bytes applied.
    commands: u64,
    bytes: u64,
    compacted: u64,
}

/// A message in flight.
struct Envelope {
    to: usize,
    /// The input for its receiver.
    input: Input,
    /// Whether it carries entries.
    has_entries: bool,
}

/// The messages in flight, in the order in which they were sent.
#[derive(Default)]
struct Mailbox {
    messages: Vec<Envelope>,
    /// The entries of the messages that carry any.
    entries: VecDeque<Entries>,
}

/// Three members and the messages between them.
pub struct Algorithm {
    members: Vec<Member>,
    mailbox: Mailbox,
    leader: usize,
    effects: Effects,
    now: u64,
    /// A reused buffer.
    arrived: Vec<Envelope>,
}

impl Default for Algorithm {
    fn default() -> Self {
        Self::new()
    }
}

impl Algorithm {
    /// Elects a leader.
    pub fn new() -> Self {
        let mut cluster = Self {
            members: (1..=MEMBERS).map(|id| Member::new(NodeId(id))).collect(),
            mailbox: Mailbox::default(),
            leader: 0,
            effects: Effects::new(),
            now: 1,
            arrived: Vec::new(),
        };
        let moment = cluster.moment();
        let Self { members, mailbox, effects, .. } = &mut cluster;
        members[0].raft.step(moment, Input::Campaign, effects);
        members[0].execute(moment, effects, mailbox);
        cluster.run_until_idle();
        assert_eq!(cluster.members[0].raft.role(), Role::Leader);
        cluster
    }

    fn moment(&self) -> Moment {
        Moment { now: Time(self.now), random: self.now.wrapping_mul(0x9e37_79b9) }
    }

    fn run_until_idle(&mut self) {
        let moment = self.moment();
        let Self { members, mailbox, effects, arrived, .. } = self;
        while !mailbox.messages.is_empty() {
            mem::swap(&mut mailbox.messages, arrived);
            for Envelope { to, input, has_entries } in arrived.drain(..) {
                let member = &mut members[to];
                if has_entries {
                    member.payloads.offer(mailbox.entries.pop_front().expect("it has entries"));
                }
                member.raft.step(moment, input, effects);
                member.execute(moment, effects, mailbox);
                if has_entries {
                    member.payloads.end_offer();
                }
            }
        }
    }
}

impl Member {
    fn new(id: NodeId) -> Self {
        let membership = Membership::of((1..=MEMBERS).map(NodeId));
        let restored = Restored::of(membership.clone());
        let moment = Moment { now: Time(1), random: id.0 };
        Self {
            raft: Raft::new(Config::new(id), restored, moment).expect("an empty log"),
            payloads: Payloads::new(GROUP, 8 << 20),
            log: MemoryLog::new(GROUP, membership),
            applied: Index(0),
            commands: 0,
            bytes: 0,
            compacted: 0,
        }
    }

    /// Executes the effects of a step, and the steps that result from them. Disk and links complete
    /// immediately.
    fn execute(&mut self, moment: Moment, effects: &mut Effects, mailbox: &mut Mailbox) {
        let from = self.raft.id();
        let mut done = 0;
        while let Some(effect) = effects.list.get_mut(done) {
            done += 1;
            match *effect {
                Effect::Persist(ref persist) => {
                    let ticket = persist.ticket;
                    let record = self.payloads.record(persist, self.applied);
                    self.log.append(record);
                    self.raft.step(moment, Input::Persisted { ticket }, effects);
                }
                Effect::Send { to, ref mut message } => {
                    // The placeholder has no meaning.
                    let message = mem::replace(message, Message::TimeoutNow { term: Term(0) });
                    let input = Input::Receive { from, message };
                    mailbox.messages.push(Envelope { to: number(to), input, has_entries: false });
                }
                Effect::SendEntries {
                    to,
                    term,
                    prev,
                    last_max,
                    bytes_max,
                    leader_commit,
                    round,
                    ..
                } => {
                    let first = prev.index.next();
                    let found =
                        self.payloads.range(first, last_max, bytes_max).expect("they are cached");
                    let (last, bytes) = (Index(prev.index.0 + found.count() as u64), found.bytes());
                    let log_terms = self.raft.log_terms();
                    let message = Message::Append {
                        term,
                        prev_log: prev,
                        runs: log_terms.runs_between(first, last),
                        memberships: log_terms.memberships_between(first, last),
                        leader_commit,
                        round,
                    };
                    let input = Input::Receive { from, message };
                    mailbox.messages.push(Envelope { to: number(to), input, has_entries: true });
                    mailbox.entries.push_back(found.to_entries());
                    self.raft.step(moment, Input::Sent { to, term, last, bytes }, effects);
                }
                Effect::Apply { through } => {
                    self.apply(through);
                    if through.0 >= self.compacted + COMPACT_EVERY {
                        let compacted = self.compact(through);
                        self.raft.step(moment, compacted, effects);
                    }
                }
                Effect::Accept { .. } | Effect::RoleChanged { .. } => {}
                ref other => panic!("member {from}: {other:?}"),
            }
        }
        effects.list.clear();
    }

    fn apply(&mut self, through: Index) {
        while self.applied < through {
            let first = self.applied.next();
            let found = self.payloads.range(first, through, 4 << 20).expect("they are cached");
            for entries in found.slices() {
                for entry in entries.iter().filter(|entry| entry.kind == EntryKind::Command) {
                    self.commands += 1;
                    self.bytes += entry.payload.len() as u64;
                }
            }
            self.applied = Index(self.applied.0 + found.count() as u64);
        }
        self.payloads.mark_applied(through);
        self.payloads.evict(through);
    }

    fn compact(&mut self, through: Index) -> Input {
        self.compacted = through.0;
        let last = self.raft.log_terms().position_at(through).expect("the entry was just applied");
        let membership = self.raft.log_terms().membership_at(through).clone();
        let snapshot = SnapshotMeta { last, membership };
        self.log.run(LogJob::Compact { snapshot, through: last });
        Input::Compacted { through: last }
    }
}

fn number(id: NodeId) -> usize {
    id.0 as usize - 1
}

impl Cluster for Algorithm {
    fn replicate(&mut self, count: u64) {
        self.now += 1;
        let last = self.members[self.leader].commands + count;
        let entry = |payload| Entry { position: Position::ZERO, kind: EntryKind::Command, payload };
        let entries = commands(count).map(entry).collect();
        let moment = self.moment();
        let Self { members, mailbox, effects, leader, .. } = self;
        let member = &mut members[*leader];
        member.payloads.offer(entries);
        member.raft.step(moment, Input::Propose { count }, effects);
        member.execute(moment, effects, mailbox);
        member.payloads.end_offer();
        self.run_until_idle();
        assert!(self.members.iter().all(|member| member.commands == last));
    }

    fn applied(&self) -> Vec<(u64, u64)> {
        self.members.iter().map(|member| (member.commands, member.bytes)).collect()
    }
}
