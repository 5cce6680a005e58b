//! The first write after a restore or a recovery. It gives the cluster revisions and a key for tokens of its own.

use super::REQUEST_TIMEOUT;
use super::start::wait_for_state;
use crate::backend::Backend;
use driftless_data_dir::data_dir::{DataDir, PendingRenewal, RestoredState};
use driftless_kv::auth::TokenKey;
use driftless_kv::{Command, RENEWAL_VERSION, Renewal};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::{Instant, sleep};

const RETRY_DELAY: Duration = Duration::from_millis(20);
/// The revision rises at least by this much, in case the clock is wrong.
const RISE_MIN: i64 = 1_000_000_000;

/// Returns when the cluster is renewed, by this member or by another one.
pub(super) async fn renew(backend: &impl Backend, pending: PendingRenewal, data_dir: &DataDir) {
    wait_for_state(backend, false).await;
    let store = backend.reader();
    let current = RestoredState {
        revision: store.revision(),
        token_key: store.auth().token_key().map(|key| key.0),
    };

    // A recovery has not taken place if there are other members. A witness leaves the renewal to them.
    let is_alone = backend.members().members.len() == 1;
    let old =
        pending.restored.or(is_alone.then_some(current)).filter(|_| !backend.status().is_witness);
    let is_due = |old: &RestoredState| {
        !pending.keeps_revisions && store.compact_revision() <= old.revision
            || old.token_key.is_some() && old.token_key == current.token_key
    };
    if let Some(old) = old.filter(is_due) {
        while let Err(why) = propose(backend, old, pending.keeps_revisions).await {
            log::debug!("cannot renew the cluster, retrying: {why}");
            sleep(RETRY_DELAY).await;
        }
        if !pending.keeps_revisions {
            log::info!(
                "the revision has risen from {} to {}, so clients list again",
                old.revision,
                store.revision()
            );
        }
    }
    if let Err(error) = PendingRenewal::remove(&data_dir.files()) {
        log::warn!("cannot record that the cluster is renewed: {error}");
    }
}

async fn propose(
    backend: &impl Backend,
    old: RestoredState,
    keeps_revisions: bool,
) -> Result<(), String> {
    if backend.versions().agreed.machine < RENEWAL_VERSION {
        return Err("the version is not agreed yet".into());
    }
    let mut new_key = TokenKey([0; 32]);
    getrandom::fill(&mut new_key.0).map_err(|error| error.to_string())?;

    // No cluster writes a million revisions in a second, so the microseconds since 1970 exceed every lost revision, also
    // after an earlier renewal. They stay below 2^53, up to which JavaScript counts exactly.
    let now_us = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
    let renewal = Renewal {
        old_revision: if keeps_revisions { 0 } else { old.revision },
        new_revision: i64::try_from(now_us).unwrap_or(0).max(old.revision.saturating_add(RISE_MIN)),
        old_key: old.token_key.map_or(new_key, TokenKey),
        new_key,
    };
    let applied =
        backend.propose(Command::Renew(renewal).encode(), Instant::now() + REQUEST_TIMEOUT).await;
    applied.map(drop).map_err(|error| error.to_string())
}
