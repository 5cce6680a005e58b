//! The checks at the end of a run.

use crate::TIMEOUT;
use crate::clients::{
    LEDGER_PREFIX, REGISTER_PREFIX, SharedState, connect_to_any, ledger_key, ledger_value,
    registers, use_register, with_timeout,
};
use crate::error::Error;
use crate::record::{LedgerOutcome, Record, RegisterHistory};
use bytes::Bytes;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::{MaintenanceClient, WatchClient};
use driftless_etcd_api::watch_request::RequestUnion;
use driftless_etcd_client::{Endpoint, connect, describe, range_end_of_prefix};
use driftless_sim::linearizable::{Verdict, check};
use driftless_sim::register::{Access, Registers, Verb};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::StreamExt as _;

/// The client ID for the final reads.
const CHECKER_ID: u32 = 0;

/// Reads the registers of all past epochs once more, and checks their histories.
pub(crate) async fn check_past_epochs(shared: &SharedState) -> Result<(), Error> {
    let current = shared.epoch.get();
    let Some(last) = current.checked_sub(1) else { return Ok(()) };
    for register in registers(last) {
        let mut turn = 0;
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let mut kv = connect_to_any(shared, &mut turn).await;
            let access = Access { key: register, verb: Verb::Read };
            if use_register(shared, &mut kv, CHECKER_ID, access).await.is_some() {
                break;
            }
            check_deadline(deadline, "no member answered a read")?;
        }
    }
    let past = shared.record.borrow_mut().take_past(current);
    for history in past {
        check_history(history).await?;
    }
    shared.record.borrow().check_unexpected()
}

/// Runs on another thread, because a check may take seconds.
async fn check_history(history: RegisterHistory) -> Result<(), Error> {
    let checked =
        tokio::task::spawn_blocking(move || match check(&Registers::new(None), &history) {
            Verdict::Linearizable => Ok(()),
            Verdict::Violation(violation) => {
                Err(Error::check(format!("the history is not linearizable: {violation}")))
            }
            Verdict::Undecided { key, configurations } => Err(Error::check(format!(
                "the history of register {key:?} has too much concurrency to be checked \
                 ({configurations} configurations at once)"
            ))),
        });
    checked.await.map_err(|error| Error::check(format!("the checker failed: {error}")))?
}

/// Returns an error after the deadline. `what` describes the missing event.
pub(crate) fn check_deadline(deadline: Instant, what: &str) -> Result<(), Error> {
    check_deadline_of(TIMEOUT, deadline, what)
}

/// Like [`check_deadline`], for a wait that lasts `limit` instead of [`TIMEOUT`].
pub(crate) fn check_deadline_of(
    limit: Duration,
    deadline: Instant,
    what: &str,
) -> Result<(), Error> {
    if Instant::now() < deadline {
        return Ok(());
    }
    let seconds = limit.as_secs();
    Err(Error::check(format!("{what} within {seconds} s, although there were no faults")))
}

/// The state of a ledger key in the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LedgerEntry {
    value: Bytes,
    mod_revision: i64,
    version: i64,
}

/// The whole ledger at one revision, which is no older than the call.
pub(crate) async fn read_ledger(
    shared: &SharedState,
) -> Result<BTreeMap<Bytes, LedgerEntry>, Error> {
    const PAGE: i64 = 1_000;
    let mut entries = BTreeMap::new();
    let mut request = pb::RangeRequest {
        key: Bytes::from_static(LEDGER_PREFIX.as_bytes()),
        range_end: range_end_of_prefix(LEDGER_PREFIX.as_bytes()),
        limit: PAGE,
        ..Default::default()
    };
    let deadline = Instant::now() + TIMEOUT;
    let mut turn = 0;
    let mut kv = connect_to_any(shared, &mut turn).await;
    loop {
        let page = match with_timeout(kv.range(request.clone())).await {
            Ok(page) => page.into_inner(),
            Err(status) => {
                let failure = format!("the ledger cannot be read: {}", describe(&status));
                check_deadline(deadline, &failure)?;
                kv = connect_to_any(shared, &mut turn).await;
                continue;
            }
        };
        // Read all pages at the revision of the first one. The current revision may still
        // change because of puts whose clients have given up.
        if request.revision == 0 {
            request.revision = page.header.map_or(0, |header| header.revision);
        }
        if let Some(last) = page.kvs.last() {
            let mut next = last.key.to_vec();
            next.push(0);
            request.key = next.into();
        }
        let is_last = !page.more;
        entries.extend(page.kvs.into_iter().map(|kv| {
            let pb::KeyValue { value, mod_revision, version, .. } = kv;
            (kv.key, LedgerEntry { value, mod_revision, version })
        }));
        if is_last {
            return Ok(entries);
        }
    }
}

