//! Logs refused connections. Clients and peers retry at short intervals, so a repeated message has the
//! level `debug` for a while.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// After this time, a message is logged as a warning again.
const REPEAT_INTERVAL: Duration = Duration::from_secs(600);

/// The maximum number of messages that are stored, to recognise repetitions.
const REMEMBERED_MAX: usize = 1000;

/// Longer messages are cut. They can contain what an unknown caller has sent.
const CHARS_MAX: usize = 1000;

/// Logs why connections are refused.
#[derive(Debug, Default)]
pub struct FailureLog {
    /// When each message was last logged as a warning.
    warned: Mutex<BTreeMap<String, Instant>>,
}

impl FailureLog {
    /// Logs a message, which should name the IP address and not its port.
    pub fn log(&self, mut message: String) {
        if let Some((end, _)) = message.char_indices().nth(CHARS_MAX) {
            message.truncate(end);
            message.shrink_to_fit();
        }
        let mut warned = self.warned.lock();
        if warned.get(&message).is_some_and(|last| last.elapsed() < REPEAT_INTERVAL) {
            return log::debug!("{message}");
        }
        log::warn!("{message}");
        if warned.len() >= REMEMBERED_MAX {
            warned.clear();
        }
        warned.insert(message, Instant::now());
    }
}
