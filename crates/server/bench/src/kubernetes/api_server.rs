//! The requests of one API server. They have the form of those of kube-apiserver 1.34.

use super::objects::Resource;
use crate::connection::Connection;
use crate::{BenchError, Load};
use bytes::Bytes;
use driftless_etcd_api::{self as pb, request_op::Request, response_op::Response};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tonic::Status;

const TXN: &str = "/etcdserverpb.KV/Txn";
const LEASE_GRANT: &str = "/etcdserverpb.Lease/LeaseGrant";
const LEASE_REVOKE: &str = "/etcdserverpb.Lease/LeaseRevoke";

/// Events last for an hour. Those of one minute share a lease, up to this number.
const EVENT_TTL: Duration = Duration::from_secs(3600);
const LEASE_SHARED_FOR: Duration = Duration::from_secs(60);
const LEASE_EVENTS_MAX: usize = 1000;

pub(super) struct ApiServer {
    /// One for each resource.
    connections: Vec<Connection>,
    leases: Mutex<Vec<EventLease>>,
}

struct EventLease {
    id: i64,
    granted: Instant,
    events: usize,
}

impl ApiServer {
    /// Connects to the endpoint with this number, modulo their count. It fails over to the next ones.
    pub(super) async fn connect(load: &Load, number: usize) -> Result<Self, BenchError> {
        let Load { endpoints, connector, .. } = load;
        let mut connections = Vec::new();
        for _ in Resource::ALL {
            let connection =
                Connection::open(&endpoints[number % endpoints.len()], connector).await?;
            let others = endpoints.iter().cycle().skip(number + 1).take(endpoints.len() - 1);
            connection.fail_over_to(others.cloned());
            connections.push(connection);
        }
        Ok(Self { connections, leases: Mutex::default() })
    }

    pub(super) fn connection(&self, resource: Resource) -> &Connection {
        &self.connections[resource as usize]
    }

    /// Executes `operations` at one revision, which it returns.
    pub(super) async fn write_all(
        &self,
        resource: Resource,
        operations: impl Iterator<Item = Request>,
    ) -> Result<i64, Status> {
        let txn = pb::TxnRequest { success: operations.map(op).collect(), ..Default::default() };
        let response: pb::TxnResponse = self.connection(resource).call(TXN, &txn).await?;
        Ok(response.header.unwrap_or_default().revision)
    }

    /// Puts or deletes a key that was last written at `mod_revision`; 0 if it is new. Returns the new
    /// revision. A conflict is repeated: it follows a write that succeeded after its timeout.
    pub(super) async fn compare_and_swap(
        &self,
        resource: Resource,
        key: &Bytes,
        mut mod_revision: i64,
        operation: Request,
    ) -> Result<i64, Status> {
        loop {
            let unchanged = pb::Compare {
                target: pb::CompareTarget::Mod as i32,
                key: key.clone(),
                target_union: Some(pb::compare::TargetUnion::ModRevision(mod_revision)),
                ..Default::default()
            };
            let get = pb::RangeRequest { key: key.clone(), ..Default::default() };
            let txn = pb::TxnRequest {
                compare: vec![unchanged],
                success: vec![op(operation.clone())],
                failure: Vec::from_iter(
                    (mod_revision != 0).then(|| op(Request::RequestRange(get))),
                ),
            };
            let response: pb::TxnResponse = self.connection(resource).call(TXN, &txn).await?;
            if response.succeeded {
                return Ok(response.header.unwrap_or_default().revision);
            }
            mod_revision = match response.responses.first().and_then(|it| it.response.as_ref()) {
                Some(Response::ResponseRange(found)) if !found.kvs.is_empty() => {
                    found.kvs[0].mod_revision
                }
                _ => return Err(Status::aborted("another client has created or deleted the key")),
            };
        }
    }

    /// The lease for the next event.
    pub(super) async fn lease_for_event(&self) -> Result<i64, Status> {
        let mut leases = self.leases.lock().await;
        if let Some(lease) = leases.last_mut()
            && lease.events < LEASE_EVENTS_MAX
            && lease.granted.elapsed() < LEASE_SHARED_FOR
        {
            lease.events += 1;
            return Ok(lease.id);
        }
        let grant =
            pb::LeaseGrantRequest { ttl: (EVENT_TTL + LEASE_SHARED_FOR).as_secs() as i64, id: 0 };
        let connection = self.connection(Resource::Events);
        let pb::LeaseGrantResponse { id, .. } = connection.call(LEASE_GRANT, &grant).await?;
        leases.push(EventLease { id, granted: Instant::now(), events: 1 });
        Ok(id)
    }

    /// After an error, the other leases are left to expire.
    pub(super) async fn revoke_leases(&self) {
        for lease in self.leases.lock().await.iter() {
            let revoke = pb::LeaseRevokeRequest { id: lease.id };
            let connection = self.connection(Resource::Events);
            if connection.call::<pb::LeaseRevokeResponse>(LEASE_REVOKE, &revoke).await.is_err() {
                return;
            }
        }
    }
}

fn op(request: Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}
