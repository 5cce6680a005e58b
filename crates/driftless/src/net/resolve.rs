//! Looking up host names without delaying anything else.
//!
//! The system's resolver blocks its thread, for as long as resolv.conf(5) allows if the name
//! servers do not answer. The runtime's threads for blocking work also read the store for
//! clients, so each lookup has its own thread. There is at most one lookup for each host name.

use crate::net::unix_socket::unix_path;
use crate::system::connect_unix;
use driftless_url::{canonical, socket_addresses};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use tokio::net::TcpStream;
use tokio::sync::watch;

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

/// Connects to `host:port`, trying all of its addresses.
pub(crate) async fn connect(endpoint: &str) -> io::Result<TcpStream> {
    if let Some(path) = unix_path(endpoint) {
        return connect_unix(path).await;
    }
    let mut last_error = io::Error::from(io::ErrorKind::NotFound);
    for address in resolve(endpoint).await? {
        match TcpStream::connect(address).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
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
