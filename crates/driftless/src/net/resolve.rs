//! Looking up host names without delaying anything else.
//!
//! The system's resolver blocks its thread, for as long as resolv.conf(5) allows if the name
//! servers do not answer. The runtime's threads for blocking work also read the store for
//! clients, so each lookup has its own thread. There is at most one lookup for each host name.

use crate::net::unix_socket::unix_path;
use crate::system::connect_unix;
use driftless_url::{canonical, socket_addresses};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long a silent address delays the next one, as in RFC 8305, section 5.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

type Found = Result<Vec<SocketAddr>, String>;
type Lookup = watch::Receiver<Option<Found>>;

/// The current lookups, by `host:port`.
static LOOKUPS: Mutex<BTreeMap<String, Lookup>> = Mutex::new(BTreeMap::new());

/// The addresses of `host:port`.
pub(crate) async fn resolve(endpoint: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = canonical(endpoint).parse() {
        return Ok(vec![address]);
    }
    let mut lookup = begin(endpoint, socket_addresses)?;
    let found = lookup.wait_for(Option::is_some).await.map_err(io::Error::other)?;
    found.clone().unwrap_or_else(|| Ok(Vec::new())).map_err(io::Error::other)
}

/// The addresses of `host:port`, in a random order. A process that accepts connections but does not answer then
/// cannot hide the others for good.
pub(crate) async fn resolve_in_any_order(endpoint: &str) -> io::Result<Vec<SocketAddr>> {
    let mut addresses = resolve(endpoint).await?;
    fastrand::shuffle(&mut addresses);
    Ok(addresses)
}

/// Connects to any address of `host:port`.
pub(crate) async fn connect(endpoint: &str) -> io::Result<TcpStream> {
    if let Some(path) = unix_path(endpoint) {
        return connect_unix(path).await;
    }
    connect_to_any(resolve_in_any_order(endpoint).await?).await
}

/// Connects to the first of `addresses` that accepts.
pub(crate) async fn connect_to_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let attempts = addresses.into_iter().map(TcpStream::connect).collect();
    first_success(attempts).await.map_err(or_not_found)
}

/// The error of [`first_success`], for attempts on the addresses of a name.
pub(crate) fn or_not_found(error: Option<io::Error>) -> io::Error {
    error.unwrap_or_else(|| io::ErrorKind::NotFound.into())
}

/// Returns the first result, or else the last error if there was an attempt. Each attempt begins when an earlier one has
/// failed, or after [`ATTEMPT_DELAY`].
pub(crate) async fn first_success<T, E, F: Future<Output = Result<T, E>>>(
    attempts: Vec<F>,
) -> Result<T, Option<E>> {
    let mut waiting = VecDeque::from(attempts);
    let mut running: Vec<Pin<Box<F>>> = Vec::new();
    let mut last_error = None;
    loop {
        running.extend(waiting.pop_front().map(Box::pin));
        if running.is_empty() {
            return Err(last_error);
        }
        let next_end = poll_fn(|context| {
            for (index, attempt) in running.iter_mut().enumerate() {
                if let Poll::Ready(result) = attempt.as_mut().poll(context) {
                    return Poll::Ready((index, result));
                }
            }
            Poll::Pending
        });
        let ended = if waiting.is_empty() {
            Ok(next_end.await)
        } else {
            timeout(ATTEMPT_DELAY, next_end).await
        };
        match ended {
            Ok((_, Ok(value))) => return Ok(value),
            Ok((index, Err(error))) => {
                drop(running.swap_remove(index));
                last_error = Some(error);
            }
            Err(_elapsed) => {}
        }
    }
}

/// Returns the current lookup of this host name, or starts one.
fn begin(
    endpoint: &str,
    look_up: impl FnOnce(&str) -> io::Result<Vec<SocketAddr>> + Send + 'static,
) -> io::Result<Lookup> {
    let mut lookups = LOOKUPS.lock();
    if let Some(lookup) = lookups.get(endpoint) {
        return Ok(lookup.clone());
    }
    let (found, lookup) = watch::channel(None);
    let name = endpoint.to_owned();
    std::thread::Builder::new().name("lookup".to_owned()).spawn(move || {
        let addresses = look_up(&name).map_err(|error| error.to_string());
        // The lock is held until the lookup is in the list.
        LOOKUPS.lock().remove(&name);
        found.send_replace(Some(addresses));
    })?;
    lookups.insert(endpoint.to_owned(), lookup.clone());
    Ok(lookup)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    #[tokio::test(start_paused = true)]
    async fn a_silent_address_delays_the_next_briefly_and_a_refusal_not_at_all() {
        let (silent, refused, slow, fast) = ((9_000, false), (0, false), (600, true), (10, true));
        for (attempts, expected) in [
            (vec![silent, silent, fast], (Ok(2), 510)),
            (vec![refused, refused, fast], (Ok(2), 10)),
            (vec![slow, silent, silent], (Ok(0), 600)),
            (vec![silent, refused], (Err(Some(0)), 9_000)),
            (vec![], (Err(None), 0)),
        ] {
            let attempt = |(index, (ms, succeeds))| async move {
                if ms > 0 {
                    tokio::time::sleep(Duration::from_millis(ms)).await;
                }
                if succeeds { Ok(index) } else { Err(index) }
            };
            let began = tokio::time::Instant::now();
            let result = first_success((0..).zip(attempts).map(attempt).collect()).await;
            assert_eq!((result, began.elapsed().as_millis()), expected);
        }
    }

    #[tokio::test]
    async fn a_slow_name_server_does_not_delay_other_lookups() {
        let (answer, silence) = mpsc::channel::<()>();
        let endpoint = "silent.invalid:1";
        let mut first = begin(endpoint, move |_| {
            let _ = silence.recv();
            Ok(Vec::new())
        })
        .unwrap();
        let mut second = begin(endpoint, |_| panic!("the lookup is already running")).unwrap();
        assert_eq!(resolve("127.0.0.1:7").await.unwrap(), ["127.0.0.1:7".parse().unwrap()]);
        let work = tokio::task::spawn_blocking(|| 5);
        assert_eq!(
            tokio::time::timeout(driftless_harness::TIMEOUT, work).await.unwrap().unwrap(),
            5
        );
        assert!(first.borrow().is_none());
        drop(answer);
        for lookup in [&mut first, &mut second] {
            assert_eq!(*lookup.wait_for(Option::is_some).await.unwrap(), Some(Ok(Vec::new())));
        }
        assert!(LOOKUPS.lock().get(endpoint).is_none());
    }
}
