//! Makes a backup of running hosts. It asks one host of each group for a snapshot, and another host if that one fails
//! or is silent. A silent host may only be slow, so its request stays open.

#[cfg(test)]
mod tests;

use super::file::{Encoder, GroupHead, Record};
use crate::calls::{HostRequest, HostResponse};
use crate::metadata::State;
use crate::summary::name_hosts;
use driftless_node::SnapshotChunk;
use driftless_node::raft::{GroupId, NodeId, Position, Time};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How many groups take their snapshots at once. Each of them keeps one chunk in memory.
const OPEN_MAX: usize = 16;
/// The backup fails if all hosts of a group have failed, and the first failure is this old.
const PATIENCE_US: u64 = 20_000_000;
/// The pause before a host is asked again.
const RETRY_US: u64 = 200_000;

/// After this silence, a further host is asked. The time doubles with each such request for a group. Otherwise, two
/// slow hosts could replace each other's chunks for ever.
const SILENCE_US: u64 = 5_000_000;

/// A backup in progress. Call [`Backup::advance`] at its start, after each response, and about once a second.
///
/// # Invariants
///
/// - Only the first open group writes to the file, so the records of a group are contiguous.
/// - Each open group has at most one request without a response at each host.
#[derive(Debug)]
pub struct Backup {
    id: u64,
    this_host: NodeId,
    groups: usize,
    /// The hosts that have been silent since their last chunk. Further groups ask them last.
    silent: BTreeSet<NodeId>,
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
    /// The host that was asked last, or whose chunk was accepted since.
    host: NodeId,
    /// The open requests, each with the chunk that it asks for, unless that is the first one.
    asked: BTreeMap<NodeId, Option<ChunkId>>,
    /// When `host` counts as silent.
    silent_at: Time,
    silence_us: u64,
    /// The chunk of `host` that waits for its turn.
    chunk: Option<Box<SnapshotChunk>>,
    /// The host whose snapshot the file continues.
    source: Option<NodeId>,
    /// The last failure of each host.
    failures: BTreeMap<NodeId, String>,
    failing_since: Option<Time>,
}

/// Two members may encode one state differently, so the chunks of a file must have one maker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ChunkId {
    snapshot: Position,
    maker: u64,
    offset: u64,
}

impl Backup {
    /// A backup of the groups in `metadata`, which must be current. `id` is a random number. The groups in `without` are
    /// recorded as lost, so that the application does not create them again with an empty state.
    pub fn new(metadata: &State, this_host: NodeId, id: u64, without: &BTreeSet<GroupId>) -> Self {
        let mut encoder = Encoder::new();
        let mut waiting = VecDeque::new();
        for (group, record) in metadata.groups() {
            if without.contains(&group) {
                let head =
                    GroupHead { hosts: record.future_hosts(), base: Position::ZERO, is_lost: true };
                encoder.add(&Record::Group(group, head));
            } else {
                waiting.push_back(group);
            }
        }
        Self {
            id,
            this_host,
            groups: waiting.len(),
            silent: BTreeSet::new(),
            waiting,
            open: VecDeque::new(),
            encoder,
            is_complete: false,
        }
    }

    /// Writes the chunks whose turn it is, and returns the next requests. Fails if no host can supply a group.
    pub fn advance(&mut self, metadata: &State, now: Time) -> Result<Vec<BackupRequest>, String> {
        assert!(!self.is_complete, "the file has its last record");
        let mut requests = Vec::new();
        self.open.retain(|transfer| metadata.group(transfer.group).is_ok());
        while let Some(first) = self.open.front_mut()
            && first.write(metadata, now, &mut self.encoder, &mut requests)
        {
            self.open.pop_front();
        }
        while self.open.len() < OPEN_MAX
            && let Some(group) = self.waiting.pop_front()
        {
            if metadata.group(group).is_ok() {
                self.open.push_back(Transfer {
                    group,
                    host: self.this_host,
                    asked: BTreeMap::new(),
                    silent_at: now,
                    silence_us: SILENCE_US,
                    chunk: None,
                    source: None,
                    failures: BTreeMap::new(),
                    failing_since: None,
                });
            }
        }
        for transfer in self.open.iter_mut().filter(|transfer| transfer.chunk.is_none()) {
            let record = metadata.group(transfer.group).expect("deleted groups were dropped");
            requests.extend(transfer.ask_next(&record.hosts(), &mut self.silent, now)?);
        }
        if self.open.is_empty() {
            self.encoder.add(&Record::End(self.id, metadata.deleted().clone()));
            self.is_complete = true;
        }
        Ok(requests)
    }

