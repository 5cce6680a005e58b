//! The disk operations that the log needs. Implementations: files in a directory, and the
//! simulated disk of [`memory`](crate::memory).

use std::io;

/// A directory. Only names with one `/` (`snapshots/…`) are in a subdirectory.
pub trait Disk: Send + 'static {
    /// An open file.
    type File: DiskFile;

    /// Opens an existing file for reading and writing.
    fn open(&self, name: &str) -> io::Result<Self::File>;
    /// Creates a file for reading and writing; `AlreadyExists` if it exists.
    fn create(&self, name: &str) -> io::Result<Self::File>;
    /// The names of the files in `directory` ("" or "snapshots"), sorted, without
    /// the directory.
    fn list(&self, directory: &str) -> io::Result<Vec<String>>;
    /// Renames, replacing `to`. Durable only after `sync_directory`.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file. Durable only after `sync_directory`.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes creations, renames and removals in `directory` durable.
    fn sync_directory(&self, directory: &str) -> io::Result<()>;
    /// The free space in bytes, as reported by the disk.
    fn available(&self) -> io::Result<u64>;
    /// The free space for snapshots, if they are on another file system than the segments.
    fn available_for_snapshots(&self) -> Option<u64> {
        None
    }
}

/// A file of a [`Disk`]. Reads and writes specify an offset.
pub trait DiskFile: Send + 'static {
    /// Fills `buffer` from `offset`; `UnexpectedEof` if the file ends before.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all of `bytes` at `offset`, and extends the file if necessary.
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Makes the file's contents durable (fdatasync).
    fn sync(&mut self) -> io::Result<()>;
    /// The length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Whether it is empty.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Truncates or extends the file.
    fn set_len(&mut self, len: u64) -> io::Result<()>;
    /// A hint for the content from `offset` on: synced pages can leave the cache, and the disk can begin to
    /// write the other pages. It makes nothing durable.
    ///
    /// Call it before synced content is overwritten in small parts. Linux caches what was read or written in large
    /// parts as folios of up to 2 MiB. It then counts a whole folio in `/proc/PID/io` for each page that is written.
    fn drop_cache(&self, offset: u64) {
        let _ = offset;
    }
}
