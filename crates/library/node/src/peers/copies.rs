//! Tells a restarted or moved peer from a copy of its data directory (ADR 16).
//!
//! Both have a higher boot count than the process that this member knows. Only a copy runs while that process still
//! answers. So a new process is a *suspect* while this member has a link with the known one. If that one answers a
//! ping, the suspect is refused, and its identity is never stored. After an election timeout without an answer, this
//! member closes the old links. An ordinary restart has closed them already, and does not wait.
//!
//! Without links, the process that answers at the peer's address comes first. A member that has just started waits
//! for that answer, for at most an election timeout.

use super::Peers;
use crate::port::{Action, LinkId};
use crate::retry::HOUSEKEEPING_US;
use driftless_codec::PeerFrame;
use driftless_codec::frame::{DiskId, DiskOrigin};
use driftless_raft::{NodeId, Time};
use std::collections::BTreeMap;

/// Beyond this number of suspects, the oldest is forgotten. It is checked again if it still calls.
const SUSPECTS_MAX: usize = 16;

/// Whether a process is the only one that runs under the ID of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// No other process is known to run.
    Sole,
    /// The check has not ended. The process must connect again.
    Suspect,
    /// The known process has answered after this one had started.
    Copy,
}

/// The checks in progress, and their results.
#[derive(Debug, Default)]
pub(super) struct CopyChecks {
    suspects: Vec<Suspect>,
    /// The process that has answered at the address of each peer, within the last election timeout.
    answers: BTreeMap<NodeId, Answer>,
    /// How long this process has run, until that is an election timeout.
    since_start_us: Option<u64>,
    /// When the times were last counted. `None` while nothing waits.
    updated_at: Option<Time>,
}

#[derive(Debug)]
struct Suspect {
    peer: NodeId,
    /// The pings have this number, so an answer proves that both processes have run at once.
    nonce: u64,
    waited_us: u64,
    is_copy: bool,
}

#[derive(Debug)]
struct Answer {
    nonce: u64,
    age_us: u64,
}

impl CopyChecks {
    pub(super) fn new() -> Self {
        Self { since_start_us: Some(0), ..Self::default() }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.since_start_us.is_none()
            && self.answers.is_empty()
            && self.suspects.iter().all(|suspect| suspect.is_copy)
    }

    fn find(&mut self, peer: NodeId, nonce: u64) -> Option<&mut Suspect> {
        self.suspects.iter_mut().find(|suspect| suspect.peer == peer && suspect.nonce == nonce)
    }

    /// A pause of this process does not count, because answers may wait in its sockets.
    fn count_time(&mut self, now: Time, timeout_us: u64) {
        let before = self.updated_at.replace(now).unwrap_or(now);
        let passed_us = now.since(before).min(2 * HOUSEKEEPING_US);
        for suspect in &mut self.suspects {
            suspect.waited_us += passed_us;
        }
        for answer in self.answers.values_mut() {
            answer.age_us += passed_us;
        }
        self.answers.retain(|_, answer| answer.age_us < timeout_us);
        self.since_start_us =
            self.since_start_us.map(|us| us + passed_us).filter(|us| *us < timeout_us);
    }
}

impl Peers {
    /// The links of this member are channels on the connections of its host, which has checked the other process.
    pub(crate) fn leave_copies_to_host(&mut self) {
        self.copies = None;
    }

    /// Whether this process is within its first election timeout.
    pub(super) fn has_just_started(&self) -> bool {
        self.copies.as_ref().is_some_and(|copies| copies.since_start_us.is_some())
    }

    /// The process with `disk` has answered at the address of `peer`. A refusal counts too, because two members that
    /// start together refuse each other at first.
    pub(super) fn note_answer(&mut self, peer: NodeId, disk: DiskId) {
        if let Some(copies) = &mut self.copies {
            copies.answers.insert(peer, Answer { nonce: disk.nonce, age_us: 0 });
        }
    }

    /// Judges the process with `disk`, and begins a check if it needs one.
    pub(super) fn standing(&mut self, peer: NodeId, disk: DiskId) -> Standing {
        let has_links = self.counted_links(peer).next().is_some();
        let Some(copies) = &mut self.copies else { return Standing::Sole };
        if self.identities.is_known_process(peer, disk) {
            return Standing::Sole;
        }

        if !has_links {
            let is_first_start = disk.boots == 1 && disk.origin == DiskOrigin::First;
            let may_have_rival = match copies.answers.get(&peer) {
                Some(answer) => answer.nonce != disk.nonce,
                None => copies.since_start_us.is_some(),
            };
            let waits = may_have_rival && !is_first_start && self.dialling.dials(peer);
            return if waits { Standing::Suspect } else { Standing::Sole };
        }

        if let Some(suspect) = copies.find(peer, disk.nonce) {
            return if suspect.is_copy { Standing::Copy } else { Standing::Suspect };
        }
        if copies.suspects.len() == SUSPECTS_MAX {
            copies.suspects.remove(0);
        }
        copies.suspects.push(Suspect { peer, nonce: disk.nonce, waited_us: 0, is_copy: false });
        self.mark_due();
        Standing::Suspect
    }

    /// Whether a check has shown that the process with `disk` is a copy.
    pub(super) fn is_known_copy(&mut self, peer: NodeId, disk: DiskId) -> bool {
        let suspect = self.copies.as_mut().and_then(|copies| copies.find(peer, disk.nonce));
        suspect.is_some_and(|suspect| suspect.is_copy)
    }

    /// The known process of `peer` has answered a ping.
    pub(crate) fn on_pong(&mut self, peer: NodeId, nonce: u64) {
        if let Some(suspect) = self.copies.as_mut().and_then(|copies| copies.find(peer, nonce)) {
            suspect.is_copy = true;
            self.mark_due();
        }
    }

    /// Another process of `peer` is the known one from now on.
    pub(super) fn forget_suspects(&mut self, peer: NodeId) {
        if let Some(copies) = &mut self.copies {
            copies.suspects.retain(|suspect| suspect.peer != peer);
        }
    }

    /// Sends the pings. Returns the links of the processes that have not answered for `timeout_us`.
    pub(super) fn advance_copy_checks(
        &mut self,
        now: Time,
        timeout_us: u64,
        actions: &mut Vec<Action>,
    ) -> Vec<LinkId> {
        let Some(mut copies) = self.copies.take() else { return Vec::new() };
        copies.count_time(now, timeout_us);

        let mut silent_links = Vec::new();
        for mut suspect in std::mem::take(&mut copies.suspects) {
            if self.identities.is_unpersisted(suspect.peer) {
                // The known process cannot answer before the disk of this member has stored its identity.
                suspect.waited_us = 0;
            }
            if !suspect.is_copy {
                if suspect.waited_us >= timeout_us {
                    silent_links.extend(self.counted_links(suspect.peer));
                    continue;
                }
                self.send(suspect.peer, &PeerFrame::Ping(suspect.nonce), actions);
            }
            copies.suspects.push(suspect);
        }

        if copies.is_idle() {
            copies.updated_at = None;
        }
        self.copies = Some(copies);
        silent_links
    }
}
