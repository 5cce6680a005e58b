//! The progress of the long operations of a host. `driftless app` asks for it while it waits, and `status` shows it.

use driftless_node::raft::NodeId;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};

/// The operations that run on this host.
#[derive(Default)]
pub(super) struct Operations(Mutex<Vec<Weak<Operation>>>);

/// An operation is listed until this value is dropped.
pub(super) struct Operation {
    name: String,
    /// The host that it drains.
    drained: Option<NodeId>,
    progress: Mutex<String>,
}

impl Operations {
    pub(super) fn begin(&self, name: String) -> Arc<Operation> {
        self.add(name, None)
    }

    pub(super) fn begin_drain(&self, host: NodeId) -> Arc<Operation> {
        self.add(format!("the drain of host {}", host.0), Some(host))
    }

    /// The host of a drain that runs.
    pub(super) fn drained_host(&self) -> Option<NodeId> {
        self.0.lock().iter().find_map(|operation| operation.upgrade()?.drained)
    }

    fn add(&self, name: String, drained: Option<NodeId>) -> Arc<Operation> {
        let progress = Mutex::new("it has begun\n".into());
        let operation = Arc::new(Operation { name, drained, progress });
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
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn is_drain(&self) -> bool {
        self.drained.is_some()
    }

    /// `lines` ends with a line break.
    pub(super) fn report(&self, lines: String) {
        *self.progress.lock() = lines;
    }
}
