//! The digests of the requests in a write-ahead log. Each request has a random ID, so they identify the log.

use super::{LogEntry, Reading, files};
use std::fs::File;
use std::path::Path;
use twox_hash::XxHash64;

/// Pairs of an index and a digest for each file of the log in `directory`, the newest first. They end
/// before a file that cannot be read, because etcd does not need the older ones either.
pub fn digests(directory: &Path) -> impl Iterator<Item = Vec<(u64, u64)>> + use<> {
    let mut until = u64::MAX;
    let newest_first = files(directory, 0).unwrap_or_default().into_iter().rev().enumerate();
    newest_first.map_while(move |(age, path)| {
        let digests = Digests { requests: Vec::new(), first: u64::MAX };
        let mut reading = Reading { digests: Some(digests), ..Reading::default() };
        reading.read_file(&File::open(path).ok()?, age == 0).ok()?.ok()?;
        let Digests { mut requests, first } = reading.digests?;
        requests.retain(|(index, _)| *index < until);
        until = until.min(first);
        Some(requests)
    })
}

/// The requests of one file.
pub(super) struct Digests {
    requests: Vec<(u64, u64)>,
    /// The lowest index of an entry. The file replaces the entries of older files from there on.
    first: u64,
}

impl Digests {
    pub(super) fn add(&mut self, entry: &LogEntry) {
        self.first = self.first.min(entry.index);
        while self.requests.pop_if(|(index, _)| *index >= entry.index).is_some() {}
        if entry.kind == 0 && !entry.data.is_empty() {
            self.requests.push((entry.index, XxHash64::oneshot(entry.term, &entry.data)));
        }
    }
}
