//! Flow-control windows, RFC 9113 section 5.2.

/// The largest window.
pub(crate) const WINDOW_MAX: u32 = (1 << 31) - 1;

/// The initial size of every window.
pub(crate) const INITIAL_WINDOW: u32 = 65_535;

/// A window would exceed [`WINDOW_MAX`], or the peer sent more than it allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WindowError;

/// How much we may send. It is negative if the peer has reduced it below what was already sent
/// (section 6.9.2).
#[derive(Clone, Copy, Debug)]
pub(crate) struct SendWindow(i64);

impl SendWindow {
    pub(crate) fn new(size: u32) -> Self {
        Self(i64::from(size))
    }

    /// How many bytes may be sent now.
    pub(crate) fn available(self) -> usize {
        usize::try_from(self.0).unwrap_or(0)
    }

    /// Bytes were sent, no more than [`Self::available`].
    pub(crate) fn consume(&mut self, bytes: usize) {
        assert!(bytes <= self.available());
        self.0 -= bytes as i64;
    }

    /// The peer changes the window. `bytes` is negative if a new initial size is smaller.
    pub(crate) fn add(&mut self, bytes: i64) -> Result<(), WindowError> {
        // Cannot overflow: both are numbers of 32 bits.
        let sum = self.0 + bytes;
        if sum > i64::from(WINDOW_MAX) {
            return Err(WindowError);
        }
        self.0 = sum;
        Ok(())
    }
}

/// How much the peer may send.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReceiveWindow {
    size: u32,
    available: u32,
    /// Bytes that were processed and not yet announced to the peer.
    released: u32,
}

impl ReceiveWindow {
    pub(crate) fn new(size: u32) -> Self {
        Self { size, available: size, released: 0 }
    }

    /// The peer has sent bytes.
    pub(crate) fn consume(&mut self, bytes: usize) -> Result<(), WindowError> {
        let bytes = u32::try_from(bytes).map_err(|_| WindowError)?;
        self.available = self.available.checked_sub(bytes).ok_or(WindowError)?;
        Ok(())
    }

    /// Enlarges the window, as far as [`WINDOW_MAX`] allows. Returns the increment for the peer.
    pub(crate) fn grow(&mut self, bytes: usize) -> u32 {
        let increment = u32::try_from(bytes).unwrap_or(u32::MAX).min(WINDOW_MAX - self.size);
        self.size += increment;
        self.available += increment;
        increment
    }

    /// How many bytes the peer may send now.
    pub(crate) fn available(self) -> usize {
        self.available as usize
    }

    /// Received bytes were processed. Returns the increment for the peer once more than half of the
    /// window can be given back.
    pub(crate) fn release(&mut self, bytes: usize) -> Option<u32> {
        let received = self.size - self.available;
        let released = u64::from(self.released) + bytes as u64;
        self.released = u32::try_from(released).unwrap_or(u32::MAX).min(received);
        if self.released <= self.size / 2 {
            return None;
        }
        self.available += self.released;
        Some(std::mem::take(&mut self.released))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_send_window_has_a_maximum_and_may_be_negative() {
        let mut window = SendWindow::new(INITIAL_WINDOW);
        window.consume(65_535);
        assert_eq!(window.available(), 0);
        window.add(-65_535).unwrap();
        assert_eq!(window.available(), 0);
        window.add(65_536).unwrap();
        assert_eq!(window.available(), 1);
        assert_eq!(window.add(i64::from(WINDOW_MAX)), Err(WindowError));
        window.add(i64::from(WINDOW_MAX) - 1).unwrap();
        assert_eq!(window.available(), WINDOW_MAX as usize);
    }

    #[test]
    fn processed_bytes_are_announced_once_and_in_large_increments() {
        let mut window = ReceiveWindow::new(100);
        window.consume(60).unwrap();
        assert_eq!(window.release(50), None);
        assert_eq!(window.release(10), Some(60));
        assert_eq!(window.release(1_000), None, "nothing more was received");
        window.consume(100).unwrap();
        assert_eq!(window.consume(1), Err(WindowError));
        assert_eq!(window.release(usize::MAX), Some(100));
        assert_eq!(window.consume(usize::MAX), Err(WindowError));
        assert_eq!((window.grow(50), window.available()), (50, 150));
        assert_eq!(window.grow(usize::MAX), WINDOW_MAX - 150);
    }
}
