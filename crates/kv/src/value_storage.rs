//! The storage that an application provides for [evicted](crate::eviction) values.

use std::ops::Range;
use std::sync::Arc;

/// A place for evicted values. See [`Store::evict_values_to`](crate::Store::evict_values_to).
pub trait ValueStorage: Send + Sync {
    /// Stores `values` until the result is dropped. `None` if there is no space: the values then
    /// stay in memory.
    fn write(&self, values: &[u8]) -> Option<Arc<dyn StoredValues>>;

    /// Asks the application to call [`transfer_values`](crate::Reader::transfer_values) on another
    /// thread. Must not block. Values that were read back stay in memory until commands or
    /// [`sweep`](crate::Reader::sweep) have moved them.
    fn request_transfer(&self);

    /// Asks the application to call [`load_values`](crate::Reader::load_values) on another thread soon.
    /// Must not block.
    fn request_load(&self);

    /// Ends the process, because a snapshot became unreadable before its values were loaded.
    fn snapshot_lost(&self, error: std::io::Error) -> !;
}

/// The bytes of one [`ValueStorage::write`].
///
/// Reads cannot fail, because commands must have the same result on all members. An application that has
/// lost the bytes must end its process.
pub trait StoredValues: Send + Sync {
    /// Reads a part of the bytes.
    fn read(&self, range: Range<usize>) -> Vec<u8>;

    /// Reads a part of the bytes if that does not have to wait for a disk.
    fn read_if_cached(&self, range: Range<usize>) -> Option<Vec<u8>>;
}
