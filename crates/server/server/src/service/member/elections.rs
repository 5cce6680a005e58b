//! The recent changes of leader, with the names of the members.

use super::LocalMember;
use crate::backend::Backend;
use driftless::NodeId;
use driftless_diagnosis::{Election, MEMORY_S};
use driftless_etcd_api::escape::escape_controls;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{SystemTime, UNIX_EPOCH};

impl<B: Backend> LocalMember<B> {
    /// The latest changes of leader that this member has seen, oldest first.
    pub(crate) fn elections(&self) -> Vec<Election> {
        let (elections, name) = (self.backend().elections(), self.names());
        let elections = elections.into_iter().map(|(at, election)| Election {
            at_ms: at.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64,
            term: election.term.0,
            leader: NodeId::to_string(&election.leader),
            reason: self.reason_of(&election, &name),
        });
        elections.collect()
    }

    /// The recent terms that began because a leader had failed.
    pub(crate) fn failovers(&self) -> Vec<u64> {
        let is_recent = |at: &SystemTime| at.elapsed().is_ok_and(|age| age.as_secs() < MEMORY_S);
        let elections = self.backend().elections().into_iter();
        elections
            .filter(|(at, it)| it.is_failover() && is_recent(at))
            .map(|(_, it)| it.term.0)
            .collect()
    }

    /// Why there was an election.
    pub(crate) fn reason_of(
        &self,
        election: &driftless::Election,
        name: &impl Fn(NodeId) -> String,
    ) -> String {
        if election.was_requested() && election.term.0 > self.last_term.load(Relaxed) {
            return format!(
                "{} handed over because it stops",
                name(NodeId(self.identity.member_id))
            );
        }
        election.reason(name)
    }

    /// This member is about to stop. That is the reason for a transfer from now on.
    pub(crate) fn begin_to_stop(&self) {
        self.last_term.store(self.backend().term().0, Relaxed);
    }

    /// The names of the members. A removed member keeps its name if it was known at the start.
    pub(crate) fn names(&self) -> impl Fn(NodeId) -> String {
        let members = self.members();
        move |id| {
            let mut known = members.iter().chain(&self.identity.members);
            match known.find(|member| member.id == id.0 && !member.name.is_empty()) {
                Some(member) => escape_controls(&member.name).into_owned(),
                None => format!("member {id}"),
            }
        }
    }
}
