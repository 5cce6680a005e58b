//! Makes a backup of running hosts. It asks one host of each group for a snapshot, and another host if that fails.

use super::file::{Encoder, GroupHead, Record};
use crate::calls::{HostRequest, HostResponse};
use crate::directory::State;
use driftless_node::SnapshotChunk;
use driftless_node::raft::{GroupId, NodeId, Position, Time};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How many groups take their snapshots at once. Each of them keeps one chunk in memory.
const OPEN_MAX: usize = 16;
/// The backup fails if all hosts of a group have failed, and the first failure is this old.
const PATIENCE_US: u64 = 20_000_000;
/// The pause before a host is asked again.
const RETRY_US: u64 = 200_000;

/// A backup in progress. Call [`Backup::advance`] at its start and after each response.
///
/// # Invariants
///
/// - Only the first open group writes to the file, so the records of a group are contiguous.
/// - Each open group has at most one request without a response.
#[derive(Debug)]
pub struct Backup {
    id: u64,
    this_host: NodeId,
    waiting: VecDeque<GroupId>,
    open: VecDeque<Transfer>,
    encoder: Encoder,
    is_complete: bool,
}

/// A request that the caller must send.
#[derive(Clone, Copy, Debug)]
pub struct BackupRequest {
    /// The argument for [`Backup::on_response`].
    pub group: GroupId,
    /// The host.
    pub to: NodeId,
    /// The request.
    pub request: HostRequest,
    /// The time to wait before sending it.
    pub after_us: u64,
}

#[derive(Debug)]
struct Transfer {
    group: GroupId,
    /// The host that was asked last.
    host: NodeId,
    step: Step,
    /// The chunk that continues the file, once the first chunk is written.
    expected: Option<ChunkId>,
    /// The last failure of each host.
    failures: BTreeMap<NodeId, String>,
    failing_since: Option<Time>,
}

#[derive(Debug)]
enum Step {
    Begin,
    Wait,
    Write(Box<SnapshotChunk>),
}

/// Two members may encode one state differently, so the chunks of a file must have one maker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ChunkId {
    snapshot: Position,
    maker: u64,
    offset: u64,
}

impl Backup {
    /// A backup of the groups in `directory`, which must be current. `id` is a random number.
    pub fn new(directory: &State, this_host: NodeId, id: u64) -> Self {
        let waiting = directory.groups().map(|(group, _)| group).collect();
        Self {
            id,
            this_host,
            waiting,
            open: VecDeque::new(),
            encoder: Encoder::new(),
            is_complete: false,
        }
    }

    /// Writes the chunks whose turn it is, and returns the next requests. Fails if no host can supply a group.
    pub fn advance(&mut self, directory: &State, now: Time) -> Result<Vec<BackupRequest>, String> {
        assert!(!self.is_complete, "the file has its last record");
        let mut requests = Vec::new();
        self.open.retain(|transfer| directory.group(transfer.group).is_ok());
        while let Some(first) = self.open.front_mut()
            && first.write(directory, &mut self.encoder, &mut requests)
        {
            self.open.pop_front();
        }
        while self.open.len() < OPEN_MAX
            && let Some(group) = self.waiting.pop_front()
        {
            if directory.group(group).is_ok() {
                self.open.push_back(Transfer {
                    group,
                    host: self.this_host,
                    step: Step::Begin,
                    expected: None,
                    failures: BTreeMap::new(),
                    failing_since: None,
                });
            }
        }
        for transfer in self.open.iter_mut().filter(|transfer| matches!(transfer.step, Step::Begin))
        {
            let record = directory.group(transfer.group).expect("deleted groups were dropped");
            requests.push(transfer.begin(&record.hosts(), now)?);
        }
        if self.open.is_empty() {
            self.encoder.add(&Record::End(self.id, directory.deleted().clone()));
            self.is_complete = true;
        }
        Ok(requests)
    }

    /// A host has responded to the request for `group`.
    pub fn on_response(&mut self, group: GroupId, response: HostResponse) {
        let Some(transfer) = self.open.iter_mut().find(|transfer| transfer.group == group) else {
            return;
        };
        let why = match response {
            HostResponse::Chunk(chunk) if ChunkId::of(&chunk).is_usable(transfer.expected) => {
                transfer.step = Step::Write(chunk);
                return;
            }
            HostResponse::Failed(why) => why,
            _ => "has replaced its snapshot".to_owned(),
        };
        transfer.failures.insert(transfer.host, why);
        transfer.expected = None;
        transfer.step = Step::Begin;
    }

    /// Takes the next bytes of the file.
    pub fn take_output(&mut self) -> Vec<u8> {
        self.encoder.take()
    }

    /// Whether the output has its last record.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }
}

impl Transfer {
    /// Asks the next of the group's hosts. The own host comes first, because it needs no network.
    fn begin(&mut self, hosts: &BTreeSet<NodeId>, now: Time) -> Result<BackupRequest, String> {
        let mut from = self.host;
        if !self.failures.is_empty() {
            let is_late = now.since(*self.failing_since.get_or_insert(now)) >= PATIENCE_US;
            if is_late && hosts.iter().all(|host| self.failures.contains_key(host)) {
                let reasons: Vec<String> = self
                    .failures
                    .iter()
                    .map(|(host, why)| format!("host {} {why}", host.0))
                    .collect();
                return Err(format!(
                    "group {} cannot be backed up: {}",
                    self.group.0,
                    reasons.join("; ")
                ));
            }
            from.0 += 1;
        }
        self.host = *hosts.range(from..).chain(hosts).next().unwrap_or(&self.host);
        self.step = Step::Wait;
        let after_us = if self.failures.contains_key(&self.host) { RETRY_US } else { 0 };
        Ok(BackupRequest {
            group: self.group,
            to: self.host,
            request: HostRequest::Export(self.group),
            after_us,
        })
    }

    /// Writes the chunk that has arrived, and asks for the next. Returns whether the group is complete.
    fn write(
        &mut self,
        directory: &State,
        encoder: &mut Encoder,
        requests: &mut Vec<BackupRequest>,
    ) -> bool {
        let Step::Write(chunk) = &self.step else { return false };
        if chunk.offset == 0 {
            let record = directory.group(self.group).expect("deleted groups were dropped");
            let head = GroupHead {
                hosts: record.voting_hosts(&chunk.meta.membership),
                base: chunk.meta.last,
                is_lost: false,
            };
            encoder.add(&Record::Group(self.group, head));
        }
        encoder.add(&Record::Snapshot(chunk.bytes.clone()));
        if chunk.done {
            return true;
        }
        let next =
            ChunkId { offset: chunk.offset + chunk.bytes.len() as u64, ..ChunkId::of(chunk) };
        let request = HostRequest::Chunk(self.group, next.snapshot, next.offset);
        requests.push(BackupRequest { group: self.group, to: self.host, request, after_us: 0 });
        self.expected = Some(next);
        self.step = Step::Wait;
        false
    }
}

impl ChunkId {
    fn of(chunk: &SnapshotChunk) -> Self {
        Self { snapshot: chunk.meta.last, maker: chunk.maker, offset: chunk.offset }
    }

    /// Whether this chunk continues the file, or begins a snapshot that is recent enough.
    ///
    /// A host that no longer has the expected snapshot begins its newest one, without another read barrier. That
    /// snapshot is older if the group has left the host and returned meanwhile.
    fn is_usable(self, expected: Option<Self>) -> bool {
        expected == Some(self)
            || self.offset == 0 && expected.is_none_or(|it| it.snapshot <= self.snapshot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
