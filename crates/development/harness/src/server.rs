//! The options that place a member of etcd or of `driftless serve` in a cluster.

use crate::ports::reserve_address;
use std::path::Path;

/// Both programs log this message when they are ready.
pub const READY: &str = "ready to serve client requests";

/// The name and the addresses of a member.
#[derive(Clone, Debug)]
pub struct ServerMember {
    /// The value of `--name`.
    pub name: String,
    /// The host and port for clients.
    pub client_address: String,
    /// The host and port for peers.
    pub peer_address: String,
}

impl ServerMember {
    /// A member on reserved loopback ports.
    pub fn on_loopback(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            client_address: reserve_address(),
            peer_address: reserve_address(),
        }
    }

    /// The URL for clients.
    pub fn client_url(&self) -> String {
        format!("http://{}", self.client_address)
    }

    /// The URL for peers.
    pub fn peer_url(&self) -> String {
        format!("http://{}", self.peer_address)
    }

    /// The port for peers.
    pub fn peer_port(&self) -> u16 {
        port_of(&self.peer_address)
    }

    /// The port for clients.
    pub fn client_port(&self) -> u16 {
        port_of(&self.client_address)
    }

    /// The options of a member with data.
    pub fn restart_options(&self, data_dir: &Path) -> Vec<String> {
        vec![
            format!("--data-dir={}", data_dir.display()),
            format!("--listen-client-urls={}", self.client_url()),
            format!("--advertise-client-urls={}", self.client_url()),
            format!("--listen-peer-urls={}", self.peer_url()),
        ]
    }

    /// The options of a first start, with this value of `--initial-cluster`.
    pub fn options(&self, data_dir: &Path, initial_cluster: &str) -> Vec<String> {
        let mut options = self.restart_options(data_dir);
        options.extend([
            format!("--name={}", self.name),
            format!("--initial-advertise-peer-urls={}", self.peer_url()),
            format!("--initial-cluster={initial_cluster}"),
        ]);
        options
    }
}

/// The value of `--initial-cluster` for these members.
pub fn initial_cluster<'a>(members: impl IntoIterator<Item = &'a ServerMember>) -> String {
    let named = |member: &ServerMember| format!("{}={}", member.name, member.peer_url());
    members.into_iter().map(named).collect::<Vec<_>>().join(",")
}

fn port_of(address: &str) -> u16 {
    address.rsplit(':').next().and_then(|port| port.parse().ok()).expect("it ends with a port")
}
