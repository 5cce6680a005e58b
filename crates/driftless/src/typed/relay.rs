//! Passes the results that have arrived together to their callers, with one wake-up of another thread.
//!
//! The first caller wakes the others, which is cheap within one executor. The connection waits until they
//! have run, so that their next calls travel together again and share one sync of the log.

use bytes::Bytes;
use driftless_typed::CallError;
use parking_lot::Mutex;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// The connection continues after this time, because the first caller may not poll its future.
const WAIT_MAX: Duration = Duration::from_millis(1);

type Outcome = Result<Bytes, CallError>;
pub(super) type Reply = oneshot::Sender<(Outcome, Option<Relay>)>;
/// Ends when all callers have their results.
pub(super) type Relaying = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The results of the other callers. Dropping it lets the connection continue.
pub(super) struct Relay {
    others: Arc<Mutex<Vec<(Reply, Outcome)>>>,
    _end: oneshot::Sender<()>,
}

pub(super) fn deliver(mut results: Vec<(Reply, Outcome)>) -> Option<Relaying> {
    let (first, outcome) = results.pop()?;
    if results.is_empty() {
        let _ = first.send((outcome, None));
        return None;
    }
    let (others, (end, ended)) = (Arc::new(Mutex::new(results)), oneshot::channel());
    let _ = first.send((outcome, Some(Relay { others: others.clone(), _end: end })));
    Some(Box::pin(async move {
        let _ = timeout(WAIT_MAX, ended).await;
        send_all(&others);
    }))
}

impl Relay {
    pub(super) async fn pass_on(self) {
        send_all(&self.others);
        crate::consensus::yield_to_other_tasks().await;
    }
}

fn send_all(results: &Mutex<Vec<(Reply, Outcome)>>) {
    let results = std::mem::take(&mut *results.lock());
    for (reply, outcome) in results {
        let _ = reply.send((outcome, None));
    }
}
