//! Messages that can no longer have an effect. A search treats them as lost. This leaves out only
//! states that differ from others in nothing but such messages.

use crate::envelope::Envelope;
use crate::member::Member;
use driftless_raft::progress::{Delivery, Flow, Progress};
use driftless_raft::{Message, NodeId, Raft, Role, Term};

/// Whether the receiver ignores this message, now and after any crash, or could only reject it
/// because its term has passed.
pub(crate) fn is_ignored(envelope: &Envelope, receiver: &Member) -> bool {
    let raft = &receiver.raft;
    // The state that the receiver cannot lose: the state on its disk, or all of it if it cannot
    // crash any more.
    let kept = if receiver.may_crash { receiver.disk.hard_state } else { raft.hard_state() };
    let has_passed = |term| term <= kept.current_term;
    let may_quiesce = raft.config().quiesce_after_us.is_some();
    match envelope.message {
        // These requests end a quiescence, whatever their term is.
        Message::RequestVote { transfer: false, .. } | Message::PreVote { .. } if may_quiesce => {
            false
        }
        Message::RequestVote { term, .. } => {
            let voted = kept.voted_for.is_some_and(|voted_for| voted_for != envelope.from);
            term < kept.current_term || term == kept.current_term && voted
        }
        Message::Append { term, .. }
        | Message::InstallSnapshot { term, .. }
        | Message::DelegateSnapshot { term, .. }
        | Message::RecallSnapshot { term, .. }
        | Message::TimeoutNow { term }
        | Message::Quiesce { term } => term < kept.current_term,
        Message::PreVote { term, .. }
        | Message::PreVoteReply { term, .. }
        | Message::VoteReply { term, vote_granted: false } => has_passed(term),
        Message::VoteReply { term, .. } => {
            let counts_votes = matches!(raft.role(), Role::Candidate | Role::PreCandidate);
            has_passed(term) && !(counts_votes && raft.term() == term)
        }
        Message::AppendHeard { term, round } => {
            let learns = |progress: &Progress| round > progress.round_heard();
            has_passed(term) && !is_news(raft, term, envelope.from, learns)
        }
        Message::AppendStored { term, last } => {
            let learns = |progress: &Progress| {
                last > progress.match_index() || !matches!(progress.flow(), Flow::Replicate(_))
            };
            has_passed(term) && !is_news(raft, term, envelope.from, learns)
        }
        Message::AppendRejected { term, prev_log, .. } => {
            let learns = |progress: &Progress| prev_log.index > progress.match_index();
            has_passed(term) && !is_news(raft, term, envelope.from, learns)
        }
        Message::DelegateReport { term, to, .. } => {
            let learns = |progress: &Progress| {
                matches!(progress.flow(), Flow::Snapshot(Delivery::UnderWay { .. }))
                    && progress.snapshot_sender() == Some(envelope.from)
            };
            has_passed(term) && !is_news(raft, term, to, learns)
        }
        Message::Read { .. } | Message::ReadReply { .. } => false,
    }
}

/// Whether `raft` still leads `term`, and learns something about a follower.
fn is_news(raft: &Raft, term: Term, follower: NodeId, learns: impl Fn(&Progress) -> bool) -> bool {
    raft.term() == term && raft.followers().any(|(id, progress)| id == follower && learns(progress))
}
