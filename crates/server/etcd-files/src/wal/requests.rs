//! The digests of the requests in a write-ahead log. Each request has a random ID, so they identify the log.

use super::{LogEntry, Reading, files};
use std::fs::File;
use std::path::Path;
use twox_hash::XxHash64;

/// The end of each request that a hand-back writes: a header without an ID, for root at the last auth revision.
pub const TRANSLATED_END: &[u8] =
    b"\xa2\x06\x11\x12\x04root\x18\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01";

/// The content of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Digest {
    /// A request that etcd has received.
    Request(u64),
    /// A request that a hand-back has written.
    Translated(u64),
    /// An empty entry, or a change of members.
    Other,
}

/// Pairs of an index and a digest for each file of the log in `directory`, the newest first. They end
/// before a file that cannot be read, because etcd does not need the older ones either.
pub fn digests(
    directory: &Path,
    is_only_committed: bool,
) -> impl Iterator<Item = Vec<(u64, Digest)>> + use<> {
    let mut until = u64::MAX;
    let newest_first = files(directory, 0).unwrap_or_default().into_iter().rev().enumerate();
    newest_first.map_while(move |(age, path)| {
        let digests = Digests { entries: Vec::new(), first: u64::MAX };
        let mut reading = Reading { digests: Some(digests), ..Reading::default() };
        reading.read_file(&File::open(path).ok()?, age == 0).ok()?.ok()?;
        let Digests { mut entries, first } = reading.digests?;
        if age == 0 && is_only_committed {
            until = reading.wal.hard_state.commit.saturating_add(1);
        }
        entries.retain(|(index, _)| *index < until);
        until = until.min(first);
        Some(entries)
    })
}

/// The entries of one file.
pub(super) struct Digests {
    entries: Vec<(u64, Digest)>,
    /// The file replaces the entries of older files from this index on.
    first: u64,
}

impl Digests {
    pub(super) fn add(&mut self, entry: &LogEntry) {
        self.truncate(entry.index);
        let digest = XxHash64::oneshot(entry.term, &entry.data);
        let digest = match &entry.data[..] {
            data if entry.kind != 0 || data.is_empty() => Digest::Other,
            data if data.ends_with(TRANSLATED_END) => Digest::Translated(digest),
            _ => Digest::Request(digest),
        };
        self.entries.push((entry.index, digest));
    }

    /// A snapshot of the leader replaces the entries that were not committed, although they stay in the file.
    pub(super) fn add_snapshot(&mut self, index: u64, commit_index: u64) {
        if index > commit_index {
            self.truncate(commit_index + 1);
        }
    }

    fn truncate(&mut self, from: u64) {
        self.first = self.first.min(from);
        while self.entries.pop_if(|(index, _)| *index >= from).is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_snapshot_beyond_the_commit_index_replaces_the_uncommitted_entries() {
        let mut digests = Digests { entries: Vec::new(), first: u64::MAX };
        for index in 1..=5 {
            digests.add(&LogEntry { kind: 0, term: 2, index, data: "put".into() });
        }
        digests.add_snapshot(3, 3);
        assert_eq!(digests.entries.len(), 5);
        digests.add_snapshot(90, 3);
        assert_eq!(digests.entries.len(), 3);
    }
}
