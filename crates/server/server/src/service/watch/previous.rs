//! The previous versions of events. Those of many revisions are read together, because each read of
//! evicted values may have to wait for another thread and for the disk.

use crate::service::call::load;
use crate::status::Status;
use driftless_kv::{Event, KeyValue, Reader};
use std::vec::IntoIter;

/// The approximate size of the versions that are read at once.
const READ_BYTES: usize = 256 << 10;

/// The previous versions of some events, in their order.
pub(super) struct PreviousVersions<'a> {
    reader: &'a Reader,
    /// The events whose previous versions are not read yet.
    unread: IntoIter<&'a Event>,
    read: IntoIter<Option<KeyValue>>,
}

impl<'a> PreviousVersions<'a> {
    pub(super) fn new(reader: &'a Reader, events: Vec<&'a Event>) -> Self {
        Self { reader, unread: events.into_iter(), read: IntoIter::default() }
    }

    /// The previous version of the next event, if it has one.
    pub(super) async fn next(&mut self) -> Result<Option<KeyValue>, Status> {
        if self.read.len() == 0 {
            let read = self.reader.prev_kvs_within(&mut self.unread, READ_BYTES);
            self.read = load(read).await?.into_iter();
        }
        Ok(self.read.next().flatten())
    }
}
