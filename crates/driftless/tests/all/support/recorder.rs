//! A state machine that stores every command, and helpers to read it.

use driftless::machine::{Batch, Durable, RestoreError, Snapshot, StateMachine};
use driftless::{Bytes, Handle};
use driftless_harness::TIMEOUT;
use std::io::{self, Read};
use std::sync::{Arc, Mutex};
use tokio::time::Instant;

/// Stores all commands in order; the reply is their number.
#[derive(Default)]
pub(crate) struct Recorder {
    commands: Arc<Mutex<Vec<Bytes>>>,
}

impl StateMachine for Recorder {
    type Reader = Arc<Mutex<Vec<Bytes>>>;

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        let mut commands = self.commands.lock().unwrap();
        let mut keep = |command: &Bytes| {
            commands.push(command.clone());
            commands.len().to_string().into()
        };
        batch.commands.iter().map(&mut keep).collect()
    }

    fn reader(&self) -> Self::Reader {
        self.commands.clone()
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        let mut all = Vec::new();
        for command in self.commands.lock().unwrap().iter() {
            all.extend_from_slice(&(command.len() as u32).to_le_bytes());
            all.extend_from_slice(command);
        }
        Box::new(io::Cursor::new(all))
    }

    fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>> {
        Some(self.snapshot())
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        while self.commands.lock().unwrap().first().is_some_and(|first| first == "wrong, and held")
        {
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
        let mut all = Vec::new();
        snapshot.read_to_end(&mut all)?;
        let mut all = Bytes::from(all);
        let mut commands = Vec::new();
        while !all.is_empty() {
            let len = all.split_to(4);
            let len = u32::from_le_bytes(len[..].try_into().expect("four bytes"));
            commands.push(all.split_to(len as usize));
        }
        *self.commands.lock().unwrap() = commands;
        Ok(())
    }
}

pub(crate) fn soon() -> Instant {
    Instant::now() + TIMEOUT
}

/// The commands of this member, once it has applied all acknowledged ones.
pub(crate) async fn contents(handle: &Handle<Recorder>) -> Vec<Bytes> {
    handle.read_barrier(soon()).await.unwrap();
    handle.reader().lock().unwrap().clone()
}
