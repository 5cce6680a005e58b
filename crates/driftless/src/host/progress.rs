//! The progress of the long operations of a host. `driftless app` asks for it while it waits, and `status` shows it.

use parking_lot::Mutex;
use std::sync::{Arc, Weak};

/// The operations that run on this host.
#[derive(Default)]
pub(super) struct Operations(Mutex<Vec<Weak<Operation>>>);

/// An operation is listed until this value is dropped.
pub(super) struct Operation {
    name: String,
    progress: Mutex<String>,
}

impl Operations {
    pub(super) fn begin(&self, name: String) -> Arc<Operation> {
        let operation = Arc::new(Operation { name, progress: Mutex::new("it has begun\n".into()) });
        let mut all = self.0.lock();
        all.retain(|earlier| earlier.strong_count() > 0);
        all.push(Arc::downgrade(&operation));
        operation
    }

    pub(super) fn describe(&self) -> String {
        let mut text = String::new();
        for operation in self.0.lock().iter().filter_map(Weak::upgrade) {
            text.extend([operation.name.as_str(), ": ", &operation.progress.lock()]);
        }
        text
    }
}

impl Operation {
    /// `lines` ends with a line break.
    pub(super) fn report(&self, lines: String) {
        *self.progress.lock() = lines;
    }
}
