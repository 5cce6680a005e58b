//! The checksum by which the members of a restored cluster know that they have the same state.

use crate::machine::Store;
use crate::reader::Hashing;
use crate::version::Version;
use driftless_machine::StateMachine as _;

impl Store {
    /// A hash of the same content as [`hash_all`](crate::Reader::hash_all), but in the order of the revisions. A store that was built
    /// from a backup has its values in that order.
    pub fn checksum(&mut self) -> u64 {
        let reader = self.reader();
        let mut history = reader.history();
        let mut hashing = Hashing::new(history.compact_revision(), history.revision());
        hashing.tables(&reader.shared().state.read());

        let mut add = |version: Version<'_>| hashing.version(&version);
        while history.read(&mut add).expect("the store is borrowed") {}
        hashing.finish()
    }
}
