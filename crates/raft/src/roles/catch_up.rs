//! Followers that need compacted entries (Figure 13, and beyond it thesis §5.1): the progress
//! of snapshot transfers, their retries, and how much of the log is kept for followers that lag
//! behind.

use crate::context::Context;
use crate::effect::Effect;
use crate::message::{DelegateReport, Message, SnapshotOutcome};
use crate::note::Note;
use crate::progress::{Delivery, Flow, Progress};
use crate::roles::{Leader, RoleState};
use crate::server_state::ServerState;
use crate::types::{Index, NodeId, Position, Round, Time};
use alloc::vec::Vec;

impl RoleState {
    /// A snapshot covers the log up to `through`, so these entries can be compacted.
    pub(crate) fn compacted(&mut self, server: &mut ServerState, through: Position) {
        if through.index <= server.log_terms.base().index {
            return;
        }
        // Rule SN.1: a snapshot covers only applied entries.
        assert!(through.index <= server.last_applied, "a snapshot of entries that are not applied");
        server.log_terms.compact(through);
        let Self::Leader(leader) = self else { return };
        for (_, progress) in leader.followers.iter_mut() {
            let sending = matches!(progress.flow, Flow::Snapshot(_));
            // Rule SN.2: a follower that needs compacted entries is sent a snapshot.
            if !sending && progress.next_index.previous() < through.index {
                progress.need_snapshot(leader.round);
            }
        }
    }
}

impl Leader {
    /// Begins the snapshot transfers that are due. Asks another member that has the necessary
    /// entries to send the snapshot or, if there is none, the driver of this member.
    pub(crate) fn start_snapshots(&mut self, server: &ServerState, context: &mut Context<'_>) {
        let ServerState { config, hard_state, log_terms, .. } = server;
        let (me, term, least) = (config.id, hard_state.current_term, log_terms.base().index);
        let due = self.followers.iter().filter(|(_, progress)| progress.awaits_snapshot());
        let due: Vec<NodeId> = due.map(|(id, _)| id).collect();
        for to in due {
            let sender = self.choose_sender(to, server, context.now());
            let Some(progress) = self.followers.get_mut(to) else { continue };
            if progress.snapshot_sender != Some(sender) {
                // The snapshots of two members may differ in their bytes, even at the same
                // position.
                progress.partial = None;
            }
            progress.snapshot_sender = Some(sender);
            progress.flow =
                Flow::Snapshot(Delivery::UnderWay { moved_at: context.now(), moved: false });
            let resume = progress.resumable(least);
            if sender == me {
                let witness = log_terms.membership().is_witness(to);
                let leader = me;
                context.effect(Effect::SendSnapshot { to, term, leader, least, resume, witness });
            } else {
                progress.last_delegate = Some(sender);
                context.note(|| Note::SnapshotDelegated { follower: to, sender });
                let resume = resume.unwrap_or_default();
                context.send(sender, Message::DelegateSnapshot { term, to, least, resume });
            }
        }
    }

    /// `sender`, which may be this leader itself, reports the progress or the result of its
    /// snapshot transfer to `to`.
    pub(crate) fn on_snapshot_report(
        &mut self,
        server: &ServerState,
        sender: NodeId,
        to: NodeId,
        report: DelegateReport,
        now: Time,
    ) {
        let Some(progress) = self.followers.get_mut(to) else { return };
        if !progress.is_sent_by(sender) {
            return;
        }
        let me = server.config.id;
        match report {
            // The leader remembers how much has arrived, so that a transfer can be resumed.
            DelegateReport::Progress { snapshot, received } => {
                if progress.partial.is_none_or(|(of, bytes)| of != snapshot || bytes < received) {
                    progress.partial = Some((snapshot, received));
                    progress.snapshot_lag =
                        server.log_terms.last().index.0.saturating_sub(snapshot.index.0);
                    progress.flow =
                        Flow::Snapshot(Delivery::UnderWay { moved_at: now, moved: true });
                }
            }
            DelegateReport::Ended(SnapshotOutcome::Delivered) => {
                // The acknowledgement of the follower is in flight. If it is lost, a heartbeat
                // reveals this. If the follower needs another snapshot then, the leader sends
                // it.
                progress.probe_from(server.log_terms.base().index.max(progress.match_index).next());
                progress.pause();
                progress.snapshot_sender = Some(me);
            }
            DelegateReport::Ended(SnapshotOutcome::Failed) => {
                progress.snapshot_failed(me, self.round);
                // The leader may have no space for a snapshot. Another sender could not resume its transfer.
                let least = server.log_terms.base().index;
                if sender == me && progress.resumable(least).is_none() {
                    progress.snapshot_sender = None;
                }
            }
        }
    }

