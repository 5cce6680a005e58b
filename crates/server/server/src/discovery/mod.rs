//! `--discovery-srv`: the initial cluster from SRV records, by etcd's rules (`GetCluster` in its
//! `client/pkg/srv`, and `PeerURLsMapAndToken` in `server/embed`).
//!
//! Unlike etcd, a member never bootstraps a cluster from a part of the list: the other members would
//! bootstrap a second cluster from the whole list.

#[cfg(test)]
mod tests;

use crate::config::{MemberConfig, SrvDiscovery, Url};
use crate::error::{OriginError, ServeError};
use driftless::internal::owner_of;
use driftless_server_data::data_dir::DataDir;
use driftless_server_data::{share_address, socket_addresses};
use driftless_tls::dns::Resolver;
use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;

/// The configuration with the members that DNS lists. A member with data does not ask.
pub(crate) async fn discover(
    config: &MemberConfig,
    data_dir: &DataDir,
) -> Result<MemberConfig, ServeError> {
    let config = config.clone();
    if config.initial.srv.is_none() || !matches!(owner_of(data_dir.files()), Ok(None)) {
        return Ok(config);
    }
    let lookup = tokio::task::spawn_blocking(|| discover_with(config, &Resolver::of_system()));
    lookup.await.map_err(|error| ServeError::System(io::Error::other(error)))?
}

fn discover_with(
    mut config: MemberConfig,
    resolver: &Resolver,
) -> Result<MemberConfig, ServeError> {
    let Some(SrvDiscovery { domain, suffix }) = config.initial.srv.take() else {
        return Ok(config);
    };
    let own = config.initial.peer_urls_to_discover().map_err(ServeError::Config)?;
    let (mut members, mut problems, mut listed) = (Vec::new(), Vec::new(), BTreeSet::new());
    let joins = config.initial.state.as_ref().is_some_and(|it| it.eq_ignore_ascii_case("existing"));
    let services = services(resolver, &domain, &suffix)?;
    if services.is_empty() {
        problems.push(format!("{domain}: no SRV records"));
    }
    for (scheme, targets) in services {
        // The other members publish their names when they have started.
        let mut names = (0_u32..).map(|it| it.to_string()).filter(|it| *it != config.name);
        for (host, port) in targets {
            let url = format!("{scheme}://{host}:{port}");
            let found = match addresses_of_target(resolver, &host, port) {
                Ok(found) => found,
                // The running cluster has the list.
                Err(error) if joins => {
                    log::warn!("--discovery-srv: {url} is left out: {error}");
                    problems.push(format!("{url}: {error}"));
                    continue;
                }
                Err(error) => return Err(OriginError::DnsLookup { name: host, error }.into()),
            };
            // The system may find another address for the same name, because it applies the search list.
            let is_own = |own: &&Url| {
                share_address([own.address()], [format!("{host}:{port}")])
                    || socket_addresses(&own.address())
                        .is_ok_and(|own| own.iter().any(|it| found.contains(it)))
            };
            match own.iter().find(is_own) {
                Some(own) if own.is_tls() != (scheme == "https") => {
                    problems.push(format!("{url} has another scheme than {own}"));
                }
                Some(own) => {
                    listed.insert(own);
                    members.push(format!("{}={url}", config.name));
                }
                None => members.extend(names.next().map(|name| format!("{name}={url}"))),
            }
        }
    }
    let members = members.join(",");
    if listed.is_empty() {
        problems.extend((!members.is_empty()).then(|| format!("found {members}")));
        let peer_urls = own.iter().map(Url::to_string).collect::<Vec<_>>().join(",");
        return Err(OriginError::NotInDns { peer_urls, details: problems.join("; ") }.into());
    }
    log::info!("--discovery-srv: the initial cluster is {members}");
    // DNS is not authenticated, and the authorities of the system certify anyone's host name.
    let tls = &mut config.peer_tls.options;
    if tls.trusted_ca_file.is_none() {
        tls.server_name = Some(domain.trim_end_matches('.').to_owned());
    }
    config.initial.cluster = Some(members);
    config.initial.has_found_itself = listed.len() == own.len();
    Ok(config)
}

/// The host names and ports of one service.
type Targets = BTreeSet<(String, u16)>;

/// The targets for each scheme, from the first domain of the search list that has any.
fn services(
    resolver: &Resolver,
    domain: &str,
    suffix: &str,
) -> Result<Vec<(&'static str, Targets)>, OriginError> {
    let mut services = Vec::new();
    for domain in resolver.domains(domain) {
        for (scheme, service) in [("https", "etcd-server-ssl"), ("http", "etcd-server")] {
            let name = format!("_{service}{suffix}._tcp.{domain}");
            let targets =
                resolver.targets(&name).map_err(|error| OriginError::DnsLookup { name, error })?;
            services.extend((!targets.is_empty()).then_some((scheme, targets)));
        }
        if !services.is_empty() {
            break;
        }
    }
    Ok(services)
}

fn addresses_of_target(
    resolver: &Resolver,
    host: &str,
    port: u16,
) -> io::Result<BTreeSet<SocketAddr>> {
    // Some zones have an address in the place of a host name.
    let found = host.parse().map_or_else(|_| resolver.addresses(host), |ip| Ok(vec![ip]))?;
    if found.is_empty() {
        return Err(io::Error::other("the host has no address"));
    }
    Ok(found.into_iter().map(|ip| SocketAddr::new(ip, port)).collect())
}
