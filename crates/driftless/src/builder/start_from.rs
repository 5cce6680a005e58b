//! Starting a new cluster from an export.

use crate::builder::{Builder, Origin};
use crate::cluster_id::GROUP;
use crate::error::StartError;
use crate::storage::export_file::{self, Export, ExportFileError};
use crate::storage::restore::Restoring;
use driftless_node::codec::{Version, Versions};
use driftless_node::continued_state;
use driftless_node::machine::{Snapshot, StateMachine};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

impl<M: StateMachine> Builder<M> {
    /// With a new directory, the member is a founder of a new cluster whose state is that of `file`,
    /// an [export](crate::Handle::export). Give every founder the same file and the same members:
    /// founders with different files refuse each other. The members and the cluster's name may differ
    /// from those of the exported cluster. Its agreed versions and its log positions continue.
    ///
    /// The directory must not exist, or be empty. If it has a member's data, it is used as it is,
    /// and `file` is not read.
    #[must_use]
    pub fn start_from(mut self, file: impl Into<PathBuf>) -> Self {
        self.origin = Origin::Export(file.into());
        self
    }

    /// Creates the data directory from `file`.
    pub(crate) fn import(&self, file: &Path) -> Result<(), StartError> {
        let refused = |error| StartError::Export { file: file.to_owned(), error };
        let (Export { last, agreed, state }, checksum) =
            export_file::read(file).map_err(refused)?;
        let supported =
            Versions { protocol: Version::NEWEST, machine: self.machine.newest_version() };
        if !supported.covers(agreed) {
            return Err(refused(ExportFileError::OlderProgram { supported, agreed }));
        }
        let restored = continued_state(GROUP, &self.members, checksum, last, agreed);
        let mut restoring = Restoring::begin(&self.directory).map_err(StartError::Restore)?;
        restoring
            .complete_with(self.cluster_id, self.node_id, restored, &mut Exported(state))
            .map_err(StartError::Restore)
    }
}

/// The state in an export, as a snapshot to save.
struct Exported(Box<dyn Read + Send>);

impl Snapshot for Exported {
    fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> io::Result<()> {
        self.0.by_ref().take(bytes_max as u64).read_to_end(out).map(drop)
    }
}