/// Every acknowledged put exists once, at the reported revision, and there are no other keys.
pub(crate) fn check_ledger(
    record: &Record,
    entries: &BTreeMap<Bytes, LedgerEntry>,
) -> Result<(), Error> {
    let mut known = 0;
    for (&(client, number), outcome) in record.ledger() {
        let key = ledger_key(client, number);
        let entry = match (entries.get(&key), outcome) {
            (Some(entry), _) => entry,
            (None, LedgerOutcome::Unknown) => continue,
            (None, LedgerOutcome::Acknowledged(revision)) => {
                return Err(Error::check(format!(
                    "LOST: {key:?} was acknowledged at revision {revision} but does not exist"
                )));
            }
        };
        known += 1;
        if entry.version != 1 {
            return Err(Error::check(format!(
                "{key:?} was put once but executed {} times",
                entry.version
            )));
        }
        if entry.value != ledger_value(client, number) {
            return Err(Error::check(format!(
                "{key:?} has a value that no client wrote: {entry:?}"
            )));
        }
        if let LedgerOutcome::Acknowledged(revision) = outcome
            && *revision != entry.mod_revision
        {
            return Err(Error::check(format!(
                "{key:?} was acknowledged at revision {revision} but has revision {}",
                entry.mod_revision
            )));
        }
    }
    if known != entries.len() {
        return Err(Error::check(format!(
            "{} keys exist that no client put, or whose puts were refused",
            entries.len() - known
        )));
    }
    Ok(())
}

/// The changes that a watcher of the ledger has received.
#[derive(Default)]
pub(crate) struct WatchedEvents {
    received: Vec<(i64, Bytes)>,
    error: Option<String>,
}

impl WatchedEvents {
    /// The number of changes.
    pub(crate) fn received(&self) -> usize {
        self.received.len()
    }

    fn last_revision(&self) -> i64 {
        self.received.last().map_or(0, |(revision, _)| *revision)
    }

    fn add_response(&mut self, response: &pb::WatchResponse) {
        if response.canceled {
            self.error.get_or_insert(format!(
                "the watcher was cancelled: {} (compacted: {})",
                response.cancel_reason, response.compact_revision
            ));
        }
        for event in &response.events {
            let Some(kv) = &event.kv else { continue };
            let is_put = event.r#type == pb::EventType::Put as i32;
            if !is_put || kv.mod_revision <= self.last_revision() {
                self.error.get_or_insert(format!(
                    "the watcher received {:?} at revision {} after revision {}",
                    kv.key,
                    kv.mod_revision,
                    self.last_revision()
                ));
            }
            self.received.push((kv.mod_revision, kv.key.clone()));
        }
    }
}

/// Watches the ledger from its first revision, and reconnects after each fault.
pub(crate) async fn watch_all(shared: Rc<SharedState>, watched: Rc<RefCell<WatchedEvents>>) {
    let mut turn = 0;
    loop {
        turn += 1;
        let from = watched.borrow().last_revision() + 1;
        if let Ok(endpoint) = shared.endpoint(turn).parse()
            && let Ok(channel) = connect(&endpoint, TIMEOUT).await
        {
            // If the watch ends, the next one continues.
            let _ = listen(WatchClient::new(channel), from, &watched).await;
        }
        sleep(Duration::from_millis(10)).await;
    }
}

