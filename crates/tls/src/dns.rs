//! The DNS lookups that the C library cannot do: SRV records (RFC 2782), all names of an address, and
//! addresses without the search list. `hickory-resolver` reads the hosts file and asks the name servers.

use hickory_resolver::TokioResolver;
use hickory_resolver::config::{NameServerConfig, ResolverConfig};
use hickory_resolver::net::NetError;
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::{Name, RData, RecordType};
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

const PORT: u16 = 53;

/// Asks name servers as resolv.conf(5) describes. Its methods block the thread.
///
/// An empty result means that a name server has denied the records. An error means that they are unknown.
#[derive(Debug)]
pub struct Resolver {
    servers: Vec<SocketAddr>,
    config: resolv_conf::Config,
}

impl Resolver {
    /// The resolver that `/etc/resolv.conf` describes.
    pub fn of_system() -> Self {
        let mut this = Self::new(&std::fs::read("/etc/resolv.conf").unwrap_or_default(), vec![]);
        let servers = this.config.get_nameservers_or_local().into_iter();
        this.servers = servers.map(|ip| SocketAddr::new(ip.into(), PORT)).collect();
        this
    }

    /// A resolver with the options in the text of a `resolv.conf`, and with these name servers.
    pub fn new(resolv_conf: &[u8], servers: Vec<SocketAddr>) -> Self {
        Self { servers, config: resolv_conf::Config::parse_with_errors(resolv_conf).0 }
    }

    /// The domains in which to look for the services of `domain`, in the order of the search list.
    pub fn domains(&self, domain: &str) -> Vec<String> {
        let search = self.config.get_last_search_or_domain();
        let search = search.filter(|suffix| !domain.ends_with('.') && *suffix != ".");
        let mut domains: Vec<_> = search.map(|suffix| format!("{domain}.{suffix}")).collect();
        // The name of a service has two more labels.
        let is_first = domain.matches('.').count() + 2 >= self.config.ndots as usize;
        domains.insert(if is_first { 0 } else { domains.len() }, domain.to_owned());
        domains
    }

    /// The hosts and ports in the SRV records of an absolute name.
    pub fn targets(&self, service: &str) -> io::Result<BTreeSet<(String, u16)>> {
        let is_host = |host: &str| {
            let is_allowed = |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it);
            !host.is_empty() && host.chars().all(is_allowed)
        };
        let records = self.records(&absolute(service)?, RecordType::SRV)?;
        let targets = records.iter().filter_map(|record| match record {
            RData::SRV(srv) => Some((text(&srv.target), srv.port)),
            _ => None,
        });
        Ok(targets.filter(|(host, _)| is_host(host)).collect())
    }

    /// The addresses of an absolute name. One family suffices if the lookup of the other fails.
    pub fn addresses(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        let name = absolute(host)?;
        let [v4, v6] = [RecordType::A, RecordType::AAAA].map(|kind| self.records(&name, kind));
        let found: Vec<_> = v4.iter().chain(&v6).flatten().filter_map(RData::ip_addr).collect();
        if found.is_empty() { v4.and(v6).map(|_| found) } else { Ok(found) }
    }

    /// All names of an address. The C library returns only the first, and a pod behind two services has two.
    pub fn names(&self, address: IpAddr) -> io::Result<Vec<String>> {
        let records = self.records(&address.into(), RecordType::PTR)?;
        let names = records.iter().filter_map(|record| match record {
            RData::PTR(name) => Some(text(&name.0)),
            _ => None,
        });
        // The library gives this name to every loopback address, whatever the system says.
        Ok(names.filter(|name| name != "localhost").collect())
    }

    /// Each name server gets its own timeout, which the library would share among them.
    fn records(&self, name: &Name, kind: RecordType) -> io::Result<Vec<RData>> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let mut failure = io::Error::other("no name server is configured");
        for server in (0..self.config.attempts.clamp(1, 5)).flat_map(|_| &self.servers) {
            let ask = |only_tcp| {
                let client = self.client(*server, only_tcp)?;
                runtime.block_on(client.lookup(name.clone(), kind))
            };
            let answer = match ask(self.config.use_vc) {
                // The library ignores a reply that is truncated within a record.
                Err(NetError::Timeout) if !self.config.use_vc => ask(true),
                answer => answer,
            };
            match answer {
                Ok(found) => return Ok(found.answers().iter().map(|it| it.data.clone()).collect()),
                Err(error) if error.is_no_records_found() => return Ok(Vec::new()),
                Err(error) => failure = io::Error::other(format!("name server {server}: {error}")),
            }
        }
        Err(failure)
    }

    fn client(&self, server: SocketAddr, only_tcp: bool) -> Result<TokioResolver, NetError> {
        let transports =
            if only_tcp { NameServerConfig::tcp } else { NameServerConfig::udp_and_tcp };
        let mut name_server = transports(server.ip());
        for connection in &mut name_server.connections {
            connection.port = server.port();
        }
        let config = ResolverConfig::from_name_servers(vec![name_server]);
        let mut builder = TokioResolver::builder_with_config(config, TokioRuntimeProvider::new());
        let options = builder.options_mut();
        options.timeout = Duration::from_secs(self.config.timeout.clamp(1, 30).into());
        options.attempts = 0;
        options.edns0 = self.config.edns0;
        builder.build()
    }
}

fn absolute(name: &str) -> io::Result<Name> {
    let mut name = Name::from_ascii(name).map_err(io::Error::other)?;
    name.set_fqdn(true);
    Ok(name)
}

fn text(name: &Name) -> String {
    name.to_ascii().trim_end_matches('.').to_owned()
}
