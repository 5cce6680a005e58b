//! `--discovery-srv`: the initial cluster from SRV records, by etcd's rules (`GetCluster` in its
//! `client/pkg/srv`, and `PeerURLsMapAndToken` in `server/embed`).

mod dns;
#[cfg(test)]
mod tests;

use crate::config::{MemberConfig, SrvDiscovery, Url};
use crate::error::{OriginError, ServeError};
use dns::Resolver;
use driftless::owner_of;
use driftless_member::data_dir::DataDir;
use std::collections::BTreeSet;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};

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
    let (mut members, mut problems, mut is_listed) = (Vec::new(), Vec::new(), false);
    for (scheme, service) in [("https", "etcd-server-ssl"), ("http", "etcd-server")] {
        let service = format!("_{service}{suffix}._tcp.{domain}");
        let targets = resolver.srv(&service).unwrap_or_else(|error| {
            problems.push(format!("{service}: {error}"));
            BTreeSet::new()
        });
        // The other members publish their names when they have started.
        let mut names = (0_u32..).map(|it| it.to_string()).filter(|it| *it != config.name);
        for target in targets {
            let (url, found) = (format!("{scheme}://{target}"), addresses(&target));
            let is_own = |own: &&Url| !addresses(&own.address()).is_disjoint(&found);
            match own.iter().find(is_own) {
                _ if found.is_empty() => {
                    log::warn!("--discovery-srv: {url} is left out: its host has no address");
                    problems.push(format!("the host of {url} has no address"));
                }
                Some(own) if own.is_tls() != (scheme == "https") => {
                    problems.push(format!("{url} has another scheme than {own}"));
                }
                Some(_) => {
                    is_listed = true;
                    members.push(format!("{}={url}", config.name));
                }
                None => members.extend(names.next().map(|name| format!("{name}={url}"))),
            }
        }
    }
    let members = members.join(",");
    if !is_listed {
        problems.extend((!members.is_empty()).then(|| format!("found {members}")));
        let peer_urls = own.iter().map(Url::to_string).collect::<Vec<_>>().join(",");
        return Err(OriginError::NotInDns { peer_urls, details: problems.join("; ") }.into());
    }
    log::info!("--discovery-srv: the initial cluster is {members}");
    // DNS is not authenticated, and the authorities of the system certify anyone's host.
    let tls = &mut config.peer_tls.options;
    if tls.trusted_ca_file.is_none() {
        tls.server_name = Some(domain.trim_end_matches('.').to_owned());
    }
    config.initial.cluster = Some(members);
    Ok(config)
}

fn addresses(host_and_port: &str) -> BTreeSet<SocketAddr> {
    host_and_port.to_socket_addrs().into_iter().flatten().collect()
}