async fn listen(
    client: WatchClient,
    start_revision: i64,
    watched: &RefCell<WatchedEvents>,
) -> Result<(), tonic::Status> {
    let create = pb::WatchCreateRequest {
        key: Bytes::from_static(LEDGER_PREFIX.as_bytes()),
        range_end: range_end_of_prefix(LEDGER_PREFIX.as_bytes()),
        start_revision,
        ..Default::default()
    };
    let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = tokio_stream::once(request).chain(tokio_stream::pending());
    let mut client = client.max_decoding_message_size(usize::MAX);
    let mut responses = client.watch(requests).await?.into_inner();
    while let Some(response) = responses.message().await? {
        watched.borrow_mut().add_response(&response);
    }
    Ok(())
}

/// Checks that the watcher has received every key of the ledger once, in order.
pub(crate) async fn check_watcher(
    watched: &RefCell<WatchedEvents>,
    entries: &BTreeMap<Bytes, LedgerEntry>,
) -> Result<(), Error> {
    let mut expected: Vec<(i64, Bytes)> =
        entries.iter().map(|(key, entry)| (entry.mod_revision, key.clone())).collect();
    expected.sort_unstable();
    let deadline = Instant::now() + TIMEOUT;
    while watched.borrow().received.len() < expected.len() && watched.borrow().error.is_none() {
        check_deadline(deadline, "the watcher has not received all changes")?;
        sleep(Duration::from_millis(10)).await;
    }
    let watched = watched.borrow();
    if let Some(error) = &watched.error {
        return Err(Error::check(error));
    }
    let mut pairs = watched.received.iter().zip(&expected);
    if let Some((received, expected)) = pairs.find(|(received, expected)| received != expected) {
        let difference = format!("the watcher received {received:?} instead of {expected:?}");
        return Err(Error::check(difference));
    }
    Ok(())
}

/// Compacts the revisions that the watcher has received.
pub(crate) async fn compact(shared: &SharedState, watched: &RefCell<WatchedEvents>) {
    let revision = watched.borrow().last_revision();
    let mut kv = connect_to_any(shared, &mut 0).await;
    let request = pb::CompactionRequest { revision, physical: false };
    // Errors are ignored: the next compaction covers these revisions too.
    let _ = with_timeout(kv.compact(request)).await;
}

/// Checks that all members have the same state at the latest revision.
pub(crate) async fn check_hashes(shared: &SharedState) -> Result<u32, Error> {
    let deadline = Instant::now() + TIMEOUT;
    let mut kv = connect_to_any(shared, &mut 0).await;
    let request = pb::RangeRequest {
        key: Bytes::from_static(REGISTER_PREFIX.as_bytes()),
        ..Default::default()
    };
    let latest = with_timeout(kv.range(request)).await;
    let latest = latest.map_err(|status| {
        Error::check(format!("the latest revision cannot be read: {}", describe(&status)))
    })?;
    let revision = latest.get_ref().header.map_or(0, |header| header.revision);
    loop {
        let mut hashes = Vec::new();
        let endpoints = shared.endpoints.borrow().clone();
        for endpoint in &endpoints {
            hashes.push(hash(endpoint, revision).await);
        }
        // A member that lags reports another compaction or a future revision, and is asked
        // again.
        if let Some(Ok(first)) = hashes.first()
            && hashes.iter().all(|other| other.as_ref().is_ok_and(|other| other == first))
        {
            return Ok(first.0);
        }
        let difference = format!("members do not agree at revision {revision}: {hashes:?}");
        check_deadline(deadline, &difference)?;
        sleep(Duration::from_millis(50)).await;
    }
}

async fn hash(endpoint: &str, revision: i64) -> Result<(u32, i64), String> {
    let endpoint = endpoint.parse::<Endpoint>().map_err(|error| error.to_string())?;
    let channel = connect(&endpoint, TIMEOUT).await.map_err(|reason| reason.to_string())?;
    let mut client = MaintenanceClient::new(channel);
    let answer = match timeout(TIMEOUT, client.hash_kv(pb::HashKvRequest { revision })).await {
        Ok(Ok(answer)) => answer.into_inner(),
        Ok(Err(status)) => return Err(describe(&status)),
        Err(_) => return Err("no answer".to_owned()),
    };
    Ok((answer.hash, answer.compact_revision))
}

#[cfg(test)]
mod tests;
