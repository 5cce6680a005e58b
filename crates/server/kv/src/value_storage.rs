//! The file operations that an application provides for the [values of a store](crate::value_file).

use std::io;
use std::ops::Range;

/// The value file of a store. See [`Store::keep_values_in`](crate::Store::keep_values_in).
pub trait ValueStorage: Send + Sync {
    /// Its path, for messages.
    fn name(&self) -> String;

    /// Its length; 0 if it does not exist yet.
    fn length(&self) -> io::Result<u64>;

    /// Fills `buffer`.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;

    /// Fills `buffer`, or fails if that would have to wait for a disk.
    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;

    /// Begins to read a range into the cache of the disk, if that is possible.
    fn prefetch(&self, _range: Range<u64>) {}

    /// Writes all of `bytes`.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Makes all writes durable, and the name of the file.
    fn sync(&self) -> io::Result<()>;

    /// Returns the disk space of a range to the file system, if that is possible.
    fn discard(&self, range: Range<u64>);

    /// Shortens the file, if that is possible.
    fn truncate(&self, length: u64);

    /// The free space of its disk. `None` if that has no known limit.
    fn available_bytes(&self) -> Option<u64> {
        None
    }

    /// Asks the application to call [`transfer_values`](crate::Reader::transfer_values) on another
    /// thread. Must not block. Values that were read back stay in memory until commands or
    /// [`sweep`](crate::Reader::sweep) have moved them.
    fn request_transfer(&self);

    /// Ends the process, because a value cannot be read: a command must have the same result on all members. The
    /// next process should find the file [suspect](Self::is_suspect).
    fn value_lost(&self, error: io::Error) -> !;

    /// Whether all values must be verified before a checkpoint is accepted.
    fn is_suspect(&self) -> bool;

    /// The values were verified, or they are not needed any more.
    fn clear_suspicion(&self);
}

/// The values of one segment that are not in memory.
///
/// Reads cannot fail, because commands must have the same result on all members. An application that has
/// lost the bytes must end its process.
pub trait StoredValues: Send + Sync {
    /// Reads a part of the bytes.
    fn read(&self, range: Range<usize>) -> Vec<u8>;

    /// Reads a part of the bytes if that does not have to wait for a disk.
    fn read_if_cached(&self, range: Range<usize>) -> Option<Vec<u8>>;

    /// Announces that a part of the bytes will be read soon.
    fn prefetch(&self, _range: Range<usize>) {}

    /// Reads all `length` bytes. Obsolete values may have any content.
    fn read_all(&self, length: usize) -> Vec<u8> {
        self.read(0..length)
    }
}
