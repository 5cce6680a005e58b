//! Starting a new cluster from an export.

use crate::builder::{Builder, Origin};
use crate::cluster_id::GROUP;
use crate::error::StartError;
use crate::storage::export_file::{self, Export, ExportFileError, Exported};
use crate::storage::restore::Restoring;
use driftless_node::FirstState;
use driftless_node::codec::{Version, Versions};
use driftless_node::continued_state;
use driftless_node::machine::StateMachine;
use std::path::{Path, PathBuf};

impl<M> Builder<M> {
    /// With a new directory, the member is a founder of a new cluster whose state is that of `file`,
    /// an [export](crate::Handle::export). Give every founder the same file and the same members:
    /// founders with different files refuse each other. The members and the cluster's name may differ
    /// from those of the exported cluster. Its agreed versions and its log positions continue.
    ///
    /// For an application in SQLite, `file` may also be an existing database. It is only read.
    ///
    /// The directory must not exist, or be empty. If it has a member's data, it is used as it is,
    /// and `file` is not read.
    ///
    /// For a host, `file` is a [backup of all groups](crate::Host::export). The command `driftless app restore` has the same
    /// effect as this method.
    #[must_use]
    pub fn start_from(mut self, file: impl Into<PathBuf>) -> Self {
        self.origin = Origin::Export(file.into());
        self
    }

    /// Fails if `driftless app restore` has verified another content of `file` than that with `checksum`. The upper half of
    /// the checksum of a plain database depends on the program.
    pub(super) fn check_verified(&self, file: &Path, checksum: u64) -> Result<(), StartError> {
        match self.verified {
            Some(verified)
                if verified != checksum && verified != checksum & u64::from(u32::MAX) =>
            {
                Err(has_changed(file))
            }
            _ => Ok(()),
        }
    }
}

pub(super) fn has_changed(file: &Path) -> StartError {
    let why = "it has changed since `driftless app restore`: repeat that command";
    StartError::Export { file: file.to_owned(), error: std::io::Error::other(why).into() }
}

impl<M: StateMachine> Builder<M> {
    /// Creates the data directory from `file`.
    pub(crate) fn import(&self, file: &Path) -> Result<(), StartError> {
        let refused = |error| StartError::Export { file: file.to_owned(), error };
        let supported =
            Versions { protocol: Version::NEWEST, machine: self.machine.newest_version() };
        let (Export { last, agreed, state, .. }, checksum) =
            Self::read_state(file, supported).map_err(refused)?;
        self.check_verified(file, checksum)?;
        if !supported.covers(agreed) {
            return Err(refused(ExportFileError::OlderProgram { supported, agreed }));
        }
        // Like any new cluster, this one must not wait for its last member before it has the newest protocol.
        let agreed = Versions { protocol: supported.protocol, ..agreed };
        let restored = continued_state(GROUP, &self.members, checksum, last, agreed);
        let mut restoring = Restoring::begin(&self.directory).map_err(StartError::Restore)?;
        restoring
            .complete_with(
                self.cluster_id,
                self.node_id,
                restored,
                FirstState::Snapshot(&mut Exported(state)),
            )
            .map_err(StartError::Restore)
    }

    fn read_state(file: &Path, own: Versions) -> Result<(Export, u64), ExportFileError> {
        if !export_file::is_plain_database(file)? {
            return export_file::read(file);
        }
        (M::abilities().check_database)(file)
            .map_err(|why| ExportFileError::Database(why.to_string()))?;
        Ok(export_file::read_database(file, own)?)
    }
}
