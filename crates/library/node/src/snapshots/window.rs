//! The chunks of a snapshot that are in flight to its receiver.
//!
//! To keep a link full, a round trip's worth of chunks must be in flight. More of them would only wait in
//! a queue, and heartbeats behind them. So the window follows the time that each chunk takes, compared to
//! the shortest one.

use driftless_raft::{Position, Time};
use std::collections::VecDeque;

/// The most that a sender has in flight, and that a receiver holds in memory, besides one chunk.
pub(super) const WINDOW_BYTES_MAX: u64 = 8 << 20;

#[derive(Debug)]
pub(crate) struct Window {
    /// The snapshot and the offset of the next chunk to read. `None` after the last one.
    next: Option<(Position, u64)>,
    read: Read,
    sent: VecDeque<Sent>,
    /// How many chunks may be in flight.
    size: u64,
    shortest_us: u64,
    /// The position in the last acknowledgement.
    acknowledged: (Position, u64),
    /// How many chunks were sent after one that the receiver did not accept. Each repeats that
    /// acknowledgement.
    misplaced: usize,
}

/// Whether a chunk is being read from the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Read {
    None,
    Next,
    /// The receiver has asked for another chunk meanwhile.
    Outdated,
}

#[derive(Clone, Copy, Debug)]
struct Sent {
    end: (Position, u64),
    bytes: u64,
    at: Time,
    /// The chunks that were in flight then, including this chunk.
    in_flight: u64,
}

impl Window {
    pub(super) fn new(start: (Position, u64)) -> Self {
        Self {
            next: Some(start),
            read: Read::None,
            sent: VecDeque::new(),
            size: 1,
            shortest_us: u64::MAX,
            acknowledged: start,
            misplaced: 0,
        }
    }

    /// The chunk to read now, if there is room for one.
    pub(crate) fn begin_read(&mut self) -> Option<(Position, u64)> {
        let has_room = self.read == Read::None && (self.sent.len() as u64) < self.size;
        self.next.filter(|_| has_room).inspect(|_| self.read = Read::Next)
    }

    /// The `bytes` before `end` were read. Returns whether to send them.
    pub(crate) fn end_read(
        &mut self,
        now: Time,
        end: (Position, u64),
        bytes: u64,
        done: bool,
    ) -> bool {
        if std::mem::replace(&mut self.read, Read::None) == Read::Outdated {
            return false;
        }
        self.sent.push_back(Sent { end, bytes, at: now, in_flight: self.sent.len() as u64 + 1 });
        self.next = (!done).then_some(end);
        true
    }

    /// The receiver has the snapshot up to this position. Chunks may wait in queues for `delay_us`.
    pub(crate) fn acknowledge(&mut self, now: Time, received: (Position, u64), delay_us: u64) {
        let is_repeated = std::mem::replace(&mut self.acknowledged, received) == received;
        if let Some(last) = self.sent.iter().position(|sent| sent.end == received) {
            let Sent { bytes, at, in_flight, .. } = self.sent[last];
            self.sent.drain(..=last);
            let took_us = now.since(at).max(1);
            self.shortest_us = self.shortest_us.min(took_us);
            let fitting = (in_flight * (self.shortest_us + delay_us)).div_ceil(took_us);
            // A link may allow a short burst, so the window is a small part of what has arrived.
            let proven = (received.1 / 4).min(WINDOW_BYTES_MAX) / bytes.max(1);
            self.size = fitting.min(2 * in_flight).min(proven).max(1);
        } else if is_repeated && self.misplaced > 0 {
            self.misplaced -= 1;
        } else {
            self.misplaced += self.sent.len().saturating_sub(1);
            self.sent.clear();
            (self.next, self.size) = (Some(received), 1);
            if self.read == Read::Next {
                self.read = Read::Outdated;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHUNK: u64 = 128 << 10;
    const DELAY_US: u64 = 25_000;

    /// Sends `chunks` over a link with a round trip and a rate in bytes per microsecond. The receiver drops
    /// every chunk whose number `is_lost`. Returns the time, the longest wait in the link's queue, and the
    /// number of sent chunks.
    fn transfer(chunks: u64, round_trip_us: u64, rate: f64, is_lost: fn(u64) -> bool) -> [u64; 3] {
        let snapshot = Position::new(1, 1);
        let mut window = Window::new((snapshot, 0));
        let (mut now, mut link_free, mut queued_max, mut sent, mut received) = (0, 0, 0, 0, 0);
        let mut acks = VecDeque::new();
        loop {
            while let Some((_, offset)) = window.begin_read() {
                let end = offset + CHUNK;
                assert!(window.end_read(Time(now), (snapshot, end), CHUNK, end == chunks * CHUNK));
                link_free = link_free.max(now) + (CHUNK as f64 / rate) as u64;
                (queued_max, sent) = (queued_max.max(link_free - now), sent + 1);
                if offset == received && !is_lost(sent) {
                    received = end;
                }
                acks.push_back((link_free + round_trip_us, received));
            }
            let (at, acknowledged) = acks.pop_front().expect("the transfer has stalled");
            now = at;
            if acknowledged == chunks * CHUNK {
                return [now, queued_max, sent];
            }
            window.acknowledge(Time(now), (snapshot, acknowledged), DELAY_US);
        }
    }

    #[test]
    fn links_stay_full_and_their_queues_short() {
        for round_trip_us in [200, 30_000, 150_000] {
            for rate in [0.5, 1.25, 12.5, 50.0] {
                let [took_us, queued_us, sent] = transfer(8_000, round_trip_us, rate, |_| false);
                let (chunk_us, link) = (CHUNK as f64 / rate, format!("{round_trip_us} µs, {rate}"));
                assert!(took_us as f64 <= 1.2 * 8_000.0 * chunk_us, "{link}: {took_us}");
                assert!(queued_us <= 3 * (DELAY_US + chunk_us as u64), "{link}: {queued_us}");
                assert_eq!(sent, 8_000, "{link}");
            }
        }
    }

    #[test]
    fn a_refused_chunk_repeats_one_window() {
        let [.., sent] = transfer(2_000, 30_000, 50.0, |number| number % 500 == 0);
        assert!((2_004..2_200).contains(&sent), "{sent}");
    }
}
