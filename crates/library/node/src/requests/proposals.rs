//! The commands of this member's own clients, from the request to the answer.
//!
//! A command waits in `queue` until it is proposed here or forwarded to the leader. It is
//! answered when *this* member applies it, wherever it was proposed. Whenever it may have been
//! lost (by a change of leader, a broken link or a refusal), it returns to the queue and is sent
//! again. This is safe because of its session and sequence number.

use crate::apply::sessions::WINDOW_MAX;
use crate::envelope::{ENVELOPE_BYTES, Envelope, OPEN_SESSION_BYTES, OpenSession, SessionId};
use crate::port::{RequestError, RequestToken};
use crate::storage::log_space;
use bytes::{Bytes, BytesMut};
use driftless_raft::{NodeId, Time};
use std::collections::VecDeque;

/// The request for a session is repeated after this time, and then at doubling intervals. Each request is an entry
/// and a batch on all members, and a member with a full disk or a slow state machine may wait for hours.
const OPEN_RETRY_US: u64 = 300_000;
const OPEN_RETRY_US_MAX: u64 = 10_000_000;

/// The last request for a session.
#[derive(Clone, Copy, Debug)]
struct OpenRequest {
    at: Time,
    retry_us: u64,
}

/// The maximum number of commands in one proposal. Larger proposals would hardly reduce the cost
/// of a command. But every member would need buffers for them that are so large that the
/// allocator returns them to the kernel, which clears them for each use.
pub(crate) const TAKEN_MAX: usize = 1024;

/// The token of the state machine's initial command, for which no client waits.
pub(crate) const INITIAL: RequestToken = RequestToken(u64::MAX);

/// The request of a command that was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Caller {
    pub(crate) token: RequestToken,
    pub(crate) deadline: Time,
}

#[derive(Debug)]
struct PendingCommand {
    token: RequestToken,
    command: Bytes,
    deadline: Time,
    /// The session with which the command was last sent.
    session: Option<SessionId>,
    /// How often the command was sent to a leader or proposed here.
    sent: u32,
    queued: bool,
}

impl PendingCommand {
    fn entry_bytes(&self) -> u64 {
        log_space::entry_bytes(self.command.len() + ENVELOPE_BYTES)
    }
}

#[derive(Debug)]
pub(crate) struct Proposals {
    node: NodeId,
    boot: u64,
    session: Option<SessionId>,
    open_requested: Option<OpenRequest>,
    /// The unanswered requests. The first one has the sequence number `lowest`.
    pending: VecDeque<Option<PendingCommand>>,
    lowest: u64,
    queue: VecDeque<u64>,
    bytes: usize,
    bytes_max: usize,
    /// Nothing is forwarded before this time, because the last commands were refused.
    paused_until: Option<Time>,
    /// The command for which all others wait, with its sequence number once it has one.
    initial: Option<(Bytes, Option<u64>)>,
}

impl Proposals {
    pub(crate) fn new(node: NodeId, boot: u64, bytes_max: usize) -> Self {
        Self {
            node,
            boot,
            session: None,
            open_requested: None,
            pending: VecDeque::new(),
            // The sequence numbers of two boots do not overlap. So a late refusal of a command
            // from one boot is not taken for the refusal of a command from the other.
            lowest: boot >> 8,
            queue: VecDeque::new(),
            bytes: 0,
            bytes_max,
            paused_until: None,
            initial: None,
        }
    }

    /// Sends no other command than this one until [`Proposals::end_initial`].
    pub(crate) fn begin_with(&mut self, command: Bytes) {
        self.initial = Some((command, None));
    }

    /// Submits the initial command, again if it was refused. With a session, this member has applied
    /// the log, and knows that the command is needed.
    pub(crate) fn submit_initial(&mut self) {
        if let Some((command, sequence)) = self.initial.clone()
            && self.session.is_some()
            && sequence.is_none_or(|sequence| self.pending_mut(sequence).is_none())
        {
            self.initial =
                Some((command.clone(), Some(self.push(INITIAL, command, Time(u64::MAX)))));
        }
    }

