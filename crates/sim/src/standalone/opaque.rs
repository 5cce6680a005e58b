//! The state machine of standalone processes.

use bytes::Bytes;
use driftless_node::machine::{Batch, Durable, RestoreError, Snapshot, StateMachine};
use std::io::{Cursor, Read};
use std::sync::{Arc, Mutex, MutexGuard};

/// Keeps any snapshot, and ignores commands. The machines of the workload would report to the checks of the cluster.
#[derive(Clone, Default)]
pub(crate) struct Opaque(Arc<Mutex<Vec<u8>>>);

impl Opaque {
    pub(crate) fn bytes(&self) -> MutexGuard<'_, Vec<u8>> {
        self.0.lock().expect("the machine does not panic")
    }
}

impl StateMachine for Opaque {
    type Reader = Self;

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        vec![Bytes::new(); batch.commands.len()]
    }

    fn reader(&self) -> Self {
        self.clone()
    }

    fn newest_version(&self) -> u32 {
        u32::MAX
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        Box::new(Cursor::new(self.bytes().clone()))
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let mut bytes = self.bytes();
        bytes.clear();
        snapshot.read_to_end(&mut bytes)?;
        Ok(())
    }
}
