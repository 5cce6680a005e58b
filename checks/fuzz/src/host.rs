//! The commands and snapshots of the directory of groups.

use bytes::Bytes;
use driftless_host::internal::{Command, Directory};
use driftless_machine::{AppliedPosition, Batch, StateMachine};
use driftless_raft::{GroupId, NodeId};

/// Takes the input as a snapshot, and its parts as commands. The state after them can be restored.
pub fn directory(input: &[u8]) {
    let mut directory = Directory::default();
    let _ = directory.restore(&mut &*input);
    directory.restore(&mut &*snapshot(directory.clone())).expect("it has written the snapshot");

    let commands: Vec<Bytes> =
        input.split(|byte| *byte == b'|').map(Bytes::copy_from_slice).collect();
    let snapshot = snapshot(after(&commands));
    Directory::default().restore(&mut &*snapshot).expect("it has written the snapshot");
}

/// Valid inputs for [`directory`].
pub fn directory_seeds() -> Vec<Vec<u8>> {
    let (group, host) = (GroupId(7), NodeId(1));
    let commands = [
        Command::Register { host, incarnation: 5, client_address: "host:1".into() },
        Command::Create(group, [host].into()),
        Command::Move(group, [NodeId(2)].into()),
        Command::Remove(group, host),
    ]
    .map(|command| command.encode());
    vec![commands.join(&b'|'), snapshot(after(&commands))]
}

fn after(commands: &[Bytes]) -> Directory {
    let (mut directory, through) = (Directory::default(), AppliedPosition::default());
    directory.apply(&Batch { through, commands, sidecar: &|_| Bytes::new() });
    directory
}

fn snapshot(mut directory: Directory) -> Vec<u8> {
    let mut bytes = Vec::new();
    directory.snapshot().read_chunk(usize::MAX, &mut bytes).expect("it is in memory");
    bytes
}