    /// The state machine has applied an initial command, or needs none.
    pub(crate) fn end_initial(&mut self) {
        if let Some((_, Some(sequence))) = self.initial.take() {
            self.remove(sequence);
        }
    }

    pub(crate) fn awaits_initial(&self) -> bool {
        self.initial.is_some()
    }

    /// Accepts a client's command, or returns why not.
    pub(crate) fn submit(
        &mut self,
        token: RequestToken,
        command: Bytes,
        deadline: Time,
    ) -> Result<(), RequestError> {
        let bytes = command.len() + ENVELOPE_BYTES;
        let pending = self.pending.len() as u64 + u64::from(self.awaits_initial());
        if self.bytes + bytes > self.bytes_max || pending >= WINDOW_MAX {
            return Err(RequestError::Busy);
        }
        self.push(token, command, deadline);
        Ok(())
    }

    /// Queues a command, and returns its sequence number.
    fn push(&mut self, token: RequestToken, command: Bytes, deadline: Time) -> u64 {
        self.bytes += command.len() + ENVELOPE_BYTES;
        let sequence = self.lowest + self.pending.len() as u64;
        self.pending.push_back(Some(PendingCommand {
            token,
            command,
            deadline,
            session: None,
            sent: 0,
            queued: true,
        }));
        self.queue.push_back(sequence);
        sequence
    }

    /// Returns the request for a session, if one is needed and was not sent recently.
    pub(crate) fn open_session(&mut self, now: Time) -> Option<Bytes> {
        let is_recent = self.open_requested.is_some_and(|last| now.since(last.at) < last.retry_us);
        if self.session.is_some() || is_recent {
            return None;
        }
        let retry_us = self
            .open_requested
            .map_or(OPEN_RETRY_US, |last| OPEN_RETRY_US_MAX.min(2 * last.retry_us));
        self.open_requested = Some(OpenRequest { at: now, retry_us });
        Some(OpenSession { node: self.node, boot: self.boot }.encode())
    }

    /// An entry has opened a session for this member.
    pub(crate) fn opened(&mut self, id: SessionId, open: OpenSession) {
        if open.node != self.node {
            return;
        }
        if open.boot == self.boot {
            self.session = Some(id);
        } else if self.session.is_some_and(|ours| ours < id) {
            // A late request from an earlier boot has replaced this boot's session.
            self.reopen();
        }
    }

    /// The session was closed. The commands that were sent with it can no longer be applied, so
    /// they are sent again with another session.
    fn reopen(&mut self) {
        self.boot = self.boot.wrapping_add(1);
        self.session = None;
        self.open_requested = None;
        self.requeue_all();
    }

    /// The session was closed, and it is not known which of its commands were applied. Commands
    /// that were never sent wait for another session. The others fail, because they may have been
    /// applied.
    pub(crate) fn session_lost(&mut self) -> Vec<(RequestToken, RequestError)> {
        let mut answers = Vec::new();
        for sequence in self.unanswered() {
            if let Some(pending) = self.pending_mut(sequence)
                && pending.sent > 0
            {
                answers.push((pending.token, RequestError::SessionLost));
                self.remove(sequence);
            }
        }
        self.reopen();
        answers
    }

    pub(crate) fn session(&self) -> Option<SessionId> {
        self.session
    }

    /// Whether there may be something to send: a command, or the request for a session.
    pub(crate) fn is_waiting(&self) -> bool {
        self.session.is_none() || !self.queue.is_empty()
    }

    /// Pauses forwarding, because the leader has refused commands.
    pub(crate) fn pause(&mut self, until: Time) {
        self.paused_until = Some(until);
    }

    /// Whether commands may be forwarded now.
    pub(crate) fn may_forward(&self, now: Time) -> bool {
        self.paused_until.is_none_or(|until| until <= now)
    }

