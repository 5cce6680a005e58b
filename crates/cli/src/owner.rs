//! Lets root run a command on the data directory of the service's user.

use crate::output::notify;
use driftless_server_data::data_dir::Owner;
use std::path::Path;

/// Gives the new files to the owner of the directory when it is dropped, also after a failure.
#[must_use]
pub(crate) struct KeepOwner(Option<Owner>);

impl KeepOwner {
    /// To be called before the command writes.
    pub(crate) fn of(data_dir: &Path, wal_dir: Option<&Path>) -> Self {
        Self(Owner::of(data_dir, wal_dir))
    }
}

impl Drop for KeepOwner {
    fn drop(&mut self) {
        if let Some(Err(error)) = self.0.as_ref().map(Owner::restore) {
            notify(&error.to_string());
        }
    }
}