    /// Aborts the snapshot transfers that make no progress, and those whose sender does not
    /// answer or is no longer a member. They are retried as soon as the follower answers, and
    /// resumed if possible.
    pub(crate) fn stop_stalled_snapshots(
        &mut self,
        server: &ServerState,
        context: &mut Context<'_>,
    ) {
        let (me, now, term) = (server.config.id, context.now(), server.hard_state.current_term);
        let is_stalled = |progress: &Progress| {
            let Flow::Snapshot(Delivery::UnderWay { moved_at, .. }) = progress.flow else {
                return false;
            };
            let gone = |sender| sender != me && !self.hears(sender, server, now);
            now.since(moved_at) >= server.config.snapshot_stall_us
                || progress.snapshot_sender.is_some_and(gone)
        };
        let stalled = self.followers.iter().filter(|(_, progress)| is_stalled(progress));
        let stalled: Vec<NodeId> = stalled.map(|(id, _)| id).collect();
        for to in stalled {
            let round = self.round;
            let Some(progress) = self.followers.get_mut(to) else { continue };
            context.note(|| Note::SnapshotStalled { follower: to });
            progress.need_snapshot(round);
            match progress.snapshot_sender {
                Some(sender) if sender != me => {
                    progress.snapshot_sender = Some(me);
                    context.send(sender, Message::RecallSnapshot { term, to });
                }
                _ => context.effect(Effect::StopSnapshot { to, term }),
            }
        }
    }

    /// See [`Raft::log_needed_from`](crate::Raft::log_needed_from).
    pub(crate) fn log_needed_from(&self, server: &ServerState, now: Time) -> Index {
        let (last, config) = (server.log_terms.last().index, &server.config);
        let answers = self.followers.iter().filter(|(_, progress)| {
            progress.round_heard > Round(0)
                && self.silent_us(progress, now) < config.election_timeout_us
        });
        let needs = |progress: &Progress| match (&progress.flow, progress.partial) {
            // After the snapshot, the follower needs the entries that follow it.
            (Flow::Snapshot(_), Some((snapshot, _))) => snapshot.index.next(),
            (Flow::Snapshot(_), None) => server.log_terms.base().index.next(),
            _ => progress.match_index.next(),
        };
        let kept = answers.map(|(_, progress)| {
            // Otherwise every long transfer would be followed by another one. The lag counts twice,
            // because it still grows while the follower installs the snapshot.
            let lag_max = config.catch_up_entries_max.saturating_add(2 * progress.snapshot_lag);
            needs(progress).max(Index(last.0.saturating_sub(lag_max)).next())
        });
        kept.min().unwrap_or(last.next())
    }

    /// The connection to `peer` was lost, and with it the snapshot transfers that `peer`
    /// carried out on this leader's behalf.
    pub(crate) fn delegate_lost(&mut self, server: &ServerState, peer: NodeId) {
        let (me, round) = (server.config.id, self.round);
        for (_, progress) in
            self.followers.iter_mut().filter(|(_, progress)| progress.is_sent_by(peer))
        {
            progress.snapshot_failed(me, round);
        }
    }

    /// Chooses the member that sends `to` a snapshot. If a member has already begun to, it
    /// continues. Otherwise, it is a member that has stored the entries that the snapshot must
    /// cover, keeps up with the log, and sends no other snapshot. Learners are preferred,
    /// because they have no other work. If there is no such member, it is the leader,
    /// `config.id`.
    ///
    /// After a member that delivered no data, the leader itself sends snapshots until the follower
    /// has caught up. If it delivers none either, the others are asked in turn. So no member can
    /// prevent a follower from catching up.
    fn choose_sender(&self, to: NodeId, server: &ServerState, now: Time) -> NodeId {
        let ServerState { config, log_terms, .. } = server;
        let membership = log_terms.membership();
        let began = self.followers.get(to).and_then(|progress| progress.snapshot_sender);
        let asked_last = self.followers.get(to).and_then(|progress| progress.last_delegate);
        // A witness needs only the `InstallSnapshot` message, not the data.
        if !config.snapshots_from_followers || membership.is_witness(to) {
            return config.id;
        }
        let is_free = |id| {
            !self.followers.iter().any(|(other, progress)| other != to && progress.is_sent_by(id))
        };
        let can = |&(id, progress): &(NodeId, &Progress)| {
            id != to
                && began.is_none_or(|began| began == id)
                && !membership.is_witness(id)
                && matches!(progress.flow, Flow::Replicate(_))
                && progress.match_index >= log_terms.base().index
                && self.hears(id, server, now)
                && is_free(id)
        };
        let able = self.followers.iter().filter(can).map(|(id, _)| id);
        let comes_later = |id| asked_last.map_or(membership.is_voter(id), |last| id <= last);
        able.min_by_key(|&id| (comes_later(id), id)).unwrap_or(config.id)
    }
}
