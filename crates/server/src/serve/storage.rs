//! The options that change a member's files before its node starts: `--wal-dir` and
//! `--force-new-cluster`.

use crate::config::{ConfigError, MemberConfig};
use crate::error::ServeError;
use driftless::{NoSurvivor, OpenError, RecoverError, Recovered, StartError, recover};
use driftless_member::data_dir::{DataDir, LogDirError};
use std::io;

pub(super) fn prepare_log(config: &MemberConfig, data_dir: &DataDir) -> Result<(), ServeError> {
    data_dir.place_log(config.wal_dir.as_deref()).map_err(|error| match &error {
        LogDirError::Io(..) => ServeError::System(io::Error::other(error)),
        _ => ServeError::Config(ConfigError::Contradiction(error.to_string())),
    })?;
    if config.force_new_cluster { force_new_cluster(config, data_dir) } else { Ok(()) }
}

/// The recovery is one record of the log, so a crash leaves the old members or the new one.
fn force_new_cluster(config: &MemberConfig, data_dir: &DataDir) -> Result<(), ServeError> {
    let unusable =
        |error| ServeError::Start(StartError::Data { directory: config.data_dir.clone(), error });
    match recover(data_dir.files()) {
        Ok(Recovered { last, removed, .. }) => {
            let removed: Vec<_> = removed.iter().map(|id| format!("{:x}", id.0)).collect();
            log::warn!(
                "--force-new-cluster: this member is now the only one, with its log up to index \
                 {}; removed: [{}]. Drop the option before you add members, or the next start \
                 removes them too",
                last.index.0,
                removed.join(", ")
            );
            Ok(())
        }
        // As in etcd, the option has no effect on a member without data.
        Err(
            RecoverError::NoSurvivor(NoSurvivor::Alone(_))
            | RecoverError::Open { error: OpenError::NotFound, .. },
        ) => Ok(()),
        Err(RecoverError::Open { error, .. }) => Err(unusable(error)),
        Err(RecoverError::Write(error)) => Err(unusable(error.into())),
        Err(error) => {
            let text = format!("--force-new-cluster: {error}");
            Err(ServeError::Config(ConfigError::Contradiction(text)))
        }
    }
}
