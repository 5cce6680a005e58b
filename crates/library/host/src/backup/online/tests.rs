//! Backups from generated hosts that are fast, slow, failing or hanging.

use super::super::file::BackupFile;
use super::{Backup, BackupRequest, ChunkId};
use crate::calls::{HostRequest, HostResponse};
use crate::metadata::{Command, State};
use crate::random::Random;
use driftless_node::SnapshotChunk;
use driftless_node::log::SnapshotMeta;
use driftless_node::raft::{GroupId, Membership, NodeId, Position, Time};
use std::io::Cursor;

const GROUPS: u64 = 40;
const CHUNKS: u8 = 4;
const LEFT_OUT: GroupId = GroupId(7);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Behaviour {
    Fast,
    Slow,
    Fails,
    Hangs,
    HangsInSnapshot,
}

/// The response, and the seconds that it takes. Each chunk has the ID of its host and its own number.
fn respond(
    behaviour: Behaviour,
    request: BackupRequest,
    random: &mut Random,
) -> Option<(u64, HostResponse)> {
    let offset = if let HostRequest::Chunk(.., offset) = request.request { offset } else { 0 };
    let seconds = match behaviour {
        Behaviour::Fails => return Some((1, HostResponse::Failed("is down".into()))),
        Behaviour::Hangs => return None,
        Behaviour::HangsInSnapshot if offset > 0 => return None,
        Behaviour::Slow => 6 + random.next_u64() % 30,
        _ => 0,
    };
    let number = offset as u8 / 2;
    let meta = SnapshotMeta { last: Position::new(1, 9), membership: Membership::of([request.to]) };
    let bytes = vec![request.to.0 as u8, number].into();
    let chunk =
        SnapshotChunk { meta, maker: request.to.0, offset, done: number + 1 == CHUNKS, bytes };
    Some((seconds, HostResponse::Chunk(Box::new(chunk))))
}

/// Returns the file, and the seconds that the backup took.
fn back_up(hosts: [Behaviour; 3], random: &mut Random) -> Result<(BackupFile, u64), String> {
    let mut metadata = State::default();
    for group in 0..GROUPS {
        metadata.apply(Command::Create(GroupId(group), (0..3).map(NodeId).collect())).unwrap();
    }
    let mut backup = Backup::new(&metadata, NodeId(0), 1, &[LEFT_OUT].into());
    let mut travelling = Vec::new();
    let mut now = 0;
    while !backup.is_complete() {
        assert!(now < 100_000, "{hosts:?}: {}", backup.progress());
        for request in backup.advance(&metadata, Time(now * 1_000_000))? {
            assert_ne!(request.group, LEFT_OUT);
            let response = respond(hosts[request.to.0 as usize], request, random);
            travelling
                .extend(response.map(|(seconds, response)| (now + seconds, request, response)));
        }
        let arrived = travelling.extract_if(.., |(at, ..)| *at <= now).next();
        match arrived {
            Some((_, request, response)) => backup.on_response(request.group, request.to, response),
            None => now += 1,
        }
    }
    Ok((BackupFile::verify(Box::new(Cursor::new(backup.take_output()))).unwrap(), now))
}

#[test]
fn one_working_host_is_enough_and_no_snapshots_are_mixed() {
    use Behaviour::{Fails, Fast, Hangs, HangsInSnapshot, Slow};
    for number in 0..125 {
        let hosts =
            [1, 5, 25].map(|digit| [Fast, Slow, Fails, Hangs, HangsInSnapshot][number / digit % 5]);
        if !hosts.contains(&Fast) && !hosts.contains(&Slow) {
            continue;
        }
        let (mut file, _) = back_up(hosts, &mut Random::new(number as u64)).unwrap();
        assert!(file.describe().contains("of 40 groups, WITHOUT THE DATA of group 7,"));
        for group in (0..GROUPS).map(GroupId).filter(|group| *group != LEFT_OUT) {
            let stored = file.groups[&group].clone();
            file.seek(stored.offset).unwrap();
            let maker = stored.head.hosts.first().unwrap().0 as u8;
            for chunk in 0..CHUNKS {
                assert_eq!(file.next_snapshot_part().unwrap()[..], [maker, chunk], "{hosts:?}");
            }
            assert!(file.next_snapshot_part().unwrap().is_empty(), "{hosts:?}");
        }
    }
}

#[test]
fn a_hanging_host_delays_only_the_first_groups() {
    let (_, seconds) =
        back_up([Behaviour::Hangs, Behaviour::Fast, Behaviour::Fast], &mut Random::new(0)).unwrap();
    assert!(seconds < 10, "{seconds} s");
}

#[test]
fn a_group_that_no_host_supplies_fails_the_backup() {
    let why = back_up([Behaviour::Fails; 3], &mut Random::new(0)).err().unwrap();
    assert!(why.contains("host 2 is down") && why.contains("--without 0"), "{why}");
}

#[test]
fn a_backup_begins_again_with_a_newer_snapshot_but_not_with_an_older_one() {
    let chunk = |index, offset| ChunkId { snapshot: Position::new(1, index), maker: 0, offset };
    let expected = Some(chunk(20, 64));
    assert!(chunk(20, 0).is_usable(None));
    assert!(chunk(20, 64).is_usable(expected));
    assert!(chunk(21, 0).is_usable(expected));
    assert!(!chunk(21, 64).is_usable(expected));
    assert!(!chunk(19, 0).is_usable(expected));
}
