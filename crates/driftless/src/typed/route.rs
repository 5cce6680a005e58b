//! The way of a client to its cluster: which member it uses, and when it tries another one.

use super::link::{Learnt, Link};
use super::unavailable;
use super::wire::Request;
use crate::ClusterId;
use crate::net::address;
use crate::net::security::Security;
use bytes::Bytes;
use driftless_typed::CallError;
use driftless_typed::internal::value_in;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// How long the first attempt waits for a member. It doubles with each attempt that takes so long.
const PATIENCE: Duration = Duration::from_millis(1_500);
/// A member answers when its patience ends. It is considered hung if it needs this much longer.
const GRACE: Duration = Duration::from_millis(500);
/// The longest pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// The addresses of a cluster, and the connection to one of its members.
pub(super) struct Route {
    cluster: ClusterId,
    security: Option<Arc<dyn Security>>,
    given: Vec<String>,
    learnt: Learnt,
    link: Mutex<Option<Arc<Link>>>,
    /// Held while a member is chosen. It has the address that was tried last.
    choosing: tokio::sync::Mutex<Option<String>>,
}

impl Route {
    pub(super) fn new(
        cluster: ClusterId,
        addresses: &str,
        security: Option<Arc<dyn Security>>,
    ) -> Self {
        Self {
            cluster,
            security,
            given: address::parse(addresses).map(|address| address.text.to_owned()).collect(),
            learnt: Learnt::default(),
            link: Mutex::default(),
            choosing: tokio::sync::Mutex::default(),
        }
    }

    /// Sends a request until a member has a result for it, and returns the encoded value. The request
    /// must be one that can be repeated.
    ///
    /// [`CallError::Expired`] shows that this call has had no effect.
    pub(super) async fn send(
        &self,
        request: Request<'_>,
        deadline: Instant,
    ) -> Result<Bytes, CallError> {
        let (mut patience, mut pause) = (PATIENCE, Duration::from_millis(2));
        let (mut may_be_done, mut previous) = (false, None);
        let error = loop {
            let link = match self.link(deadline).await {
                Ok(link) => link,
                Err(error) => break error,
            };
            let began = Instant::now();
            let error = match attempt(&link, request, began, patience, deadline).await {
                Ok(value) => return Ok(value),
                Err(error @ CallError::ReplyLost(_)) => return Err(error),
                Err(error @ CallError::Busy) => error,
                Err(CallError::Unavailable { why, may_be_done: is_unknown }) => {
                    may_be_done |= is_unknown;
                    unavailable(format!("{}: {why}", link.address), false)
                }
                Err(error) => break error,
            };
            let now = Instant::now();
            if error != CallError::Busy {
                // The member may be hung or cut off. Other calls move with this one.
                link.close();
            }
            if now + pause >= deadline {
                // An attempt that the deadline has cut short says less than the one before.
                break previous.filter(|_| now >= deadline).unwrap_or(error);
            }
            previous = Some(error);
            if now - began >= patience {
                patience *= 2;
            }
            sleep(pause).await;
            pause = PAUSE_MAX.min(pause * 2);
        };
        // The last error says nothing about earlier attempts.
        Err(if may_be_done { unavailable(error, true) } else { error })
    }

    /// The current connection, or a new one.
    pub(super) async fn link(&self, deadline: Instant) -> Result<Arc<Link>, CallError> {
        if let Some(link) = self.open_link() {
            return Ok(link);
        }
        let mut errors = Vec::new();
        // The future is large, and rarely needed.
        let chosen = Box::pin(timeout_at(deadline, self.choose(&mut errors))).await;
        chosen.unwrap_or_else(|_| Err(unavailable(describe("no member answers", &errors), false)))
    }

    fn open_link(&self) -> Option<Arc<Link>> {
        self.link.lock().clone().filter(|link| link.is_open())
    }

