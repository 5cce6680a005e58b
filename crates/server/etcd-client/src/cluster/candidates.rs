//! [`Candidates`]: finds a member that answers, before a request is sent to it.
//!
//! The kernel accepts connections for a process that hangs. A write that was sent there cannot be
//! repeated at another member, because the process may continue and execute it.

use super::Cluster;
use crate::{Endpoint, NoAnswer};
use driftless_etcd_api::client::ClientChannel;
use std::ops::Range;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tonic::transport::Channel;

/// How long a member may be silent before the next one is asked too.
const HEAD_START: Duration = Duration::from_millis(250);

/// Each member of a cluster once: in the order of the endpoints, but a silent one after the others.
pub struct Candidates<'a> {
    cluster: &'a Cluster,
    /// The members that were not asked yet, as in [`Candidate::number`].
    unasked: Range<usize>,
    probes: JoinSet<(usize, Result<Channel, NoAnswer>)>,
    next_probe_at: Instant,
}

/// A member, and whether it has answered.
pub struct Candidate<'a> {
    /// Its number in the list of endpoints, which begins again at its end.
    pub number: usize,
    /// Its address.
    pub endpoint: &'a Endpoint,
    cluster: &'a Cluster,
    /// `None` for the only endpoint, to which there is no alternative.
    probe: Option<Result<Channel, NoAnswer>>,
}

impl<'a> Candidates<'a> {
    /// Begins with the endpoint that has the number `first`.
    pub fn new(cluster: &'a Cluster, first: usize) -> Self {
        let unasked = first..first + cluster.endpoints().len();
        Self { cluster, unasked, probes: JoinSet::new(), next_probe_at: Instant::now() }
    }

    /// The next member that has answered or failed to. No member is lost if the future is dropped.
    pub async fn next(&mut self) -> Option<Candidate<'a>> {
        if self.cluster.endpoints().len() == 1 {
            return self.unasked.next().map(|number| self.candidate(number, None));
        }
        loop {
            if self.probes.is_empty() {
                self.ask_next();
            }
            tokio::select! {
                biased;
                probed = self.probes.join_next() => {
                    let (number, probe) = probed?.expect("a probe does not panic");
                    self.next_probe_at = Instant::now();
                    return Some(self.candidate(number, Some(probe)));
                }
                () = sleep_until(self.next_probe_at), if !self.unasked.is_empty() => self.ask_next(),
            }
        }
    }

    fn ask_next(&mut self) {
        let Some(number) = self.unasked.next() else { return };
        let endpoint = self.endpoint(number).clone();
        let (connector, within) = (self.cluster.connector().clone(), self.cluster.timeout());
        self.probes.spawn(async move { (number, connector.probe(&endpoint, within).await) });
        self.next_probe_at = Instant::now() + HEAD_START;
    }

    fn endpoint(&self, number: usize) -> &'a Endpoint {
        let endpoints = self.cluster.endpoints();
        &endpoints[number % endpoints.len()]
    }

    fn candidate(&self, number: usize, probe: Option<Result<Channel, NoAnswer>>) -> Candidate<'a> {
        Candidate { number, endpoint: self.endpoint(number), cluster: self.cluster, probe }
    }
}

impl Candidate<'_> {
    /// Why the member has not answered, if so.
    pub fn failure(&self) -> Option<&NoAnswer> {
        self.probe.as_ref()?.as_ref().err()
    }

    /// The connection, on which the user is authenticated.
    pub async fn connect(&self) -> Result<ClientChannel, NoAnswer> {
        let (connector, within) = (self.cluster.connector(), self.cluster.timeout());
        match self.probe.clone() {
            Some(probe) => connector.authenticated(probe?, within).await,
            None => connector.connect(self.endpoint, within).await,
        }
    }
}
