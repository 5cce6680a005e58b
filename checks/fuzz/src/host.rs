//! The metadata group, the requests between hosts, and their backups.

use bytes::Bytes;
use driftless_host::{BackupFile, Command, HostRequest, HostResponse, Metadata, Survey};
use driftless_machine::{AppliedPosition, Batch, StateMachine};
use driftless_raft::{GroupId, NodeId};

/// Takes the input as a snapshot, and its parts as commands. The state after them can be restored.
/// The other parsers of hosts get the same input.
pub fn metadata(input: &[u8]) {
    survey(input);
    backup(input);
    let mut metadata = Metadata::default();
    let _ = metadata.restore(&mut &*input);
    metadata.restore(&mut &*snapshot(metadata.clone())).expect("it has written the snapshot");

    let commands: Vec<Bytes> =
        input.split(|byte| *byte == b'|').map(Bytes::copy_from_slice).collect();
    let snapshot = snapshot(after(&commands));
    Metadata::default().restore(&mut &*snapshot).expect("it has written the snapshot");
}

/// Valid inputs for [`metadata`].
pub fn metadata_seeds() -> Vec<Vec<u8>> {
    let (group, host) = (GroupId(7), NodeId(1));
    let commands = [
        Command::Register { host, incarnation: 5, client_address: "host:1".into() },
        Command::Create(group, [host].into()),
        Command::Move(group, [NodeId(2)].into()),
        Command::Remove(group, host),
        Command::Import(GroupId(8), [host, NodeId(2)].into(), 9),
        Command::Recover(GroupId(8), host, [host].into()),
    ]
    .map(|command| command.encode());
    vec![commands.join(&b'|'), snapshot(after(&commands))]
}

/// Takes the input as a request, and as a response from which a verdict follows.
fn survey(input: &[u8]) {
    let _ = HostRequest::decode(Bytes::copy_from_slice(input));
    if let Ok(response) = HostResponse::decode(Bytes::copy_from_slice(input)) {
        HostResponse::decode(response.encode()).expect("it was encoded");
        let mut survey = Survey::default();
        let metadata = after(&[Command::Create(GroupId(0), [NodeId(0)].into()).encode()]);
        survey.add_round(metadata.read(Clone::clone), vec![(NodeId(0), response)]);
        survey.health(NodeId(0));
        survey.plan_recoveries(None);
        survey.plan_drain(NodeId(0));
        survey.plan_rebalance();
    }
}

/// Takes the parts of the input as the records of a backup, and gives them valid checksums.
fn backup(input: &[u8]) {
    let mut file = b"driftless groups\x01\0\0\0".to_vec();
    for body in input.split(|byte| *byte == b'|') {
        let checksum =
            crc32c::crc32c_append(crc32c::crc32c(&(file.len() as u64).to_le_bytes()), body);
        file.extend((body.len() as u32).to_le_bytes());
        file.extend(checksum.to_le_bytes());
        file.extend(body);
    }
    let _ = BackupFile::verify(Box::new(std::io::Cursor::new(file)));
}

fn after(commands: &[Bytes]) -> Metadata {
    let (mut metadata, through) = (Metadata::default(), AppliedPosition::default());
    metadata.apply(&Batch { through, ..Batch::new(commands) });
    metadata
}

fn snapshot(mut metadata: Metadata) -> Vec<u8> {
    let mut bytes = Vec::new();
    metadata.snapshot().read_chunk(usize::MAX, &mut bytes).expect("it is in memory");
    bytes
}
