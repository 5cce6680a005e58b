//! `grpc.health.v1.Health`: as in etcd, a member is serving also without a leader.

use crate::backend::Backend;
use crate::grpc::encode;
use crate::service::call::{Requests, Responses, only_request, wait_until_true};
use crate::service::member::LocalMember;
use crate::status::{Code, Status};
use driftless_etcd_api::{self as pb, ServingStatus};
use std::sync::Arc;

/// The known service names. The empty one is the server as a whole.
const KNOWN: [&str; 7] = [
    "",
    "etcdserverpb.KV",
    "etcdserverpb.Watch",
    "etcdserverpb.Lease",
    "etcdserverpb.Cluster",
    "etcdserverpb.Maintenance",
    "grpc.health.v1.Health",
];

/// Answers health checks.
pub(super) struct Health<B> {
    member: Arc<LocalMember<B>>,
}

impl<B: Backend> Health<B> {
    pub(super) fn new(member: Arc<LocalMember<B>>) -> Self {
        Self { member }
    }

    pub(crate) fn health_check(
        &self,
        request: &pb::HealthCheckRequest,
    ) -> Result<pb::HealthCheckResponse, Status> {
        if !KNOWN.contains(&request.service.as_str()) {
            return Err(Status::new(Code::NotFound, "unknown service"));
        }
        Ok(pb::HealthCheckResponse { status: self.serving(&request.service) as i32 })
    }

    /// Load balancers must not send clients to a witness.
    fn serving(&self, service: &str) -> ServingStatus {
        let needs_data =
            ["", "etcdserverpb.KV", "etcdserverpb.Watch", "etcdserverpb.Lease"].contains(&service);
        if self.member.is_witness() && needs_data {
            ServingStatus::NotServing
        } else {
            ServingStatus::Serving
        }
    }

    /// Sends the current status, then each change.
    pub(crate) async fn health_watch(
        &self,
        requests: impl Requests,
        responses: Responses,
    ) -> Result<(), Status> {
        let request: pb::HealthCheckRequest = only_request(requests).await?;
        let known = KNOWN.contains(&request.service.as_str());
        let mut status = self.member.backend().watch_status();
        let mut stopping = self.member.stopping();
        let mut last = None;
        loop {
            status.borrow_and_update();
            let now =
                if known { self.serving(&request.service) } else { ServingStatus::ServiceUnknown };
            if last != Some(now) {
                last = Some(now);
                let response = encode(&pb::HealthCheckResponse { status: now as i32 });
                if responses.send(response).await.is_err() {
                    return Ok(());
                }
            }
            tokio::select! {
                changed = status.changed() => {
                    if changed.is_err() {
                        return Err(Status::STOPPED);
                    }
                }
                () = responses.closed() => return Ok(()),
                () = wait_until_true(&mut stopping) => return Err(Status::STOPPED),
            }
        }
    }
}
