//! The optional file `addresses`: the peer addresses of the members, and the bootstrap of the
//! cluster that they descend from.
//!
//! A member needs both before it has applied any entry. If its log is damaged, only its peers
//! can help. The node replaces the file when an applied entry changes its content. When the
//! log is opened, later entries of the log are added to it.
//!
//! Records wait for the file only if a member learns its bootstrap ID while its log is empty. Its first entries may be
//! older than a recovery, and would then give it the former ID at its next start.

use crate::api::KnownCluster;
use crate::disk::Disk;
use crate::error::{AppendError, OpenError, is_full};
use crate::group::COPY;
use crate::mirrored_file;
use crate::options::PAGE;
use bytes::{BufMut, Bytes, BytesMut};
use driftless_codec::record::{EntryHead, StateHead};
use driftless_codec::wire::{DecodeError, Reader, put_bytes};
use driftless_codec::{BootstrapId, EntryKind, Founders, PeerAddress, is_successor_address};
use driftless_raft::{GroupId, Index, NodeId};
use std::collections::BTreeMap;
use std::io;

pub(crate) const ADDRESSES: &str = "addresses";

/// The content of the file, and whether it has been written.
#[derive(Debug)]
pub(crate) struct ClusterFile {
    known: KnownCluster,
    state: FileState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FileState {
    Written,
    /// The file is written when there is space.
    Outdated,
    /// The file must be written before the next record.
    Required,
}

impl ClusterFile {
    /// The content that was read from the file.
    pub(crate) fn of(known: KnownCluster) -> Self {
        Self { known, state: FileState::Written }
    }

    /// Writes a file with this content. It fails on a full disk.
    pub(crate) fn create<D: Disk>(disk: &D, known: KnownCluster) -> io::Result<Self> {
        mirrored_file::replace(disk, ADDRESSES, &encode(&known))?;
        Ok(Self::of(known))
    }

    /// Takes new content, which is not written yet.
    pub(crate) fn replace(&mut self, known: KnownCluster, is_log_empty: bool) {
        let has_new_id = known.founding.is_complete() && known.founding != self.known.founding;
        if has_new_id && is_log_empty {
            self.state = FileState::Required;
        } else if self.state == FileState::Written {
            self.state = FileState::Outdated;
        }
        self.known = known;
    }

