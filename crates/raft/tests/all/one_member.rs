//! A single member, 1 of {1, 2, 3}. Tests pass inputs to it and check its effects.

use driftless_raft::{
    Config, Effect, Effects, HardState, Index, Input, LogTerms, Membership, Memberships, Message,
    Moment, NodeId, Persist, Position, Raft, Restored, Round, Term, TermRange, Ticket, Time,
};

pub(crate) const ME: NodeId = NodeId(1);
pub(crate) const BOB: NodeId = NodeId(2);
pub(crate) const CAROL: NodeId = NodeId(3);
pub(crate) const TIMEOUT: u64 = 1_000_000;

pub(crate) struct Member {
    pub(crate) raft: Raft,
    pub(crate) now: Time,
    pub(crate) ticket: Ticket,
}

/// A follower in `term` with this log. Its state is durable, and nothing is applied. Pre-vote,
/// check-quorum and delegated snapshots are off, because these tests are about the paper's rules.
pub(crate) fn follower(term: u64, log: &[TermRange]) -> Member {
    let mut log_terms = LogTerms::of(Membership::of([ME, BOB, CAROL]));
    for &run in log {
        log_terms.append(run);
    }
    let hard_state = HardState { current_term: Term(term), ..HardState::default() };
    let restored = Restored { hard_state, trail: log_terms, replacement: None };
    started(plain(), restored)
}

pub(crate) fn plain() -> Config {
    Config {
        pre_vote: false,
        check_quorum: false,
        snapshots_from_followers: false,
        ..Config::new(ME)
    }
}

/// Starts a member with this configuration and durable state.
pub(crate) fn started(config: Config, restored: Restored) -> Member {
    let now = Time(0);
    let raft = Raft::new(config, restored, Moment { now, random: 0 }).unwrap();
    Member { raft, now, ticket: Ticket(0) }
}

/// A candidate in `term + 1`. Its term and vote are durable.
pub(crate) fn candidate(term: u64, log: &[TermRange]) -> Member {
    let mut me = follower(term, log);
    me.step(Input::Campaign);
    me.sync();
    me
}

/// The leader of `term + 1`. Its no-op entry is durable, and was sent to the followers.
pub(crate) fn leader(term: u64, log: &[TermRange]) -> Member {
    let mut me = candidate(term, log);
    me.hear(BOB, granted(term + 1));
    me.sync();
    me.use_permissions();
    me
}

/// The leader of term 1, elected with Bob's vote. Its state is durable.
pub(crate) fn elected(config: Config, membership: Membership) -> Member {
    let mut me = started(config, Restored::of(membership));
    // With leases, a restarted member does not vote for an election timeout.
    me.now = me.now.after(2 * TIMEOUT);
    me.step(Input::Campaign);
    me.sync();
    me.hear(BOB, granted(1));
    me.sync();
    me
}

impl Member {
    pub(crate) fn step(&mut self, input: Input) -> Vec<Effect> {
        let mut effects = Effects::new();
        self.raft.step(Moment { now: self.now, random: 7 }, input, &mut effects);
        if let Some(persist) = record(&effects.list) {
            self.ticket = persist.ticket;
        }
        effects.list
    }

    pub(crate) fn hear(&mut self, from: NodeId, message: Message) -> Vec<Effect> {
        self.step(Input::Receive { from, message })
    }

    /// Makes all records durable.
    pub(crate) fn sync(&mut self) -> Vec<Effect> {
        self.step(Input::Persisted { ticket: self.ticket })
    }

    pub(crate) fn wait(&mut self, micros: u64) -> Vec<Effect> {
        self.now = self.now.after(micros);
        self.step(Input::Wake)
    }

    /// Reports that all permitted entries were sent.
    pub(crate) fn use_permissions(&mut self) -> Vec<Effect> {
        let (term, last) = (self.raft.term(), self.raft.last().index);
        let mut effects = self.step(Input::Sent { to: BOB, term, last, bytes: 1 });
        effects.extend(self.step(Input::Sent { to: CAROL, term, last, bytes: 1 }));
        effects
    }
}

pub(crate) fn at(term: u64, index: u64) -> Position {
    Position::new(term, index)
}

pub(crate) fn append(
    term: u64,
    prev_log: Position,
    runs: &[TermRange],
    leader_commit: u64,
) -> Message {
    let (runs, leader_commit) = (runs.iter().copied().collect(), Index(leader_commit));
    let (term, round, memberships) = (Term(term), Round(1), Memberships::NONE);
    Message::Append { term, prev_log, runs, memberships, leader_commit, round }
}

pub(crate) fn stored(term: u64, last: u64) -> Message {
    Message::AppendStored { term: Term(term), last: Index(last) }
}

pub(crate) fn heard_by(term: u64, round: u64) -> Message {
    Message::AppendHeard { term: Term(term), round: Round(round) }
}

pub(crate) fn granted(term: u64) -> Message {
    Message::VoteReply { term: Term(term), vote_granted: true }
}

pub(crate) fn refused(term: u64) -> Message {
    Message::VoteReply { term: Term(term), vote_granted: false }
}

pub(crate) fn request(term: u64, last_log: Position) -> Message {
    Message::RequestVote { term: Term(term), last_log, transfer: false }
}

/// A snapshot from Bob, the leader.
pub(crate) fn snapshot(term: u64, last: Position) -> Message {
    let membership = Box::new(Membership::of([ME, BOB, CAROL]));
    Message::InstallSnapshot { term: Term(term), leader: BOB, last, membership }
}

pub(crate) fn sent(effects: &[Effect]) -> Vec<(NodeId, Message)> {
    let message = |effect: &Effect| match effect {
        Effect::Send { to, message } => Some((*to, message.clone())),
        _ => None,
    };
    effects.iter().filter_map(message).collect()
}

pub(crate) fn record(effects: &[Effect]) -> Option<Persist> {
    effects.iter().find_map(|effect| match effect {
        Effect::Persist(persist) => Some(persist.clone()),
        _ => None,
    })
}

/// The permissions to send entries: the follower, the position before the first entry, and the last
/// entry.
pub(crate) fn permitted(effects: &[Effect]) -> Vec<(NodeId, Position, Index)> {
    let permission = |effect: &Effect| match *effect {
        Effect::SendEntries { to, prev, last_max, .. } => Some((to, prev, last_max)),
        _ => None,
    };
    effects.iter().filter_map(permission).collect()
}

pub(crate) fn is_rejection(effects: &[Effect]) -> bool {
    matches!(sent(effects)[..], [(_, Message::AppendRejected { .. })])
}
