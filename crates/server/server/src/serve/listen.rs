//! The listeners of a member for clients and operators.

use crate::config::{Endpoint, Url};
use crate::edge::{ClientPort, Encryption, Listener, UnixSocket};
use crate::error::ServeError;
use crate::system::open_files_possible;
use driftless::Tls;
use driftless::internal::Binder;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

/// Listens on these endpoints. `tls` is for those that require it.
///
/// An address that is already covered by a listener for all addresses gets no separate listener. An
/// address that is given twice, with and without TLS, supports both.
pub(super) fn listen(
    option: &'static str,
    endpoints: &[Endpoint],
    tls: Option<&Tls>,
    binder: &mut Binder,
) -> Result<Vec<ClientPort>, ServeError> {
    let mut endpoints: Vec<&Endpoint> = endpoints.iter().collect();
    endpoints
        .sort_by_key(|endpoint| !matches!(endpoint, Endpoint::Tcp(url) if url.is_unspecified()));
    let mut ports = Vec::new();
    // The URLs that have a listener.
    let mut bound: Vec<&Url> = Vec::new();
    for endpoint in &endpoints {
        match endpoint {
            Endpoint::Tcp(url) => {
                let failed = |error| ServeError::Listen { option, url: url.clone(), error };
                let is_other = |other: &&Url| {
                    other.port == url.port && other.is_tls() != url.is_tls() && url.port != 0
                };
                let is_optional = endpoints.iter().any(|other| {
                    matches!(other, Endpoint::Tcp(other) if is_other(&other)
                        && driftless_server_data::share_address([other.address()], [url.address()]))
                });
                let encryption = encryption(endpoint.is_tls(), is_optional, tls).map_err(failed)?;
                let listeners = bind(url, binder).map_err(failed)?;
                // An earlier URL covers this address. It must not decide whether it is encrypted.
                if listeners.is_empty() && !is_optional && bound.iter().any(is_other) {
                    return Err(failed(io::Error::other(
                        "another URL covers this address, and only one of them uses TLS",
                    )));
                }
                bound.push(url);
                let port = |listener| ClientPort { listener, encryption: encryption.clone() };
                ports.extend(listeners.into_iter().map(port));
            }
            Endpoint::Unix(path) | Endpoint::UnixTls(path) => {
                let failed = |error| ServeError::ListenUnix { option, path: path.clone(), error };
                let encryption = encryption(endpoint.is_tls(), false, tls).map_err(failed)?;
                let listener = Listener::Unix(UnixSocket::bind(path).map_err(failed)?);
                ports.push(ClientPort { listener, encryption });
            }
        }
    }
    Ok(ports)
}

fn encryption(is_tls: bool, is_optional: bool, tls: Option<&Tls>) -> io::Result<Encryption> {
    if !is_tls && !is_optional {
        return Ok(Encryption::None);
    }
    let no_certificate = || io::Error::new(io::ErrorKind::Unsupported, "there is no certificate");
    let tls = tls.filter(|tls| tls.has_certificate()).ok_or_else(no_certificate)?.clone();
    Ok(if is_optional { Encryption::Optional(tls) } else { Encryption::Required(tls) })
}

fn bind(url: &Url, binder: &mut Binder) -> io::Result<Vec<Listener>> {
    let listener = |listener| TcpListener::from_std(listener).map(Listener::Tcp);
    binder.bind(&url.address())?.into_iter().map(listener).collect()
}

/// The maximum number of client connections. The process's limit of open files is raised as
/// far as possible, and some files are reserved for the log, which would stop without them.
pub(super) fn connections_possible() -> usize {
    const RESERVED: u64 = 256;
    let limit = getrlimit(Resource::Nofile);
    let wanted = open_files_possible(limit);
    // If the limit cannot be raised, the current one applies.
    let raised = setrlimit(Resource::Nofile, Rlimit { current: wanted, ..limit });
    let files = if raised.is_ok() { wanted } else { limit.current };
    let possible = files.map_or(u64::MAX, |files| files.saturating_sub(RESERVED).max(files / 2));
    usize::try_from(possible).unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS)
}