    /// Writes the file, unless it is written already. A full disk is not an error.
    pub(crate) fn write<D: Disk>(&mut self, disk: &D) -> io::Result<()> {
        if self.state == FileState::Written {
            return Ok(());
        }
        match mirrored_file::replace(disk, ADDRESSES, &encode(&self.known)) {
            Ok(()) => self.state = FileState::Written,
            Err(error) if is_full(&error) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Writes the file if it must precede the next record. Here, a full disk is an error.
    pub(crate) fn write_if_required<D: Disk>(&mut self, disk: &D) -> Result<(), AppendError> {
        if self.state != FileState::Required {
            return Ok(());
        }
        self.write(disk).map_err(AppendError::Io)?;
        if self.state == FileState::Required {
            // Each of the two copies takes at least a page.
            return Err(AppendError::Full { needed: 2 * PAGE, available: 0 });
        }
        Ok(())
    }
}

/// Collects the addresses in the log while it is opened. Only the group with the highest ID is read:
/// the only group of a member, or the directory of a host.
#[derive(Debug)]
pub(crate) struct ClusterScan {
    known: KnownCluster,
    group: Option<GroupId>,
    founders: BootstrapId,
    commit_index: Index,
    /// Addresses after `known.through`, in log order.
    addresses: Vec<(Index, PeerAddress)>,
}

impl ClusterScan {
    /// Starts with the content of the file.
    pub(crate) fn new(known: KnownCluster) -> Self {
        let (founders, addresses) = (BootstrapId::UNKNOWN, Vec::new());
        Self { known, group: None, founders, commit_index: Index(0), addresses }
    }

    /// Adds the next record of the log.
    pub(crate) fn record(&mut self, state: &StateHead<'_>, body: &[u8]) {
        // The records of a copy do not say whose entries they have.
        if state.group == COPY || self.group > Some(state.group) {
            return;
        }
        if self.group < Some(state.group) {
            // The records so far were those of another group, so the scan begins again.
            *self = Self::new(std::mem::take(&mut self.known));
            self.group = Some(state.group);
        }
        if let Some((last, members)) = &state.snapshot
            && last.index == Index(0)
        {
            self.founders = BootstrapId::by(members);
        }
        if let Some(from) = state.truncate_from {
            self.addresses.retain(|(index, _)| *index < from);
        }
        for entry in state.entries().filter(|entry| entry.position.index > self.known.through) {
            let addresses = addresses(&entry, &body[entry.offset..entry.offset + entry.length]);
            self.addresses.extend(addresses.into_iter().map(|it| (entry.position.index, it)));
        }
        self.commit_index = self.commit_index.max(state.hard_state.commit_index);
    }

    /// Combines the file and the log, which has these groups.
    pub(crate) fn finish(self, groups: impl Iterator<Item = GroupId>) -> KnownCluster {
        // If the highest group exists only as a copy, the scan has read another group.
        if groups.filter(|group| *group != COPY).max() != self.group {
            return self.known;
        }
        let Self { mut known, founders, commit_index, addresses, .. } = self;
        let is_in_file = known.founding.is_complete();
        for (index, PeerAddress { node_id, address }) in addresses {
            known.through = index;
            if let Some(founding) = BootstrapId::from_address(node_id, &address) {
                // Two leaders may both have written an ID. The first counts, until a recovery replaces it.
                let counts = !known.founding.is_complete() || is_successor_address(&address);
                // An uncommitted entry may still be replaced by another bootstrap.
                if counts && index <= commit_index && !is_in_file {
                    known.founding = founding;
                }
                continue;
            }
            // It may be unknown whether an address was committed, so both are tried.
            let known = known.addresses.entry(node_id).or_default();
            let is_new = !known.split(',').any(|before| before == address);
            if known.is_empty() {
                *known = address;
            } else if is_new {
                *known = format!("{address},{known}");
            }
        }
        if known.founding == BootstrapId::UNKNOWN {
            known.founding = founders;
        }
        known
    }
}

/// The addresses in an entry. A payload that is damaged or invalid contains none.
fn addresses(entry: &EntryHead, payload: &[u8]) -> Vec<PeerAddress> {
    let is_about_addresses = matches!(entry.kind, EntryKind::PeerAddress | EntryKind::Founders);
    if !is_about_addresses || !entry.verifies(payload) {
        return Vec::new();
    }
    let payload = Bytes::copy_from_slice(payload);
    let addresses = match entry.kind {
        EntryKind::Founders => Founders::decode(&payload).map(|founders| founders.contacts),
        _ => PeerAddress::decode(&payload).map(|peer_address| vec![peer_address]),
    };
    addresses.unwrap_or_default()
}

/// Reads the file. If it is missing or damaged, returns an empty value.
pub(crate) fn read<D: Disk>(disk: &D) -> Result<KnownCluster, OpenError> {
    match mirrored_file::read(disk, ADDRESSES) {
        Ok(content) => Ok(decode(content).unwrap_or_default()),
        Err(OpenError::Io(error)) if !is_absent(&error) => Err(OpenError::Io(error)),
        Err(_) => Ok(KnownCluster::default()),
    }
}

/// Whether the file does not exist or is shorter than its header.
pub(crate) fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof)
}

fn encode(known: &KnownCluster) -> Vec<u8> {
    let mut out = BytesMut::new();
    out.put_u64_le(known.founding.0);
    out.put_u64_le(known.through.0);
    for (id, address) in &known.addresses {
        out.put_u64_le(id.0);
        put_bytes(&mut out, address.as_bytes());
    }
    out.to_vec()
}

fn decode(content: Vec<u8>) -> Result<KnownCluster, DecodeError> {
    let mut reader = Reader::new(content.into());
    let founding = BootstrapId(reader.u64("the founding")?);
    let through = Index(reader.u64("the last entry")?);
    let mut addresses = BTreeMap::new();
    while reader.remaining() > 0 {
        let id = NodeId(reader.u64("a member")?);
        let address = reader.bytes("its address")?;
        addresses.insert(id, String::from_utf8_lossy(&address).into_owned());
    }
    Ok(KnownCluster { founding, addresses, through })
}
