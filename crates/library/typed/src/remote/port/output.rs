//! The results that a member has not sent yet, and their budget.
//!
//! The size of a result is known only when it exists, so each producer waits before it begins. Queries and
//! events wait while half of the budget is used, or three quarters if they are small. The member applies no command while all of it is used.

use crate::remote::wire::Frame;
use bytes::Bytes;
use driftless_node::raft::Time;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The memory of the replies, answers and events that are on their way to the clients of one member.
#[derive(Debug)]
pub struct Budget {
    used: AtomicUsize,
    /// The number of ports at which queries or events wait. A host has a port for each group.
    waiting_ports: AtomicUsize,
    bytes_max: usize,
}

impl Budget {
    /// The size of the budget in a real member. It has room for the largest result, twice.
    pub const BYTES: usize = 128 << 20;

    /// An unused budget.
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { used: AtomicUsize::new(0), waiting_ports: AtomicUsize::new(0), bytes_max })
    }

    /// A result is on its way.
    pub fn charge(&self, bytes: usize) {
        self.used.fetch_add(bytes, Relaxed);
    }

    /// A result was sent or dropped.
    pub fn release(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Relaxed);
    }

    /// The size of the results that are on their way.
    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Whether the member must wait before it applies further commands.
    pub fn is_full(&self) -> bool {
        self.used() >= self.bytes_max
    }

    pub(super) fn has_waiting_ports(&self) -> bool {
        self.waiting_ports.load(Relaxed) > 0
    }

    pub(super) fn is_half_full(&self) -> bool {
        self.used() >= self.bytes_max / 2
    }

    /// Whether to produce an answer or an event of about this size now. In a real member, a small one
    /// has at most 64 KiB.
    pub(super) fn has_room_for(&self, bytes: usize) -> bool {
        let quarters = if bytes <= self.piece_bytes() / 4 { 3 } else { 2 };
        self.used() < self.bytes_max / 4 * quarters
    }

    /// Whether further queries may run while unconfirmed answers have this size.
    pub(super) fn may_hold(&self, bytes: usize) -> bool {
        bytes <= self.piece_bytes()
    }

    /// Output is written in pieces of this size, 256 KiB in a real member.
    fn piece_bytes(&self) -> usize {
        (self.bytes_max / 512).max(64)
    }
}

/// Tells the other ports of a budget that this port waits for it, until the value is dropped.
pub(super) struct Waiting(Arc<Budget>);

impl Waiting {
    pub(super) fn new(budget: &Arc<Budget>) -> Self {
        budget.waiting_ports.fetch_add(1, Relaxed);
        Self(budget.clone())
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.waiting_ports.fetch_sub(1, Relaxed);
    }
}

/// The bytes to write to one connection.
pub(super) struct Output {
    budget: Arc<Budget>,
    /// A large result is a part of its own, and is not copied.
    parts: VecDeque<Bytes>,
    /// The number of bytes of the first part that were taken.
    taken: usize,
    /// The small results after the last part.
    tail: Vec<u8>,
    bytes: usize,
    /// When the client has last read a piece, or had nothing to read. `None`: just now.
    progress_at: Option<Time>,
}

impl Output {
    pub(super) fn new(budget: Arc<Budget>) -> Self {
        let (parts, taken, tail, bytes, progress_at) = Default::default();
        Self { budget, parts, taken, tail, bytes, progress_at }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether the client has enough to read. It then gets no further answer or event.
    pub(super) fn is_long(&self) -> bool {
        self.bytes > self.budget.piece_bytes()
    }

    /// Whether it has more than a window of expected results, 16 MiB in a real member, besides the largest.
    pub(super) fn is_excessive(&self) -> bool {
        self.bytes - self.parts.iter().map(Bytes::len).max().unwrap_or(0)
            > self.budget.bytes_max / 8
    }

    /// For how long the client has not read. Call it regularly.
    pub(super) fn stalled_us(&mut self, now: Time) -> u64 {
        self.progress_at.take_if(|_| self.bytes == 0);
        now.since(*self.progress_at.get_or_insert(now))
    }

    pub(super) fn push(&mut self, number: u32, result: Bytes) {
        let header = Frame::header(number, result.len());
        let (bytes, piece_bytes) = (header.len() + result.len(), self.budget.piece_bytes());
        self.budget.charge(bytes);
        self.bytes += bytes;
        self.tail.extend_from_slice(&header);
        if result.len() > piece_bytes / 4 {
            self.end_tail();
            return self.parts.push_back(result);
        }
        self.tail.extend_from_slice(&result);
        if self.tail.len() > piece_bytes / 2 {
            self.end_tail();
        }
    }

    fn end_tail(&mut self) {
        self.parts.push_back(std::mem::take(&mut self.tail).into());
    }

    /// The last piece was written. A part counts until all of it is.
    pub(super) fn confirm(&mut self) {
        self.progress_at = None;
        if self.parts.front().is_some_and(|part| part.len() == self.taken) {
            self.parts.pop_front();
            self.bytes -= self.taken;
            self.budget.release(std::mem::take(&mut self.taken));
        }
    }

    /// The next piece, which is empty if there is nothing to write.
    pub(super) fn take(&mut self) -> Bytes {
        if self.parts.is_empty() && !self.tail.is_empty() {
            self.end_tail();
        }
        let Some(part) = self.parts.front() else { return Bytes::new() };
        let piece = part.slice(self.taken..part.len().min(self.taken + self.budget.piece_bytes()));
        self.taken += piece.len();
        piece
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        self.budget.release(self.bytes);
    }
}
