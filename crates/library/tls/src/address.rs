//! Compares the address of a client with the host names and addresses in its certificate, as etcd
//! does for peers (`client/pkg/transport/listener_tls.go`).

use crate::certificate::{Certificate, Hosts};
use crate::dns::Resolver;
use crate::failure::TlsFailure;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::net::{IpAddr, ToSocketAddrs};
use tokio::sync::oneshot;

/// The addresses that have already been verified, each with its certificate. A peer can then
/// reconnect while the name servers do not answer.
#[derive(Debug, Default)]
pub(crate) struct VerifiedAddresses(Mutex<BTreeSet<(IpAddr, Vec<u8>)>>);

impl VerifiedAddresses {
    /// Fails if the certificate is not valid for the address. Without host names and addresses, it is
    /// valid for all.
    pub(crate) async fn check(&self, address: IpAddr, der: &[u8]) -> Result<(), TlsFailure> {
        // A listener for IPv4 and IPv6 reports IPv4 addresses in a mapped form.
        let address = address.to_canonical();
        let refused = Err(TlsFailure::Address(address));
        let hosts = Certificate::parse(der).and_then(|certificate| certificate.hosts());
        let Some(Hosts { names, addresses }) = hosts else { return refused };
        let is_listed = addresses.iter().any(|it| it.to_canonical() == address);
        if names.is_empty() && addresses.is_empty() || is_listed {
            return Ok(());
        }
        let verified = (address, der.to_vec());
        if self.0.lock().contains(&verified) {
            return Ok(());
        }
        if names.is_empty() {
            return refused;
        }
        // The resolver blocks its thread.
        let (answer, answered) = oneshot::channel();
        let look_up = move || {
            // The connection may have ended meanwhile.
            let _ = answer.send(has_name(address, &names));
        };
        let started = std::thread::Builder::new().name("lookup".to_owned()).spawn(look_up);
        if started.is_err() || !answered.await.unwrap_or(false) {
            return refused;
        }
        self.0.lock().insert(verified);
        Ok(())
    }
}

/// Whether one of the names is a name of this address. A name may begin with `*.`.
fn has_name(address: IpAddr, names: &[String]) -> bool {
    let is_listed = |own: &String| {
        let own = own.trim_end_matches('.');
        names.iter().any(|name| match name.strip_prefix('*') {
            Some(domain) => domain.starts_with('.') && own.ends_with(domain),
            None => name == own,
        })
    };
    let leads_to_address = |name: &String| {
        let found = (name.as_str(), 0).to_socket_addrs();
        found.is_ok_and(|mut found| found.any(|found| found.ip() == address))
    };
    // The C library also knows other sources than the hosts file and name servers.
    dns_lookup::lookup_addr(&address).is_ok_and(|own| is_listed(&own))
        || names.iter().filter(|name| !name.starts_with('*')).any(leads_to_address)
        || Resolver::of_system().names(address).is_ok_and(|own| own.iter().any(is_listed))
}
