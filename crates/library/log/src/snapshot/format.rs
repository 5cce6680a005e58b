//! The format of a snapshot file: a header, blocks of equal length (except the last), an end
//! marker. Each checksum starts with that of the header, and that of a block also with its
//! number, so parts of different snapshots cannot be mixed.

use super::{FileName, SnapshotError};
use crate::api::SnapshotMeta;
use crate::disk::DiskFile;
use crate::error::Damage;
use driftless_codec::membership::{membership_words, read_membership};
use driftless_raft::{GroupId, Position};

const MAGIC: &[u8; 8] = b"DRIFTsnp";
const END_MAGIC: &[u8; 8] = b"DRIFTend";
const FORMAT: u32 = 1;
/// The format of a checkpoint file, so that earlier programs ask for a newer one.
const CHECKPOINT_FORMAT: u32 = 2;
/// Bytes of payload in a block.
pub(super) const BLOCK: usize = 64 << 10;
/// The part of a block before its payload: checksum and length.
pub(super) const BLOCK_HEAD: usize = 8;
const FIXED: usize = 8 + 4 + 4 + 4 * 8;
pub(super) const END_BYTES: usize = 8 + 8 + 4;

/// The format of a file, and the word of its header whose meaning depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Snapshot { maker: u64 },
    Checkpoint { copy_bytes: u64 },
}

/// For a checkpoint file: about the size of a whole snapshot. The header is not verified.
pub(crate) fn copy_bytes_of(file: &impl DiskFile) -> Option<u64> {
    /// Damage must not overflow a sum of sizes.
    const BYTES_MAX: u64 = 1 << 48;
    let mut start = [0; 32];
    file.read_at(&mut start, 0).ok()?;
    let copy_bytes = u64::from_le_bytes(*start.last_chunk().expect("eight bytes"));
    (start[8..12] == CHECKPOINT_FORMAT.to_le_bytes()).then_some(copy_bytes.min(BYTES_MAX))
}

/// The header of a snapshot file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) group: GroupId,
    pub(super) origin: Origin,
    pub(super) meta: SnapshotMeta,
    /// Set by [`Header::encode`] and [`Header::parse`].
    pub(super) checksum: u32,
    pub(super) len: usize,
}

impl Header {
    pub(super) fn encode(group: GroupId, meta: &SnapshotMeta, origin: Origin) -> (Self, Vec<u8>) {
        let (format, origin_word) = match origin {
            Origin::Snapshot { maker } => (FORMAT, maker),
            Origin::Checkpoint { copy_bytes } => (CHECKPOINT_FORMAT, copy_bytes),
        };
        let members = membership_words(&meta.membership);
        let mut bytes = Vec::with_capacity(FIXED + 8 * members.len() + 4);
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&format.to_le_bytes());
        bytes.extend_from_slice(&(BLOCK as u32).to_le_bytes());
        let words = [group.0, origin_word, meta.last.term.0, meta.last.index.0];
        for word in words.into_iter().chain(members) {
            bytes.extend_from_slice(&word.to_le_bytes());
        }
        let checksum = crc32c::crc32c(&bytes);
        bytes.extend_from_slice(&checksum.to_le_bytes());
        let header = Self { group, origin, meta: meta.clone(), checksum, len: bytes.len() };
        (header, bytes)
    }

    /// Reads the header at the start of `bytes`, which may be only a part of the file.
    pub(super) fn parse(bytes: &[u8], name: &FileName) -> Result<Self, SnapshotError> {
        let damage = || Damage { file: name.name(), offset: 0, what: "the header is damaged" };
        let word = |at: usize| {
            let word = bytes.get(at..at + 8).ok_or_else(damage)?;
            Ok::<u64, Damage>(u64::from_le_bytes(word.try_into().expect("eight bytes")))
        };
        if bytes.get(..8) != Some(MAGIC) {
            return Err(damage().into());
        }
        let (format, block) = (word(8)? as u32, (word(8)? >> 32) as usize);
        let mut end = FIXED;
        let membership = read_membership(|| {
            end += 8;
            word(end - 8).ok()
        });
        let membership = membership.ok_or_else(damage)?;
        let claimed = bytes.get(end..end + 4).ok_or_else(damage)?;
        let checksum = crc32c::crc32c(&bytes[..end]);
        if claimed != checksum.to_le_bytes() {
            return Err(damage().into());
        }
        if format > CHECKPOINT_FORMAT || block != BLOCK {
            return Err(SnapshotError::NewerFormat { found: format, known: CHECKPOINT_FORMAT });
        }
        let last = Position::new(word(32)?, word(40)?);
        let header = Self {
            group: GroupId(word(16)?),
            origin: match format {
                CHECKPOINT_FORMAT => Origin::Checkpoint { copy_bytes: word(24)? },
                _ => Origin::Snapshot { maker: word(24)? },
            },
            meta: SnapshotMeta { last, membership },
            checksum,
            len: end + 4,
        };
        if header.group != name.group || last != name.last {
            let what = "the file contains another snapshot than its name says";
            return Err(Damage { file: name.name(), offset: 0, what }.into());
        }
        Ok(header)
    }

    /// The offset of block `number` in the file.
    pub(super) fn block_offset(&self, number: u64) -> u64 {
        self.len as u64 + number * (BLOCK_HEAD + BLOCK) as u64
    }

    pub(super) fn block_checksum(&self, number: u64, payload: &[u8]) -> u32 {
        let mut seed = [0; 20];
        seed[..4].copy_from_slice(&self.checksum.to_le_bytes());
        seed[4..12].copy_from_slice(&number.to_le_bytes());
        seed[12..].copy_from_slice(&(payload.len() as u64).to_le_bytes());
        crc32c::crc32c_append(crc32c::crc32c(&seed), payload)
    }

    pub(super) fn encode_end(&self, total: u64) -> [u8; END_BYTES] {
        let mut end = [0; END_BYTES];
        end[..8].copy_from_slice(END_MAGIC);
        end[8..16].copy_from_slice(&total.to_le_bytes());
        let checksum = crc32c::crc32c_append(self.checksum, &end[..16]);
        end[16..].copy_from_slice(&checksum.to_le_bytes());
        end
    }

    /// The total length of the payload. `None` if `end` does not belong to this snapshot.
    pub(super) fn parse_end(&self, end: &[u8; END_BYTES]) -> Option<u64> {
        let total = u64::from_le_bytes(end[8..16].try_into().expect("eight bytes"));
        (self.encode_end(total) == *end).then_some(total)
    }

    /// The offset of the end marker in the file of a snapshot of `total` bytes.
    pub(super) fn end_offset(&self, total: u64) -> Option<u64> {
        let blocks = total.div_ceil(BLOCK as u64);
        total.checked_add(blocks.checked_mul(BLOCK_HEAD as u64)?)?.checked_add(self.len as u64)
    }
}

/// Splits a block's head into checksum and length.
pub(super) fn parse_block_head(head: [u8; BLOCK_HEAD]) -> (u32, usize) {
    let word = |at: usize| u32::from_le_bytes(head[at..at + 4].try_into().expect("four bytes"));
    (word(0), word(4) as usize)
}