    /// The host `from` has responded to the request for `group`.
    pub fn on_response(&mut self, group: GroupId, from: NodeId, response: HostResponse) {
        if matches!(response, HostResponse::Chunk(_)) {
            self.silent.remove(&from);
        }
        if let Some(transfer) = self.open.iter_mut().find(|transfer| transfer.group == group) {
            transfer.on_response(from, response);
        }
    }

    /// The number of complete groups, and the hosts that the next group waits for.
    pub fn progress(&self) -> String {
        let complete = self.groups - self.waiting.len() - self.open.len();
        let waits = self.open.front().map(|next| {
            let mebibytes = next
                .source
                .and_then(|host| *next.asked.get(&host)?)
                .map_or(0, |chunk| chunk.offset >> 20);
            format!(
                "group {}: {mebibytes} MiB are copied; waiting for {}\n",
                next.group.0,
                name_hosts(next.asked.keys())
            )
        });
        format!("{complete} of {} groups are copied\n{}", self.groups, waits.unwrap_or_default())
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
    /// Asks the next of the group's hosts, if the last one has failed or is silent. The own host comes first, because it needs no network.
    fn ask_next(
        &mut self,
        hosts: &BTreeSet<NodeId>,
        silent: &mut BTreeSet<NodeId>,
        now: Time,
    ) -> Result<Option<BackupRequest>, String> {
        let is_waiting = self.asked.contains_key(&self.host);
        if is_waiting && now < self.silent_at {
            return Ok(None);
        }
        if self.has_run_out_of(hosts, now) {
            return if self.asked.is_empty() { Err(self.describe_failure()) } else { Ok(None) };
        }
        let from = NodeId(self.host.0 + u64::from(self.failures.contains_key(&self.host)));
        let free = hosts.range(from..).chain(hosts).filter(|host| !self.asked.contains_key(host));
        let Some(&to) = free.min_by_key(|host| self.failures.is_empty() && silent.contains(host))
        else {
            return Ok(None);
        };
        if is_waiting {
            silent.insert(self.host);
            self.silence_us = self.silence_us.saturating_mul(2);
        }
        self.note_request(to, None, now);
        let after_us = if self.failures.contains_key(&to) { RETRY_US } else { 0 };
        Ok(Some(BackupRequest {
            group: self.group,
            to,
            request: HostRequest::Export(self.group),
            after_us,
        }))
    }

    fn has_run_out_of(&mut self, hosts: &BTreeSet<NodeId>, now: Time) -> bool {
        !self.failures.is_empty()
            && now.since(*self.failing_since.get_or_insert(now)) >= PATIENCE_US
            && hosts.iter().all(|host| self.failures.contains_key(host))
    }

    fn describe_failure(&self) -> String {
        let GroupId(group) = self.group;
        let reasons: Vec<String> =
            self.failures.iter().map(|(host, why)| format!("host {} {why}", host.0)).collect();
        format!(
            "group {group} cannot be backed up: {}. To leave it out, use `--without {group}`",
            reasons.join("; ")
        )
    }

    fn note_request(&mut self, to: NodeId, chunk: Option<ChunkId>, now: Time) {
        assert!(self.asked.insert(to, chunk).is_none(), "the host has an open request");
        self.host = to;
        self.silent_at = now.after(self.silence_us);
    }

    fn on_response(&mut self, from: NodeId, response: HostResponse) {
        let Some(requested) = self.asked.remove(&from) else { return };
        let why = match response {
            HostResponse::Chunk(chunk) if ChunkId::of(&chunk).is_usable(requested) => {
                // The late answer of a silent host must not interrupt the host that has taken over.
                let other_host_sends =
                    self.chunk.is_some() || matches!(self.asked.get(&self.host), Some(Some(_)));
                if !other_host_sends && (chunk.offset == 0 || self.source == Some(from)) {
                    self.host = from;
                    self.source = Some(from);
                    self.chunk = Some(chunk);
                }
                return;
            }
            HostResponse::Failed(why) => why,
            _ => "has replaced its snapshot".to_owned(),
        };
        self.failures.insert(from, why);
    }

    /// Writes the chunk that has arrived, and asks for the next. Returns whether the group is complete.
    fn write(
        &mut self,
        metadata: &State,
        now: Time,
        encoder: &mut Encoder,
        requests: &mut Vec<BackupRequest>,
    ) -> bool {
        let Some(chunk) = self.chunk.take() else { return false };
        if chunk.offset == 0 {
            let record = metadata.group(self.group).expect("deleted groups were dropped");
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
            ChunkId { offset: chunk.offset + chunk.bytes.len() as u64, ..ChunkId::of(&chunk) };
        let request = HostRequest::Chunk(self.group, next.snapshot, next.offset);
        requests.push(BackupRequest { group: self.group, to: self.host, request, after_us: 0 });
        self.note_request(self.host, Some(next), now);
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
