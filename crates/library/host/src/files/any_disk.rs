//! A disk without its type. Generic code would be compiled again in each program that uses it, and
//! without optimisation in tests.

use driftless_node::log::{Disk, DiskFile};
use std::io;

/// The methods of [`Disk`], with one type for all files.
pub(super) trait AnyDisk: Send + Sync {
    fn open(&self, name: &str) -> io::Result<AnyFile>;
    fn create(&self, name: &str) -> io::Result<AnyFile>;
    fn list(&self, directory: &str) -> io::Result<Vec<String>>;
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    fn remove(&self, name: &str) -> io::Result<()>;
    fn sync_directory(&self, directory: &str) -> io::Result<()>;
    fn available(&self) -> io::Result<u64>;
    fn available_for_snapshots(&self) -> Option<u64>;
}

impl<D: Disk + Sync> AnyDisk for D {
    fn open(&self, name: &str) -> io::Result<AnyFile> {
        Ok(AnyFile(Box::new(Disk::open(self, name)?)))
    }

    fn create(&self, name: &str) -> io::Result<AnyFile> {
        Ok(AnyFile(Box::new(Disk::create(self, name)?)))
    }

    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        Disk::list(self, directory)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        Disk::rename(self, from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        Disk::remove(self, name)
    }

    fn sync_directory(&self, directory: &str) -> io::Result<()> {
        Disk::sync_directory(self, directory)
    }

    fn available(&self) -> io::Result<u64> {
        Disk::available(self)
    }

    fn available_for_snapshots(&self) -> Option<u64> {
        Disk::available_for_snapshots(self)
    }
}

/// A file of any disk.
pub struct AnyFile(Box<dyn DiskFile>);

impl DiskFile for AnyFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_at(buffer, offset)
    }

    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_at(bytes, offset)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.0.sync()
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn set_len(&mut self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn drop_cache(&self, offset: u64) {
        self.0.drop_cache(offset);
    }
}
