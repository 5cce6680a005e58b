//! The first write after a restore, a recovery or the undo of either. It gives the cluster revisions and a key for tokens of its own.

use super::REQUEST_TIMEOUT;
use super::start::wait_for_state;
use crate::backend::Backend;
use driftless_kv::auth::TokenKey;
use driftless_kv::{Command, RENEWAL_VERSION, Renewal};
use driftless_server_data::data_dir::{DataDir, PendingRenewal, RestoredState};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::{Instant, sleep};

const RETRY_DELAY: Duration = Duration::from_millis(20);

/// A rise goes to the number of these steps since [`EPOCH`]. That exceeds every lost revision, also after an earlier rise,
/// unless a cluster has written more than one revision in each step. It stays below 10^14 until 2056, so that Lua prints
/// it exactly.
const STEP: Duration = Duration::from_micros(10);
/// 2025-01-01, since 1970.
const EPOCH: Duration = Duration::from_hours(482_136);
/// Release 0.2.0 has raised revisions to the microseconds since 1970, which are above this. Such a store stays on that scale.
const FIRST_OF_MICROSECONDS: i64 = 1_000_000_000_000_000;
/// The rise if the revision is ahead of the clock.
const RISE_WITHOUT_CLOCK: i64 = 1_000_000_000;

/// Returns when the cluster is renewed, by this member or by another one.
pub(super) async fn renew(backend: &impl Backend, pending: PendingRenewal, data_dir: &DataDir) {
    wait_for_state(backend, false).await;
    let store = backend.reader();
    let current = RestoredState {
        revision: store.revision(),
        token_key: store.auth().token_key().map(|key| key.0),
    };

    // A recovery has not taken place if there are other members.
    let is_recovered = pending.undone_at.is_none() && backend.members().members.len() == 1;
    let old = pending.restored.or(is_recovered.then_some(current));
    let old_key = old.and_then(|old| old.token_key).filter(|key| Some(*key) == current.token_key);

    // Clients may know the revisions up to here from another history, until a compaction has passed them.
    let replaced = old.filter(|_| !pending.keeps_revisions).map(|old| old.revision);
    let undone = pending.undone_at.map(|time| revision_at(time, current.revision));
    let known_until = replaced.max(undone).filter(|known| store.compact_revision() <= *known);

    // A witness leaves the renewal to the others.
    if (known_until.is_some() || old_key.is_some()) && !backend.status().is_witness {
        while let Err(why) = propose(backend, known_until, old_key).await {
            log::debug!("cannot renew the cluster, retrying: {why}");
            sleep(RETRY_DELAY).await;
        }
        if known_until.is_some() {
            log::info!(
                "the revision has risen from {} to {}, so clients list again",
                current.revision,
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
    known_until: Option<i64>,
    old_key: Option<[u8; 32]>,
) -> Result<(), String> {
    if backend.versions().agreed.machine < RENEWAL_VERSION {
        return Err("the version is not agreed yet".into());
    }
    let mut new_key = TokenKey([0; 32]);
    getrandom::fill(&mut new_key.0).map_err(|error| error.to_string())?;

    let old_revision = known_until.unwrap_or(0);
    let renewal = Renewal {
        old_revision,
        new_revision: raised(old_revision.max(backend.reader().revision()), SystemTime::now()),
        old_key: old_key.map_or(new_key, TokenKey),
        new_key,
    };
    let applied =
        backend.propose(Command::Renew(renewal).encode(), Instant::now() + REQUEST_TIMEOUT).await;
    applied.map(drop).map_err(|error| error.to_string())
}

/// The revision to which a store with `revision` rises at the time `now`.
fn raised(revision: i64, now: SystemTime) -> i64 {
    let by_clock = revision_at(now, revision);
    if by_clock > revision { by_clock } else { revision.saturating_add(RISE_WITHOUT_CLOCK) }
}

/// The revision that stands for `time`, on the scale of a store with `revision`.
fn revision_at(time: SystemTime, revision: i64) -> i64 {
    let since_1970 = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    let steps = if revision >= FIRST_OF_MICROSECONDS {
        since_1970.as_micros()
    } else {
        since_1970.saturating_sub(EPOCH).as_micros() / STEP.as_micros()
    };
    i64::try_from(steps).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const YEAR: Duration = Duration::from_hours(8766);

    #[test]
    fn restores_in_any_order_exceed_all_earlier_revisions_and_keep_14_digits() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut now = UNIX_EPOCH + EPOCH + YEAR * random.u32(2..30);
            let mut backups = vec![random.i64(1..1_000_000_000)];
            for _ in 0..20 {
                let revision = raised(backups[random.usize(..backups.len())], now);
                assert!(backups.iter().all(|seen| seen + 1 < revision), "seed {seed}");
                assert!(revision < 100_000_000_000_000, "seed {seed}");

                let lifetime_ms = random.u32(1..60_000);
                now += Duration::from_millis(lifetime_ms.into());
                backups.push(revision + random.i64(0..99 * i64::from(lifetime_ms)));
            }
        }
    }

    #[test]
    fn a_revision_ahead_of_the_clock_still_rises() {
        assert_eq!(raised(5, UNIX_EPOCH), 5 + RISE_WITHOUT_CLOCK);
        let now = UNIX_EPOCH + Duration::from_secs(1_800_000_001);
        assert_eq!(raised(1_800_000_000_000_000, now), 1_800_000_001_000_000);
    }
}