    /// Tries the addresses in turn, from the one after the last. `errors` gets the last error of each.
    async fn choose(&self, errors: &mut Vec<(String, CallError)>) -> Result<Arc<Link>, CallError> {
        let mut last = self.choosing.lock().await;
        if let Some(link) = self.open_link() {
            return Ok(link);
        }
        let given_up = self.link.lock().as_ref().map(|link| link.welcome.member);
        let mut patience = PATIENCE;
        loop {
            let addresses = self.addresses_after(last.as_deref());
            for address in &addresses {
                *last = Some(address.clone());
                match self.open(address, patience).await {
                    Ok(link) => {
                        let link = self.prefer_leader(link, given_up).await;
                        *last = Some(link.address.clone());
                        return Ok(self.link.lock().insert(Arc::new(link)).clone());
                    }
                    Err(error) => {
                        errors.retain(|(other, _)| other != address);
                        errors.push((address.clone(), error));
                    }
                }
            }
            if errors.iter().all(|(_, error)| matches!(error, CallError::Refused(_))) {
                let what =
                    if errors.is_empty() { "no address was given" } else { "cannot connect" };
                return Err(CallError::Refused(describe(what, errors)));
            }
            patience += PAUSE_MAX;
            sleep(PAUSE_MAX).await;
        }
    }

    fn addresses_after(&self, last: Option<&str>) -> Vec<String> {
        let mut addresses = self.given.clone();
        for (_, address) in self.learnt.lock().iter() {
            if !addresses.iter().any(|known| host(known) == host(address)) {
                addresses.push(address.clone());
            }
        }
        let position = addresses.iter().position(|address| host(address) == last.and_then(host));
        addresses.rotate_left(position.map_or(0, |position| position + 1));
        addresses
    }

    async fn open(&self, address: &str, patience: Duration) -> Result<Link, CallError> {
        let invalid = || CallError::Refused("this is no address".into());
        let address = address::parse(address).next().ok_or_else(invalid)?;
        let open =
            Link::open(&address, self.cluster, self.security.as_deref(), self.learnt.clone());
        timeout(patience, open).await.unwrap_or_else(|_| Err(unavailable("it is silent", false)))
    }

    /// A follower would forward every request. But it may not know yet that the leader has failed.
    async fn prefer_leader(&self, link: Link, given_up: Option<u64>) -> Link {
        let welcome = &link.welcome;
        let leader = welcome.leader.filter(|id| *id != welcome.member && Some(*id) != given_up);
        match welcome.members.iter().find(|(id, _)| Some(*id) == leader) {
            Some((_, address)) => self.open(address, GRACE).await.unwrap_or(link),
            None => link,
        }
    }
}

async fn attempt(
    link: &Link,
    request: Request<'_>,
    now: Instant,
    patience: Duration,
    deadline: Instant,
) -> Result<Bytes, CallError> {
    let (bytes, bytes_max) = (request.value().len() as u64, link.welcome.request_bytes_max as u64);
    if bytes > bytes_max {
        return Err(CallError::TooLarge { bytes, bytes_max });
    }
    let closed = |may_be_done| unavailable("the connection was closed", may_be_done);
    // The member says why it has no result, if its patience ends before the deadline.
    let patience = patience.min((deadline - now).mul_f64(0.9));
    let result = link.send(request, patience).ok_or_else(|| closed(false))?;
    match timeout_at(deadline.min(now + patience + GRACE), result).await {
        Ok(Ok(result)) => value_in(&result),
        Ok(Err(_)) => Err(closed(true)),
        Err(_) => Err(unavailable("no answer in time", true)),
    }
}

fn host(address: &str) -> Option<&str> {
    address::parse(address).next().map(|address| address.host)
}

fn describe(what: &str, errors: &[(String, CallError)]) -> String {
    let causes = errors.iter().map(|(address, error)| format!("; {address}: {error}"));
    std::iter::once(what.to_owned()).chain(causes).collect()
}
