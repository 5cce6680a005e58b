//! Snapshot files: a database, followed by its SHA-256 checksum.
//!
//! A copy of the database of a stopped etcd has no checksum. Because databases consist of pages, the
//! length of a file tells whether there is one.

use crate::bbolt::{Database, Entry, ReadAt};
use crate::schema::{KEY, KeyValue, RevisionKey, SchemaError};
use sha2::{Digest as _, Sha256};
use std::collections::HashSet;
use std::{io, panic, thread};

/// The length of the checksum at the end.
pub const CHECKSUM_BYTES: usize = 32;

/// Databases consist of larger pages, so the rest of a division by this is the checksum.
const SECTOR_BYTES: u64 = 512;

/// Computes the checksum of a database.
#[derive(Clone, Debug, Default)]
pub struct Checksum(Sha256);

impl Checksum {
    /// Adds the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The checksum of all bytes.
    pub fn finish(self) -> [u8; CHECKSUM_BYTES] {
        self.0.finalize().into()
    }
}

/// Whether a file matches its checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Integrity {
    /// The checksum is correct.
    Verified,
    /// The file has another content than its checksum says.
    Damaged,
    /// There is no checksum.
    NoChecksum,
}

/// Whether a file ends with a checksum. This reads nothing.
pub fn has_checksum(file: &impl ReadAt) -> io::Result<bool> {
    Ok(file.bytes_len()? % SECTOR_BYTES == CHECKSUM_BYTES as u64)
}

/// Verifies the checksum at the end of a snapshot file on another thread, while this one does `work`. So `work`
/// may meet damage, and its result counts only if the file has none.
pub fn verify_during<T>(
    file: &(impl ReadAt + Sync),
    work: impl FnOnce() -> T,
) -> io::Result<(Integrity, T)> {
    thread::scope(|scope| {
        let verifier = thread::Builder::new().spawn_scoped(scope, || verify(file))?;
        let result = work();
        Ok((verifier.join().unwrap_or_else(|cause| panic::resume_unwind(cause))?, result))
    })
}

/// Verifies the checksum at the end of a snapshot file.
pub fn verify(file: &impl ReadAt) -> io::Result<Integrity> {
    const PIECE_BYTES: u64 = 1 << 18;
    if !has_checksum(file)? {
        return Ok(Integrity::NoChecksum);
    }
    let end = file.bytes_len()? - CHECKSUM_BYTES as u64;
    let mut checksum = Checksum::default();
    let mut piece = vec![0; PIECE_BYTES as usize];
    let mut offset = 0;
    while offset < end {
        let bytes = &mut piece[..PIECE_BYTES.min(end - offset) as usize];
        file.read_at(bytes, offset)?;
        checksum.update(bytes);
        offset += bytes.len() as u64;
    }
    let mut expected = [0; CHECKSUM_BYTES];
    file.read_at(&mut expected, end)?;
    Ok(if checksum.finish() == expected { Integrity::Verified } else { Integrity::Damaged })
}

/// A summary of a database, with the same values as `etcdutl snapshot status`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// A CRC-32C of all buckets.
    pub hash: u32,
    /// The revision of the last write.
    pub revision: i64,
    /// The number of keys at that revision.
    pub key_count: u64,
    /// The size of the database.
    pub database_bytes: u64,
}

/// Reads the whole database and checks its structure.
pub fn status(database: &Database<impl ReadAt>) -> Result<Status, SchemaError> {
    let mut status = Status { database_bytes: database.database_bytes(), ..Status::default() };
    let mut keys = HashSet::new();
    let invalid = || SchemaError::Invalid { bucket: KEY, what: "a version" };
    for (name, bucket) in database.buckets()? {
        status.hash = crc32c::crc32c_append(status.hash, &name);
        for entry in bucket.entries()? {
            let Entry { key, value } = entry?;
            status.hash = crc32c::crc32c_append(status.hash, &key);
            status.hash = crc32c::crc32c_append(status.hash, &value);
            if name == KEY {
                let revision = RevisionKey::decode(&key).ok_or_else(invalid)?;
                let kv = KeyValue::decode(&value).ok_or_else(invalid)?;
                status.revision = revision.main;
                if revision.is_deletion {
                    keys.remove(kv.key);
                } else if !keys.contains(kv.key) {
                    keys.insert(Box::<[u8]>::from(kv.key));
                }
            }
        }
    }
    status.key_count = keys.len() as u64;
    Ok(status)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_covers_the_whole_database() {
        let mut file = vec![7; 8192];
        assert_eq!(verify(&file).unwrap(), Integrity::NoChecksum);
        let mut checksum = Checksum::default();
        checksum.update(&file);
        file.extend_from_slice(&checksum.finish());
        assert_eq!(verify(&file).unwrap(), Integrity::Verified);
        for at in [0, 8191, 8192, 8223] {
            let mut damaged = file.clone();
            damaged[at] ^= 1;
            assert_eq!(verify(&damaged).unwrap(), Integrity::Damaged, "{at}");
        }
        file.pop();
        assert_eq!(verify(&file).unwrap(), Integrity::NoChecksum);
        assert_eq!(verify(&Vec::new()).unwrap(), Integrity::NoChecksum);
    }
}