    /// The size of the unanswered commands.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    /// Takes the oldest waiting commands, as payloads: at most [`TAKEN_MAX`] entries and
    /// `bytes_max` bytes.
    pub(crate) fn take(&mut self, bytes_max: u64) -> Vec<(u64, Bytes)> {
        self.take_allowed(bytes_max, |_| true)
    }

    /// Like [`Proposals::take`], but only takes commands for which `is_allowed` returns true. The
    /// others stay in the queue.
    pub(crate) fn take_allowed(
        &mut self,
        bytes_max: u64,
        is_allowed: impl Fn(&Bytes) -> bool,
    ) -> Vec<(u64, Bytes)> {
        let Some(session) = self.session else { return Vec::new() };
        let mut sequences = Vec::with_capacity(self.queue.len().min(TAKEN_MAX));
        let mut waiting = Vec::new();
        let (mut bytes, mut bytes_left) = (0, bytes_max);
        let awaits_initial = self.awaits_initial();
        while sequences.len() < TAKEN_MAX
            && let Some(sequence) = self.queue.pop_front()
        {
            let Some(pending) = self.pending_mut(sequence) else { continue };
            if !is_allowed(&pending.command) || awaits_initial && pending.token != INITIAL {
                waiting.push(sequence);
                continue;
            }
            let entry_bytes = pending.entry_bytes();
            if entry_bytes > bytes_left {
                self.queue.push_front(sequence);
                break;
            }
            bytes_left -= entry_bytes;
            bytes += ENVELOPE_BYTES + pending.command.len();
            sequences.push(sequence);
        }
        waiting.into_iter().rev().for_each(|sequence| self.queue.push_front(sequence));
        // One buffer for all of them, because they are released together.
        let lowest = self.lowest;
        let mut out = BytesMut::with_capacity(bytes);
        for &sequence in &sequences {
            let pending = self.pending_mut(sequence).expect("it was found above");
            pending.queued = false;
            pending.sent += 1;
            pending.session = Some(session);
            Envelope::put(session, sequence, lowest, &pending.command, &mut out);
        }
        let mut rest = out.freeze();
        let mut payload = |sequence| {
            let pending = self.pending_mut(sequence).expect("it was found above");
            (sequence, rest.split_to(ENVELOPE_BYTES + pending.command.len()))
        };
        sequences.into_iter().map(&mut payload).collect()
    }

    /// The size of the next entry to send, if there is one: the request for a session, or the
    /// command that [`Proposals::take`] would return first.
    pub(crate) fn next_bytes(&mut self) -> Option<u64> {
        if self.session.is_none() {
            return Some(log_space::entry_bytes(OPEN_SESSION_BYTES));
        }
        while let Some(&sequence) = self.queue.front() {
            if let Some(pending) = self.pending_mut(sequence) {
                return Some(pending.entry_bytes());
            }
            self.queue.pop_front();
        }
        None
    }

    /// Returns commands to the queue that [`Proposals::take`] returned and that were not sent.
    pub(crate) fn put_back(&mut self, sequences: impl DoubleEndedIterator<Item = u64>) {
        for sequence in sequences.rev() {
            if let Some(pending) = self.pending_mut(sequence) {
                pending.sent -= 1;
                pending.queued = true;
                self.queue.push_front(sequence);
            }
        }
    }

    /// Queues all unanswered commands again, because they may have been lost.
    pub(crate) fn requeue_all(&mut self) {
        self.queue.clear();
        self.open_requested = None;
        self.paused_until = None;
        for (at, pending) in self.pending.iter_mut().enumerate() {
            if let Some(pending) = pending {
                pending.queued = true;
                self.queue.push_back(self.lowest + at as u64);
            }
        }
    }

    /// These commands were refused. With an `error`, the refusal is final for commands that were
    /// sent only once. The others may already be in some log, so they are sent again.
    pub(crate) fn refused(
        &mut self,
        sequences: &[u64],
        error: Option<RequestError>,
    ) -> Vec<(RequestToken, RequestError)> {
        let mut answers = Vec::new();
        for &sequence in sequences {
            let Some(pending) = self.pending_mut(sequence) else { continue };
            match error {
                Some(error) if pending.sent == 1 => {
                    answers.push((pending.token, error));
                    self.remove(sequence);
                }
                _ if !pending.queued => {
                    pending.queued = true;
                    self.queue.push_back(sequence);
                }
                _ => {}
            }
        }
        answers
    }

