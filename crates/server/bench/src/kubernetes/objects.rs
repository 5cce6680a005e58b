//! The leases, pods and events of the cluster, and how they change.

use super::{API_SERVERS, World};
use crate::connection::RANGE;
use bytes::Bytes;
use driftless_etcd_api::{self as pb, request_op::Request};
use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

pub(super) const PODS_PER_NODE: usize = 10;
const PODS_PER_NAMESPACE: usize = 1000;

/// After its creation, a pod is updated this often, as when it is bound, started and ready. Each of these
/// steps comes with an event.
const POD_UPDATES: u32 = 3;
const POD_STEP_TIME: Duration = Duration::from_millis(200);

/// A prime above the number of objects: its multiples visit all of them, in a scattered order.
const STRIDE: usize = 15_485_863;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Resource {
    Leases,
    Pods,
    Events,
}

impl Resource {
    pub(super) const ALL: [Self; 3] = [Self::Leases, Self::Pods, Self::Events];

    fn value(self) -> Bytes {
        static BYTES: [u8; 2000] = [b'x'; 2000];
        Bytes::from_static(&BYTES[..if self == Self::Pods { 2000 } else { 500 }])
    }
}

pub(super) struct Objects {
    prefix: String,
    /// The revision of the last write of each lease, and of each pod.
    revisions: [Vec<Cell<i64>>; 2],
}

impl Objects {
    pub(super) fn new(prefix: &str, nodes: usize) -> Self {
        let revisions = [nodes, nodes * PODS_PER_NODE].map(|count| vec![Cell::new(0); count]);
        Self { prefix: format!("{prefix}registry"), revisions }
    }

    /// The number of leases or pods.
    pub(super) fn count(&self, resource: Resource) -> usize {
        self.revisions[resource as usize].len()
    }

    /// The beginning of the keys of a resource.
    pub(super) fn prefix(&self, resource: Resource) -> String {
        format!("{}/{}/", self.prefix, ["leases", "pods", "events"][resource as usize])
    }

    /// The key of an object. Each `generation` of a pod, and each event, has a new random name.
    fn key(&self, resource: Resource, number: usize, generation: usize) -> Bytes {
        let prefix = self.prefix(resource);
        if resource == Resource::Leases {
            return format!("{prefix}kube-node-lease/node-{number:07}").into();
        }
        let name = ((generation << 32 | number) as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        format!("{prefix}namespace-{:05}/pod-{name:016x}", number / PODS_PER_NAMESPACE).into()
    }

    /// The object whose turn it is, how often it had its turn before, and its revision.
    fn in_turn(&self, resource: Resource, turn: usize) -> (usize, usize, &Cell<i64>) {
        let count = self.count(resource);
        let number = turn % count * STRIDE % count;
        (number, turn / count, &self.revisions[resource as usize][number])
    }
}

impl World {
    /// Creates some leases or pods at once.
    pub(super) async fn load(
        &self,
        resource: Resource,
        numbers: Range<usize>,
    ) -> Result<(), Status> {
        let puts = numbers.clone().map(|it| put(resource, &self.objects.key(resource, it, 0), 0));
        let revision = self.servers[0].write_all(resource, puts).await?;
        self.objects.revisions[resource as usize][numbers].iter().for_each(|it| it.set(revision));
        self.revision.set(self.revision.get().max(revision));
        Ok(())
    }

    pub(super) async fn renew_lease(
        self: Rc<Self>,
        turn: usize,
        due: Instant,
    ) -> Result<(), Status> {
        let resource = Resource::Leases;
        let (node, _, revision) = self.objects.in_turn(resource, turn);
        let key = self.objects.key(resource, node, 0);
        let server = &self.servers[node % API_SERVERS];
        let write = server.compare_and_swap(resource, &key, revision.get(), put(resource, &key, 0));
        self.count(node, resource, due, write).await.map(|written| revision.set(written))
    }

    /// Deletes a pod, and takes its successor through its start. It stops at the first error.
    pub(super) async fn replace_pod(
        self: Rc<Self>,
        turn: usize,
        due: Instant,
    ) -> Result<(), Status> {
        let (pods, events) = (Resource::Pods, Resource::Events);
        let (number, generation, revision) = self.objects.in_turn(pods, turn);
        let server = &self.servers[turn % API_SERVERS];
        let key = self.objects.key(pods, number, generation);
        let known = revision.take();
        let delete = async {
            let get = pb::RangeRequest { key: key.clone(), limit: 1, ..Default::default() };
            server.connection(pods).call::<pb::RangeResponse>(RANGE, &get).await?;
            let delete = pb::DeleteRangeRequest { key: key.clone(), ..Default::default() };
            server.compare_and_swap(pods, &key, known, Request::RequestDeleteRange(delete)).await
        };
        if known != 0 {
            self.count(turn, pods, due, delete).await?;
        }
        let key = self.objects.key(pods, number, generation + 1);
        for step in 0..=POD_UPDATES {
            let due = due + POD_STEP_TIME * (step + 1);
            sleep_until(due).await;
            let write = server.compare_and_swap(pods, &key, revision.get(), put(pods, &key, 0));
            let event = async {
                let serial = generation * (POD_UPDATES as usize + 1) + step as usize;
                let key = self.objects.key(events, number, serial);
                let put = put(events, &key, server.lease_for_event().await?);
                server.compare_and_swap(events, &key, 0, put).await
            };
            let (written, _) = tokio::join!(
                self.count(turn, pods, due, write),
                self.count(turn, events, due, event)
            );
            revision.set(written?);
        }
        Ok(())
    }

    /// Records the result of a write of the API server with this number, modulo their count.
    async fn count(
        &self,
        server: usize,
        resource: Resource,
        due: Instant,
        write: impl Future<Output = Result<i64, Status>>,
    ) -> Result<i64, Status> {
        let written = write.await;
        self.ledger.borrow_mut().written(due, Instant::now(), &written);
        match &written {
            Ok(revision) => self.revision.set(self.revision.get().max(*revision)),
            Err(status) => {
                self.servers[server % API_SERVERS]
                    .connection(resource)
                    .log_in_again(status.code())
                    .await;
            }
        }
        written
    }
}

fn put(resource: Resource, key: &Bytes, lease: i64) -> Request {
    let (key, value) = (key.clone(), resource.value());
    Request::RequestPut(pb::PutRequest { key, value, lease, ..Default::default() })
}
