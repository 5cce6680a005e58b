//! The buffer for bytes that wait to be sent.

/// An empty buffer with more capacity than this is freed.
const CAPACITY_KEPT: usize = 32 << 10;

/// Sent bytes are removed from the front of the buffer when there are this many.
const COMPACT_BYTES: usize = 32 << 10;

/// Frames that were written, some of them sent.
#[derive(Debug, Default)]
pub(crate) struct Output {
    buffer: Vec<u8>,
    sent: usize,
}

impl Output {
    /// The buffer, to append to.
    pub(crate) fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.buffer
    }

    /// The bytes to send next.
    pub(crate) fn unsent(&self) -> &[u8] {
        &self.buffer[self.sent..]
    }

    /// How many bytes wait to be sent.
    pub(crate) fn len(&self) -> usize {
        self.buffer.len() - self.sent
    }

    pub(crate) fn capacity(&self) -> usize {
        self.buffer.capacity()
    }

    /// The first `bytes` of [`Self::unsent`] were sent.
    pub(crate) fn advance(&mut self, bytes: usize) {
        assert!(bytes <= self.len());
        self.sent += bytes;
        if self.sent == self.buffer.len() {
            if self.buffer.capacity() > CAPACITY_KEPT {
                self.buffer = Vec::new();
            } else {
                self.buffer.clear();
            }
            self.sent = 0;
        } else if self.sent >= COMPACT_BYTES {
            self.buffer.drain(..self.sent);
            self.sent = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_sent_in_order_and_its_memory_is_reused() {
        let mut output = Output::default();
        let mut expected = 0_u8;
        let mut next = 0_u8;
        for round in 0..10_000 {
            for _ in 0..97 {
                output.buffer().push(next);
                next = next.wrapping_add(1);
            }
            let sent = (round % 195).min(output.len());
            for byte in &output.unsent()[..sent] {
                assert_eq!(*byte, expected);
                expected = expected.wrapping_add(1);
            }
            output.advance(sent);
        }
        assert!(output.buffer.len() <= output.len() + COMPACT_BYTES);
        output.advance(output.len());
        assert_eq!((output.len(), output.sent), (0, 0));
    }
}