    /// Refuses all waiting commands that were never sent.
    pub(crate) fn refuse_unsent(
        &mut self,
        error: RequestError,
    ) -> Vec<(RequestToken, RequestError)> {
        self.refuse_unsent_except(error, |_| false)
    }

    /// Like [`Proposals::refuse_unsent`], except for the commands that are `exempt`.
    pub(crate) fn refuse_unsent_except(
        &mut self,
        error: RequestError,
        exempt: impl Fn(&Bytes) -> bool,
    ) -> Vec<(RequestToken, RequestError)> {
        let mut answers = Vec::new();
        for sequence in std::mem::take(&mut self.queue) {
            let Some(pending) = self.pending_mut(sequence) else { continue };
            if pending.sent == 0 && !exempt(&pending.command) {
                answers.push((pending.token, error));
                self.remove(sequence);
            } else {
                self.queue.push_back(sequence);
            }
        }
        answers
    }

    /// This member has applied one of its own commands. Returns the request to answer, if it is
    /// not answered yet.
    pub(crate) fn applied(&mut self, session: SessionId, sequence: u64) -> Option<Caller> {
        if self.session != Some(session) {
            return None;
        }
        let PendingCommand { token, deadline, .. } = *self.pending_mut(sequence)?;
        self.remove(sequence);
        (token != INITIAL).then_some(Caller { token, deadline })
    }

    /// The log contains a command of this member that was not applied, because its session was
    /// closed. It never will be, so it can be sent again with a new session.
    pub(crate) fn rejected(&mut self, session: SessionId, sequence: u64) {
        let Some(pending) = self.pending_mut(sequence) else { return };
        if pending.session == Some(session) && !pending.queued {
            pending.queued = true;
            self.queue.push_back(sequence);
        }
    }

    /// The sequence numbers of the unanswered requests.
    pub(crate) fn unanswered(&self) -> Vec<u64> {
        let numbered = self.pending.iter().zip(self.lowest..);
        numbered.filter_map(|(pending, sequence)| pending.as_ref().map(|_| sequence)).collect()
    }

    /// Removes the requests whose deadline has passed, and returns their errors.
    pub(crate) fn expire(&mut self, now: Time) -> Vec<(RequestToken, RequestError)> {
        let mut answers = Vec::new();
        for sequence in self.unanswered() {
            let Some(pending) = self.pending_mut(sequence) else { continue };
            if pending.deadline <= now {
                let never_sent = pending.sent == 0;
                let error =
                    if never_sent { RequestError::NoLeader } else { RequestError::TimedOut };
                answers.push((pending.token, error));
                self.remove(sequence);
            }
        }
        answers
    }

    /// Answers all requests with `error`.
    pub(crate) fn stop(&mut self, error: RequestError) -> Vec<(RequestToken, RequestError)> {
        self.queue.clear();
        self.bytes = 0;
        self.lowest += self.pending.len() as u64;
        self.pending.drain(..).flatten().map(|pending| (pending.token, error)).collect()
    }

    fn pending_mut(&mut self, sequence: u64) -> Option<&mut PendingCommand> {
        let at = sequence.checked_sub(self.lowest)?;
        self.pending.get_mut(at as usize)?.as_mut()
    }

    fn remove(&mut self, sequence: u64) {
        let Some(at) = sequence.checked_sub(self.lowest) else { return };
        if let Some(slot) = self.pending.get_mut(at as usize)
            && let Some(pending) = slot.take()
        {
            self.bytes -= pending.command.len() + ENVELOPE_BYTES;
        }
        while self.pending.front().is_some_and(Option::is_none) {
            self.pending.pop_front();
            self.lowest += 1;
        }
    }
}

#[cfg(test)]
mod tests;
