//! Decides what happens to the connections of clients while a member waits.

use super::Takeover;
use super::sockets::Clients;
use crate::config::Endpoint;
use driftless_etcd_files::schema::Member;
use driftless_takeover::Relation;
use std::time::Duration;
use tokio::time::Instant;

/// Clients wait in the queue of the port for this long, even if only the operator can end the wait.
const QUEUE_TIME: Duration = Duration::from_secs(3);

impl Takeover<'_> {
    /// Without a majority, etcd would end the watches of clients. So they wait here instead.
    pub(super) fn direct_clients(&mut self) {
        let serves = self.view.etcd_has_majority();
        let is_etcd = |member: &&Member| self.view.relation(member.id) == Relation::Etcd;
        let etcd = self.members.values().filter(is_etcd).filter(|it| serves && !it.is_learner);
        let urls = etcd.flat_map(|member| &member.client_urls);
        let urls = urls.filter_map(|url| Endpoint::parse("advertise-client-urls", url).ok());
        let targets: Vec<_> = urls.filter(|url| !self.is_own(url)).collect();
        let is_held = targets.is_empty() && !self.view.is_busy();
        self.held_since = is_held.then(|| self.held_since.unwrap_or_else(Instant::now));
        let clients = match self.held_since {
            _ if !targets.is_empty() => Clients::Forward(targets),
            Some(since) if since.elapsed() >= QUEUE_TIME => Clients::Answer,
            _ => Clients::Queue,
        };
        self.clients.send_if_modified(|known| std::mem::replace(known, clients.clone()) != clients);
    }

    /// Other members may advertise an address of the machine itself, such as `localhost:2379`.
    fn is_own(&self, url: &Endpoint) -> bool {
        let own =
            || self.config.listen_client_urls.iter().chain(&self.config.advertise_client_urls);
        let Endpoint::Tcp(tcp) = url else { return own().any(|own| own == url) };
        let is_host = |host| tcp.is_same(&tcp.with_host_name(host));
        let is_local =
            tcp.is_unspecified() || ["localhost", "127.0.0.1", "[::1]"].into_iter().any(is_host);
        own().any(|own| match own {
            Endpoint::Tcp(own) => own.is_same(tcp) || is_local && own.port == tcp.port,
            _ => false,
        })
    }
}
