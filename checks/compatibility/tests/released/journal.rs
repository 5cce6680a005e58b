//! The state machine of the program: a list of lines.

use driftless::Bytes;
use driftless::machine::{AppliedPosition, Batch, Durable, RestoreError, Snapshot, StateMachine};
use std::io::{Cursor, Read};
use std::sync::{Arc, Mutex};

/// Keeps every command as a line, and replies with the number of lines.
#[derive(Default)]
pub(crate) struct Journal(Arc<Mutex<Vec<String>>>);

impl StateMachine for Journal {
    type Reader = Arc<Mutex<Vec<String>>>;

    fn open(&mut self) -> Durable {
        Durable { position: AppliedPosition { term: 0, index: 0 }, sidecar: Bytes::new() }
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        let Batch { through: AppliedPosition { term: _, index }, commands, sidecar: _ } = *batch;
        assert!(index > 0);
        let mut lines = self.0.lock().unwrap();
        let mut apply = |command: &Bytes| {
            lines.push(String::from_utf8_lossy(command).into_owned());
            lines.len().to_string().into()
        };
        commands.iter().map(&mut apply).collect()
    }

    fn reader(&self) -> Self::Reader {
        self.0.clone()
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        Box::new(Cursor::new(self.0.lock().unwrap().join("\n").into_bytes()))
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let mut text = String::new();
        snapshot.read_to_string(&mut text)?;
        if text.contains('\0') {
            return Err(RestoreError::Damaged { offset: 0, what: "it is no text" });
        }
        *self.0.lock().unwrap() = text.lines().map(str::to_owned).collect();
        Ok(())
    }
}
