//! Reads in two steps, so that a thread with many clients can leave the disk to another thread.

use crate::key_value::KeyValue;
use crate::store::Copier;
use std::fmt;

/// The result of a read, without its [evicted](crate::Store::keep_values_in) values. It holds no lock,
/// and later commands do not change it.
pub struct Unloaded<T> {
    copier: Copier,
    /// Builds the result from the copied versions.
    build: Box<dyn FnOnce(Vec<KeyValue>) -> T + Send>,
}

impl<T> Unloaded<T> {
    pub(crate) fn new(
        copier: Copier,
        build: impl FnOnce(Vec<KeyValue>) -> T + Send + 'static,
    ) -> Self {
        Self { copier, build: Box::new(build) }
    }

    /// Completes the result. This may wait for the storage.
    pub fn load(mut self) -> T {
        (self.build)(self.copier.take().collect())
    }

    /// Completes the result if that does not have to wait for the storage.
    pub fn load_if_cached(mut self) -> Result<T, Self> {
        if self.copier.load_if_cached() { Ok(self.load()) } else { Err(self) }
    }
}

impl<T> fmt::Debug for Unloaded<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Unloaded").field("versions", &self.copier.len()).finish_non_exhaustive()
    }
}
