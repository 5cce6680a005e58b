//! Drives a typed machine as a member does.

use bytes::Bytes;
use driftless_machine::BatchContext;
use driftless_machine::{Batch, Snapshot, StateMachine, Tick};
use driftless_node::codec::{Version, Versions};
use driftless_typed::{App, CallError, Origin, admit, encode_request};
use std::io;
use std::time::Duration;

pub(crate) fn entry<A: App>(command: &A::Command) -> Bytes {
    let mut encoded = Vec::new();
    encode_request(command, &mut encoded).unwrap();
    admitted::<A>(&encoded, None).unwrap()
}

/// The entry for an encoded command, when all members run this program.
pub(crate) fn admitted<A: App>(command: &[u8], origin: Option<Origin>) -> Result<Bytes, CallError> {
    admit::<A>(command, origin)?.entry(Versions { protocol: Version::NEWEST, machine: A::VERSION })
}

pub(crate) fn apply(machine: &mut impl StateMachine, commands: &[Bytes]) -> Vec<Bytes> {
    machine.apply(&Batch::new(commands))
}

pub(crate) fn apply_in(
    machine: &mut impl StateMachine,
    context: &BatchContext,
    commands: &[Bytes],
) -> Vec<Bytes> {
    machine.apply(&Batch { context, ..Batch::new(commands) })
}

/// The context of a batch that begins with `tick`.
pub(crate) fn after(tick: Tick) -> BatchContext {
    BatchContext { tick: Some(tick), ..BatchContext::default() }
}

pub(crate) fn initial_command(machine: &impl StateMachine) -> Option<Bytes> {
    driftless_node::Machine::condition(machine).initial_command
}

pub(crate) fn tick(passed_ms: u64) -> Tick {
    Tick { passed: Duration::from_millis(passed_ms), since_epoch: Duration::ZERO, random: 7 }
}

pub(crate) fn read(mut frozen: Box<dyn Snapshot>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    loop {
        let before = bytes.len();
        frozen.read_chunk(50 + before, &mut bytes)?;
        if bytes.len() == before {
            return Ok(bytes);
        }
    }
}

pub(crate) fn digest(machine: &mut impl StateMachine) -> Vec<u8> {
    read(machine.state_to_compare().unwrap()).unwrap()
}
