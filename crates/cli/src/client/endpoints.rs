//! How the client finds the cluster: options, environment variables, or a cluster on this
//! machine.

use crate::failure::{Context, Failure};
use crate::up;
use clap::Args;
use driftless_etcd_client::Endpoint;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

/// The options that select the cluster.
#[derive(Args)]
pub(crate) struct Endpoints {
    /// Members to connect to, as HOST:PORT,... or https://HOST:PORT,...; they are tried in turn
    ///
    /// Without this option: the environment variable DRIFTLESS_ENDPOINTS or ETCDCTL_ENDPOINTS,
    /// then the cluster of `driftless up` in ./driftless-data, then the default ports of
    /// `driftless up` on this machine: 127.0.0.1:2379, :22379, ...
    #[arg(long, value_name = "ENDPOINTS", help_heading = "Connection", conflicts_with = "dir")]
    endpoints: Vec<EndpointList>,

    /// Connect to the cluster of `driftless up --dir DIR`
    #[arg(long, value_name = "DIR", help_heading = "Connection")]
    dir: Option<PathBuf>,
}

/// How long to wait for a connection to a process on this machine.
const LOCAL_TIMEOUT: Duration = Duration::from_millis(100);

/// Environment variables with endpoints, in order of precedence.
const VARIABLES: [&str; 2] = ["DRIFTLESS_ENDPOINTS", "ETCDCTL_ENDPOINTS"];

/// Endpoints separated by commas. Empty elements are ignored.
#[derive(Clone, Debug, PartialEq, Eq)]
struct EndpointList(Vec<Endpoint>);

impl FromStr for EndpointList {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let named = text.split(',').filter(|endpoint| !endpoint.trim().is_empty());
        let endpoints: Result<Vec<Endpoint>, _> = named.map(str::parse).collect();
        let endpoints = endpoints.map_err(|error| error.to_string())?;
        if endpoints.is_empty() {
            return Err("the list is empty; specify members as HOST:PORT".to_owned());
        }
        Ok(Self(endpoints))
    }
}

impl Endpoints {
    /// The endpoints, at least one.
    pub(crate) fn find(&self) -> Result<Vec<Endpoint>, Failure> {
        Ok(match self.named()? {
            Some(endpoints) => endpoints,
            None => self.running_here()?,
        })
    }

    pub(super) fn named(&self) -> Result<Option<Vec<Endpoint>>, Failure> {
        if !self.endpoints.is_empty() {
            return Ok(Some(self.endpoints.iter().flat_map(|list| list.0.clone()).collect()));
        }
        if self.dir.is_some() {
            return Ok(None);
        }
        for variable in VARIABLES {
            let value = std::env::var(variable).unwrap_or_default();
            if value.split(',').any(|endpoint| !endpoint.trim().is_empty()) {
                let list: EndpointList = value.parse().context(variable)?;
                return Ok(Some(list.0));
            }
        }
        Ok(None)
    }

    /// The members of the cluster in `--dir`. Without that option: those of the default
    /// directory if they run, otherwise those at the default ports.
    fn running_here(&self) -> Result<Vec<Endpoint>, Failure> {
        if let Some(directory) = &self.dir {
            let ports = up::client_ports(directory)?.ok_or_else(|| {
                Failure::new(format!(
                    "{directory} contains no cluster of `driftless up`: check --dir",
                    directory = directory.display()
                ))
            })?;
            return Ok(present(ports));
        }
        // The default directory may be unrelated to this command.
        let ports = up::client_ports(Path::new(up::DIRECTORY)).ok().flatten().unwrap_or_default();
        let running = listening(&ports);
        if running.is_empty() {
            return Ok(present(up::default_client_ports()));
        }
        Ok(running)
    }
}

/// The ports of this machine on which a server listens. If there is none, the first port.
fn present(ports: impl IntoIterator<Item = u16>) -> Vec<Endpoint> {
    let ports: Vec<u16> = ports.into_iter().collect();
    let listening = listening(&ports);
    if !listening.is_empty() {
        return listening;
    }
    ports.first().map(|port| Endpoint::local(*port)).into_iter().collect()
}

/// The ports of this machine on which a server listens.
fn listening(ports: &[u16]) -> Vec<Endpoint> {
    let is_listening = |port: &&u16| {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, **port));
        TcpStream::connect_timeout(&address, LOCAL_TIMEOUT).is_ok()
    };
    ports.iter().filter(is_listening).map(|port| Endpoint::local(*port)).collect()
}

#[cfg(test)]
mod tests {
    use super::{EndpointList, present};
    use std::net::TcpListener;

    #[test]
    fn the_first_reachable_endpoint_is_used() {
        let serve = || TcpListener::bind("127.0.0.1:0").unwrap();
        let (here, also_here) = (serve(), serve());
        let port = |listener: &TcpListener| listener.local_addr().unwrap().port();
        // Bound, so that no other test gets these ports, but not listening.
        let sockets = [(); 2].map(|()| tokio::net::TcpSocket::new_v4().unwrap());
        let closed = sockets.each_ref().map(|socket| {
            socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
            socket.local_addr().unwrap().port()
        });
        let ports = [closed[0], port(&here), port(&also_here)];
        let named = |ports: &[u16]| {
            ports
                .iter()
                .map(|port| format!("127.0.0.1:{port}").parse().unwrap())
                .collect::<Vec<_>>()
        };
        assert_eq!(present(ports), named(&ports[1..]));
        assert_eq!(present(closed), named(&closed[..1]), "the first port is used");
    }

    #[test]
    fn empty_list_elements_are_ignored() {
        let parse = |text: &str| text.parse::<EndpointList>().map(|list| list.0.len());
        assert_eq!(parse(" a:1,,http://b:2 ,"), Ok(2));
        assert!(parse(" , ").is_err());
        assert!(parse("a:1,b").is_err());
    }
}
