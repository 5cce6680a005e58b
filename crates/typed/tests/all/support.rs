//! Drives a typed machine as a member does.

use bytes::Bytes;
use driftless_machine::{AppliedPosition, Batch, Snapshot, StateMachine, Tick};
use driftless_typed::internal::encode_request;
use driftless_typed::{App, Typed};
use std::io;
use std::time::Duration;

pub(crate) fn entry<A: App>(command: &A::Command) -> Bytes {
    let mut encoded = Vec::new();
    encode_request(command, &mut encoded).unwrap();
    Typed::<A>::admit(&encoded, None, A::VERSION).unwrap()
}

pub(crate) fn apply(machine: &mut impl StateMachine, commands: &[Bytes]) -> Vec<Bytes> {
    let through = AppliedPosition::default();
    machine.apply(&Batch { through, commands, sidecar: &|_| Bytes::new() })
}

pub(crate) fn tick(passed_ms: u64) -> Tick {
    Tick { passed: Duration::from_millis(passed_ms), since_epoch: Duration::ZERO, random: 7 }
}

pub(crate) fn read(mut frozen: Box<dyn Snapshot>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    loop {
        let before = bytes.len();
        frozen.read_chunk(50, &mut bytes)?;
        if bytes.len() == before {
            return Ok(bytes);
        }
    }
}

pub(crate) fn digest(machine: &mut impl StateMachine) -> Vec<u8> {
    read(machine.state_to_compare().unwrap()).unwrap()
}
