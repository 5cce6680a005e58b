//! How a leader sends its log (Figure 2, Rules for Leaders), with many messages in flight
//! (thesis §10.2), and how it processes the responses.
//!
//! The `prev_log` of a heartbeat is the entry at `next_index - 1`. A follower that missed a
//! message rejects the next heartbeat. A follower whose acknowledgement was lost acknowledges
//! again. So no other timer is needed to recover from lost messages.

use crate::context::Context;
use crate::effect::Effect;
use crate::message::Message;
use crate::note::Note;
use crate::progress::{Flow, Permission, Progress};
use crate::roles::{Leader, StepDown};
use crate::runs::{Memberships, Runs};
use crate::server_state::ServerState;
use crate::types::{Index, NodeId, Position, Round};

/// The results of an AppendEntries RPC that failed. See [`Message::AppendRejected`].
pub(crate) struct AppendRejected {
    pub(crate) round: Round,
    pub(crate) prev_log: Position,
    pub(crate) hint: Position,
}

impl Leader {
    /// Sends each follower what is due: a snapshot, entries, or an empty append with a new
    /// round or a new commit index. At most one of them.
    pub(crate) fn replicate(&mut self, server: &ServerState, context: &mut Context<'_>) {
        let for_witnesses = self.last_for_witnesses(server);
        for (to, progress) in self.followers.iter_mut() {
            let last = last_to_send(server, to, self.term_start, for_witnesses);
            send_append(server, context, to, progress, last, self.round);
        }
        self.start_snapshots(server, context);
    }

    /// A follower's log matches this leader's up to `last`, and is durable up to there.
    pub(crate) fn on_append_stored(
        &mut self,
        server: &mut ServerState,
        context: &mut Context<'_>,
        from: NodeId,
        last: Index,
    ) -> Result<(), StepDown> {
        let log_terms = &server.log_terms;
        if last > log_terms.last().index {
            return Ok(());
        }
        let Some(progress) = self.followers.get_mut(from) else { return Ok(()) };

        if matches!(progress.flow, Flow::Snapshot(_)) && last >= log_terms.base().index {
            progress.probe_from(last.next());
        }
        if last > progress.match_index {
            progress.active_at = context.now();
            progress.snapshot_lag = progress.snapshot_lag.min(log_terms.last().index.0 - last.0);
        }
        progress.note_stored(last, log_terms.last().index);
        progress.stored(last);

        self.advance_commit_index(server, context)?;
        self.promote_learners(server, context);
        Ok(())
    }

    /// A follower's log does not contain the `prev_log` of an append.
    pub(crate) fn on_append_rejected(
        &mut self,
        server: &ServerState,
        context: &mut Context<'_>,
        from: NodeId,
        reply: &AppendRejected,
    ) {
        let AppendRejected { round, prev_log, hint } = *reply;
        let log_terms = &server.log_terms;
        self.heard(from, round, context.now());
        let Some(progress) = self.followers.get_mut(from) else { return };
        if is_outdated_rejection(progress, prev_log) {
            return;
        }

        // Rule SL.6: if an append fails because of log inconsistency, decrement next_index and
        // retry. The hint makes it possible to skip whole terms (§5.3).
        let below = hint.index.min(prev_log.index.previous());
        if below < log_terms.base().index && progress.match_index < log_terms.base().index {
            progress.need_snapshot(Round(0));
        } else {
            let may_match =
                log_terms.last_at_most(hint.term, below).index.max(progress.match_index);
            progress.probe_from(may_match.next());
        }
        context.note(|| Note::BackTracked { follower: from, refused: prev_log, hint });
    }

    /// The driver has sent entries, as permitted. Returns whether there may be more to send.
    pub(crate) fn sent(
        &mut self,
        server: &ServerState,
        to: NodeId,
        last: Index,
        bytes: u64,
    ) -> bool {
        let end = server.log_terms.last().index;
        let Some(progress) = self.followers.get_mut(to) else { return false };
        let is_valid = progress.permission == Permission::Valid;
        progress.permission = Permission::None;
        progress.commit_sent = progress.commit_sent.min(last);

        if !is_valid {
            return true;
        }
        if !(progress.next_index..=end).contains(&last) {
            // The permission is from before the member was removed and added again.
            progress.pause();
            return true;
        }

        match &mut progress.flow {
            Flow::Probe { sent } => *sent = true,
            Flow::Replicate(window) => {
                window.add(last, bytes);
                progress.next_index = last.next();
            }
            Flow::Snapshot(_) => unreachable!("the change to a snapshot voids the permission"),
        }
        last < end || progress.commit_sent < server.hard_state.commit_index
    }

