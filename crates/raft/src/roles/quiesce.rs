//! Quiescence, beyond Figure 2 and the thesis; dragonboat has it as quiesce. When a cluster has
//! been idle for a while, its leader announces this and then sends no more heartbeats, and the
//! followers expect none. So an idle cluster costs nothing.
//!
//! Meanwhile, the driver must detect failures without heartbeats: it must notice lost connections,
//! and report them at both ends ([`Input::Disconnected`]). Every request and every other event at
//! the leader ends the quiescence. A follower expects heartbeats again when it forwards a request,
//! or when another member asks for its vote. So a leader that hangs is replaced after the next
//! request, even if it is a request to a learner.

use crate::context::Context;
use crate::input::Input;
use crate::message::Message;
use crate::note::Note;
use crate::progress::{Flow, Permission};
use crate::roles::{Follower, Leader, Quiescence, RoleState};
use crate::server_state::ServerState;
use crate::types::{Config, Index, Moment, NodeId, Promotion};

impl Leader {
    /// Called when a heartbeat is due. Quiesces the cluster instead if there was no request for
    /// the configured time, and all members are up to date. Returns whether the cluster is
    /// quiesced now.
    pub(crate) fn try_quiesce(&mut self, server: &ServerState, context: &mut Context<'_>) -> bool {
        let Some(after) = server.config.quiesce_after_us else { return false };
        let (now, last) = (context.now(), server.log_terms.last().index);
        // Rule QU.1: a cluster quiesces only if all members are up to date and have answered
        // recently.
        let is_idle = server.hard_state.commit_index == last
            && server.outbox.durable_index() == last
            && !server.log_terms.membership().is_joint()
            && !server.disk_stalled
            && self.is_idle(server, last);
        if !is_idle || self.quiescence.last != last {
            self.quiescence = Quiescence { last, ..Quiescence::new(now) };
            return false;
        }
        if now.since(self.quiescence.since) < after {
            return false;
        }
        self.quiescence.is_quiesced = true;
        // A quiesced leader gets no responses, so earlier ones no longer count towards a lease.
        self.drop_lease();
        context.note(|| Note::Quiesced);
        let term = server.hard_state.current_term;
        for (to, _) in self.followers.iter() {
            context.send(to, Message::Quiesce { term });
        }
        true
    }

    /// Whether all followers are up to date and have answered the last heartbeat, and no read or
    /// transfer is in progress.
    ///
    /// A host of many groups reports its connections, and checks them itself. Followers without a
    /// connection then do not count, if the others are a quorum: one failed machine would keep all of
    /// its groups awake. No answers are needed either, because the heartbeats of thousands of groups
    /// would delay those answers forever.
    fn is_idle(&self, server: &ServerState, last: Index) -> bool {
        let Some(&(beat, _)) = self.heartbeats.back() else { return false };
        let needs_answers = server.connected.is_none();
        // A promotion needs recent answers, and is tried again only when the next one arrives.
        let awaits_promotion = |id| {
            server.config.promotion != Promotion::ByHand
                && server.log_terms.membership().returning.contains(&id)
        };
        // (Reads open rounds between two heartbeats.)
        self.round == beat
            && self.reads.is_empty()
            && self.transfer.is_none()
            && self.followers.iter().all(|(id, progress)| {
                server.is_absent(id)
                    || matches!(progress.flow, Flow::Replicate(_))
                        && !awaits_promotion(id)
                        && progress.match_index == last
                        && progress.commit_sent == last
                        && progress.permission == Permission::None
                        && (progress.round_heard >= beat || !needs_answers)
            })
            && server.log_terms.membership().is_quorum(|id| !server.is_absent(id))
    }
}

impl ServerState {
    /// Whether the driver reports its connections, and has none to this member.
    pub(crate) fn is_absent(&self, id: NodeId) -> bool {
        id != self.config.id && self.connected.as_ref().is_some_and(|it| !it.contains(&id))
    }
}

impl RoleState {
    /// Whether the input ends a quiescence. `Raft::receive` decides this for messages.
    pub(crate) fn wakes_up_for(&self, input: &Input) -> bool {
        match (self, input) {
            // The leader does not learn of a follower's own events, so it would send no heartbeat, and be deposed.
            (Self::Follower(_), Input::DiskStalled | Input::DiskRecovered | Input::Paused) => false,
            (Self::Follower(follower), Input::Disconnected { peer }) => {
                follower.leader == Some(*peer)
            }
            _ => !matches!(
                input,
                Input::Receive { .. }
                    | Input::Persisted { .. }
                    | Input::Sent { .. }
                    | Input::Wake
                    | Input::Promises { .. }
                    | Input::Located { .. }
                    | Input::Compacted { .. }
            ),
        }
    }

    /// Ends the quiescence, because of a request or another event. A leader sends heartbeats at
    /// once. A follower expects them again, and starts an election if none arrive.
    pub(crate) fn wake_up(&mut self, config: &Config, moment: Moment) {
        match self {
            Self::Leader(leader) if leader.quiescence.is_quiesced => {
                leader.quiescence = Quiescence::new(moment.now);
                leader.heartbeat_due = moment.now;
                // Followers had nothing to answer until now. From now on, they have an election
                // timeout to do so.
                leader.woke_at = Some(moment.now);
            }
            Self::Follower(follower) if follower.is_quiesced => {
                follower.is_quiesced = false;
                follower.heard_at = moment.now;
                follower.election_deadline = config.draw_election_deadline(moment);
            }
            _ => {}
        }
    }
}

impl Follower {
    /// The leader has quiesced the cluster. It does not repeat this message.
    pub(crate) fn on_quiesce(&mut self, from: NodeId) {
        if self.leader == Some(from) {
            // Rule QU.2: a quiesced leader does not cause election timeouts.
            self.is_quiesced = true;
        }
    }

    /// Another member misses the leader, so this member is about to expect heartbeats again. The link between
    /// those two may be cut, so it passes the news on. The response is ignored.
    pub(crate) fn wake_leader(&self, server: &ServerState, context: &mut Context<'_>) {
        // Rule QU.3: a quiesced follower that is asked for its vote wakes its leader.
        if let Some(leader) = self.leader.filter(|_| self.is_quiesced) {
            let term = server.hard_state.current_term.next();
            context.send(leader, Message::PreVote { term, last_log: server.log_terms.last() });
        }
    }

    /// Whether this member must notify the voters when it misses heartbeats. They may all
    /// believe that the cluster is quiesced, and this member cannot start an election itself.
    pub(crate) fn may_notify_voters(&self, server: &ServerState) -> bool {
        server.config.quiesce_after_us.is_some()
            && !server.may_campaign()
            && self.leader.is_some()
            && server.log_terms.membership().contains(server.config.id)
    }

    /// The expected heartbeats did not arrive. Sends a `PreVote` to all voters: in a quiesced
    /// cluster, a voter that receives one expects heartbeats again. The responses are ignored.
    pub(crate) fn notify_voters(&mut self, server: &ServerState, context: &mut Context<'_>) {
        if self.may_notify_voters(server) {
            server.send_pre_votes(context);
            self.election_deadline = server.config.draw_election_deadline(context.moment);
        }
    }
}
