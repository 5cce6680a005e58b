//! Databases of bbolt (`go.etcd.io/bbolt`, file format 2).
//!
//! A database is a file of pages. Pages 0 and 1 are *meta* pages: each describes a complete state,
//! and the valid one with the higher transaction ID counts. The other pages belong to B+trees, one
//! for each bucket, or are free. All numbers are little-endian (bbolt uses the order of the machine,
//! and etcd runs only on machines with this one).
//!
//! ```text
//! page      id u64, flags u16, count u16, overflow u32, then `count` elements, then keys and values
//! branch    position u32, key length u32, child page u64
//! leaf      flags u32, position u32, key length u32, value length u32
//! bucket    root page u64, sequence u64: the value of a leaf element with flag 1
//! meta      magic u32, version u32, page size u32, flags u32, root bucket, free list u64,
//!           number of pages u64, transaction ID u64, FNV-1a hash of all that u64
//! ```
//!
//! The position of a key is relative to its element. `overflow` is the number of pages that follow
//! and belong to this one. A small bucket may be *inline*: its root page is 0, and its only page
//! follows in the value.

mod reader;
#[cfg(test)]
mod tests;
mod tree;
mod writer;

pub use reader::{Bucket, Database, DatabaseError, Entries, Entry, ReadAt};
pub use tree::WriteError;
pub use writer::{Plan, Planner, Writer};

/// The size of the pages that [`Writer`] writes: bbolt's default on most machines.
pub(crate) const PAGE_BYTES: usize = 4096;

const PAGE_HEADER_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 16;
const BUCKET_BYTES: usize = 16;
const META_BYTES: usize = 64;

const BRANCH: u16 = 0x01;
const LEAF: u16 = 0x02;
const META: u16 = 0x04;
const FREE_LIST: u16 = 0x10;
/// The flag of a leaf element whose value is a bucket.
const IS_BUCKET: u32 = 0x01;

const MAGIC: u32 = 0xed0c_daed;
const VERSION: u32 = 2;

/// The content of a meta page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Meta {
    page_bytes: u32,
    /// The root page of the bucket that contains the other buckets.
    root: u64,
    free_list: u64,
    /// The number of pages of the database.
    pages: u64,
    transaction: u64,
}

impl Meta {
    fn encode(&self) -> [u8; META_BYTES] {
        let mut bytes = Vec::with_capacity(META_BYTES);
        for word in [MAGIC, VERSION, self.page_bytes, 0] {
            bytes.extend_from_slice(&word.to_le_bytes());
        }
        let root_sequence = 0;
        for word in [self.root, root_sequence, self.free_list, self.pages, self.transaction] {
            bytes.extend_from_slice(&word.to_le_bytes());
        }
        bytes.extend_from_slice(&fnv1a(&bytes).to_le_bytes());
        bytes.try_into().expect("four numbers of 4 bytes and six of 8")
    }

    /// `None` if the bytes are not a valid meta page.
    fn decode(bytes: &[u8; META_BYTES]) -> Option<Self> {
        let is_valid = u32_at(bytes, 0) == MAGIC
            && u32_at(bytes, 4) == VERSION
            && fnv1a(&bytes[..META_BYTES - 8]) == u64_at(bytes, META_BYTES - 8);
        is_valid.then(|| Self {
            page_bytes: u32_at(bytes, 8),
            root: u64_at(bytes, 16),
            free_list: u64_at(bytes, 32),
            pages: u64_at(bytes, 40),
            transaction: u64_at(bytes, 48),
        })
    }
}

/// The 64-bit FNV-1a hash.
fn fnv1a(bytes: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}

/// Reads a number at an offset that is within `bytes`.
fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}