    /// The driver could not send the entries, because they are compacted, or are about to be.
    pub(crate) fn unreadable(&mut self, to: NodeId) {
        let Some(progress) = self.followers.get_mut(to) else { return };
        let is_valid = progress.permission == Permission::Valid;
        progress.permission = Permission::None;
        progress.commit_sent = Index(0);
        if is_valid {
            progress.pause();
        }
    }
}

/// The last entry that the member `to` may be sent.
fn last_to_send(
    server: &ServerState,
    to: NodeId,
    term_start: Index,
    for_witnesses: Index,
) -> Index {
    let membership = server.log_terms.membership();
    let commit_index = server.hard_state.commit_index;

    // Rule PW.1: the leader sends entries before they are durable on its own disk.
    let mut last = server.log_terms.last().index;
    if membership.is_witness(to) {
        last = last.min(for_witnesses);
    }

    // Rule MC.9: a learner is sent only committed entries until an entry of this term is
    // committed. Otherwise it could be the only survivor with this term. It cannot lead, and
    // would refuse its vote to a candidate that has its promotion from an earlier term.
    if commit_index < term_start && !membership.is_voter(to) {
        last = last.min(commit_index);
    }
    last
}

/// Sends a follower the entries up to `last` that its window has room for. Otherwise sends an empty append, if the
/// follower lacks the commit index or must answer `round`.
fn send_append(
    server: &ServerState,
    context: &mut Context<'_>,
    to: NodeId,
    progress: &mut Progress,
    last: Index,
    round: Round,
) {
    let ServerState { config, hard_state, log_terms, .. } = server;
    let term = hard_state.current_term;
    let leader_commit = hard_state.commit_index;

    // Rule SL.4: if the last log index is at least next_index, send the entries from
    // next_index on.
    let lacks_entries = last >= progress.next_index;
    let window_bytes = if lacks_entries {
        progress.bytes_free(config.inflight_bytes_max, config.inflight_messages_max)
    } else {
        None
    };
    let lacks_only_commit = !lacks_entries && progress.commit_sent < leader_commit;
    let lacks_round = progress.round_sent < progress.round_due;
    if window_bytes.is_none() && !lacks_only_commit && !lacks_round {
        return;
    }

    progress.round_sent = round;
    // An append commits only the entries that it has or follows. If the driver sends fewer
    // entries than it may, `sent` and `unreadable` correct this.
    if window_bytes.is_some() || !lacks_entries {
        progress.commit_sent = leader_commit;
    }

    // While a snapshot is being sent, the logs are only known to match at their start.
    let prev_log = match progress.flow {
        Flow::Snapshot(_) => Position::ZERO,
        _ => log_terms
            .position_at(progress.next_index.previous())
            .expect("a follower that needs compacted entries gets a snapshot"),
    };
    if let Some(window_bytes) = window_bytes {
        progress.permission = Permission::Valid;
        context.effect(Effect::SendEntries {
            to,
            term,
            prev: prev_log,
            last_max: last,
            bytes_max: window_bytes.min(config.message_bytes_max),
            leader_commit,
            round,
            witness: log_terms.membership().is_witness(to),
        });
    } else {
        let (runs, memberships) = (Runs::NONE, Memberships::NONE);
        context
            .send(to, Message::Append { term, prev_log, runs, memberships, leader_commit, round });
    }
}

/// Whether the rejection of `prev_log` answers an append that the leader has already given up.
fn is_outdated_rejection(progress: &Progress, prev_log: Position) -> bool {
    // Acknowledged entries remain acknowledged.
    if prev_log.index <= progress.match_index {
        return true;
    }

    match progress.flow {
        // A probe is answered only once, so any other rejection answers an earlier append.
        Flow::Probe { .. } => prev_log.index.next() != progress.next_index,
        Flow::Replicate(_) => prev_log.index >= progress.next_index,
        Flow::Snapshot(_) => true,
    }
}
