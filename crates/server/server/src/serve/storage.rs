//! Changes of a member's files outside its node: `--wal-dir`, `--force-new-cluster`, and the folder
//! `member/wal`.

use crate::config::{ConfigError, MemberConfig};
use crate::error::ServeError;
use crate::origin::advertised_peer_urls;
use driftless::internal::check_cluster_is_lost;
use driftless::{NoSurvivor, RecoverError, Recovered, StartError, Tls};
use driftless_server_data::data_dir::PendingRenewal;
use driftless_server_data::data_dir::{DataDir, LastStart, Refusal};
use std::io;

/// Makes the directory ready for the node. `had_data`: it has the state of this member already.
pub(super) fn prepare(
    config: &MemberConfig,
    data_dir: &DataDir,
    had_data: bool,
) -> Result<(), ServeError> {
    data_dir.claim().map_err(|error| ServeError::of_data_dir(&config.data_dir, error))?;
    if !had_data {
        data_dir.forget_origin().map_err(ServeError::System)?;
    }
    prepare_log(config, data_dir)
}

/// Records the quota, `--force-new-cluster` and the place of the log. A failure does not stop the member, which also starts on a full disk.
pub(super) fn record_options(config: &MemberConfig, data_dir: &DataDir) {
    let _ = data_dir.set_quota(config.quota_backend_bytes.map_or(-1, u64::cast_signed));
    let start = if config.force_new_cluster { LastStart::Forced } else { LastStart::Ordinary };
    if let Err(error) = data_dir.set_last_start(start) {
        log::warn!("cannot record whether this start has --force-new-cluster: {error}");
    }
    if let Err(error) = data_dir.record_log(config.wal_dir.as_deref()) {
        log::warn!("cannot record the place of the log: {error}");
    }
}

fn prepare_log(config: &MemberConfig, data_dir: &DataDir) -> Result<(), ServeError> {
    data_dir.place_log(config.wal_dir.as_deref()).map_err(|error| match error {
        Refusal::Io(error) => {
            ServeError::System(io::Error::new(error.kind(), format!("--wal-dir: {error}")))
        }
        _ => ServeError::Config(ConfigError::Contradiction(error.to_string())),
    })
}

/// K3s and RKE2 take a directory without `member/wal` for unused.
pub(super) fn mark_as_used(data_dir: &DataDir) {
    if let Err(error) = data_dir.mark_as_used() {
        log::warn!("cannot create the folder member/wal, which installers look for: {error}");
    }
}

/// Recovers a member with data, unless the option was left in place. After a crash, the next start repeats the recovery,
/// or finds it complete.
pub(super) fn force_new_cluster(
    config: &MemberConfig,
    data_dir: &DataDir,
    tls: &Tls,
) -> Result<(), ServeError> {
    if data_dir.last_start() == LastStart::Forced {
        log::warn!(
            "--force-new-cluster is ignored, because it may be left from an earlier start: remove the option. For \
             another recovery, stop this member, and run `driftless recover {}`",
            config.data_dir.display()
        );
        return Ok(());
    }

    let address = advertised_peer_urls(config);
    let checked = check_cluster_is_lost(&data_dir.files(), address.as_deref(), Some(tls));
    if let Err(error @ RecoverError::ClusterServes(_)) = checked {
        let directory = config.data_dir.display();
        let text =
            format!("--force-new-cluster: {error}, or run `driftless recover --force {directory}`");
        return Err(ServeError::Config(ConfigError::Contradiction(text)));
    }

    let unusable =
        |error| ServeError::Start(StartError::Data { directory: config.data_dir.clone(), error });
    let record = |start| data_dir.set_last_start(start).map_err(|error| unusable(error.into()));
    record(LastStart::Recovering)?;
    match DataDir::recover(&data_dir.files(), PendingRenewal::default()) {
        Ok(Recovered { last, removed, .. }) => {
            let removed: Vec<_> = removed.iter().map(|id| format!("{:x}", id.0)).collect();
            log::warn!(
                "--force-new-cluster: this member is now the only one, with its log up to index {}; removed: [{}]",
                last.index.0,
                removed.join(", ")
            );
            record(LastStart::Forced)
        }
        Err(RecoverError::NoSurvivor(NoSurvivor::Alone(_))) => record(LastStart::Forced),
        Err(RecoverError::Open { error, .. }) => Err(unusable(error)),
        Err(RecoverError::Write(error)) => Err(unusable(error.into())),
        Err(error) => {
            let text = format!("--force-new-cluster: {error}");
            Err(ServeError::Config(ConfigError::Contradiction(text)))
        }
    }
}

/// A recovered copy must not take the address of its original, because the other members would find it there, and stop.
pub(super) fn check_copy(
    config: &MemberConfig,
    data_dir: &DataDir,
    renewal: Option<&PendingRenewal>,
) -> Result<(), ServeError> {
    let address = advertised_peer_urls(config);
    if renewal.is_some_and(|it| it.would_stop_original(&data_dir.files(), address.as_deref())) {
        return Err(ServeError::Config(ConfigError::Contradiction(format!(
            "{} is a recovered copy of a member whose cluster was serving, and would stop that cluster: give it other \
             --initial-advertise-peer-urls. If that cluster is lost, recover the directory of its best member instead",
            config.data_dir.display()
        ))));
    }
    Ok(())
}
