//! `Maintenance.Snapshot`: a snapshot file in etcd's format, written while it is sent.
//!
//! It contains the state of one moment, while more writes are applied. A slow client keeps the versions of that moment,
//! which do not count against the quota. The member has space for one such copy, so the oldest of several calls may end.

use super::Maintenance;
use crate::backend::Backend;
use crate::grpc::encode;
use crate::service::budget::{Budget, Kind};
use crate::service::call::{Call, Requests, Responses, off_thread, only_request};
use crate::service::tokens::new_token_key;
use crate::status::{Code, Status};
use crate::version::ETCD_CLUSTER_VERSION;
use bytes::Bytes;
use driftless_backup::snapshot_stream::{ClusterData, SnapshotPlan, StreamError};
use driftless_etcd_api as pb;
use driftless_kv::Reader;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// The size of the data in a response, as in etcd.
const BLOB_BYTES: usize = 32 << 10;

/// How often to check the size of the compacted versions that are kept.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

const DISK_IS_FULL: Status = Status::new(
    Code::Unavailable,
    "driftless: the snapshot was not completed: the member's disk is nearly full, and the download \
     kept compacted values there: download it again",
);
const TOO_MANY_DOWNLOADS: Status = Status::new(
    Code::Unavailable,
    "driftless: the snapshot was not completed: several downloads kept more compacted values than \
     the member's quota or disk allows: download one snapshot at a time",
);

impl<B: Backend> Maintenance<B> {
    /// Sends the database, then its checksum.
    pub(crate) async fn snapshot(
        &self,
        store: &Reader,
        requests: impl Requests,
        responses: Responses,
        budget: &Arc<Budget>,
        call: Call,
    ) -> Result<(), Status> {
        let pb::SnapshotRequest {} = only_request(requests).await?;
        self.member.wait_until_complete(call).await?;
        let keeps_too_much = async {
            let _is_oldest = Arc::clone(&self.downloads).lock_owned().await;
            loop {
                sleep(CHECK_INTERVAL).await;
                if let Err(status) = self.check_space_for_snapshots(store) {
                    log::warn!("{}", status.message.trim_start_matches("driftless: "));
                    return status;
                }
            }
        };
        tokio::select! {
            sent = self.send_snapshot(store, responses, budget) => sent,
            status = keeps_too_much => Err(status),
        }
    }

    /// Several snapshots can keep any number of copies. Their keys are in memory, so the disk is not the only limit.
    fn check_space_for_snapshots(&self, store: &Reader) -> Result<(), Status> {
        let kept = store.kept();
        if kept.disk_bytes > 0 && self.member.backend().status().low_space {
            return Err(DISK_IS_FULL);
        }

        let is_only_call = Arc::strong_count(&self.downloads) == 2;
        let fits = || {
            u64::try_from(self.member.quota()).ok().is_none_or(|quota| kept.bytes <= quota)
                && store.free_disk_bytes().is_none_or(|free| kept.disk_bytes <= free)
        };
        if is_only_call || fits() { Ok(()) } else { Err(TOO_MANY_DOWNLOADS) }
    }

    async fn send_snapshot(
        &self,
        store: &Reader,
        responses: Responses,
        budget: &Arc<Budget>,
    ) -> Result<(), Status> {
        let status = self.member.backend().status();
        let cluster = ClusterData {
            cluster_id: self.member.identity().cluster_id,
            members: self.member.members(),
            applied_index: status.applied_index.0,
            term: status.term.0,
            token_seed: new_token_key()?,
            bootstrap_id: self.member.backend().bootstrap_id().unwrap_or(0),
        };
        let reader = store.clone();
        let begin = move || {
            let history = reader.history();
            // The users may have changed since the call began.
            history.auth().check_root(reader.caller())?;
            Ok::<_, Status>(SnapshotPlan::new(history, &cluster)?)
        };
        let mut plan = off_thread(begin).await??;
        let stopping = self.member.stopping();
        let mut stream = loop {
            if *stopping.borrow() {
                return Err(Status::STOPPED);
            }
            if responses.is_closed() {
                return Ok(());
            }
            match off_thread(move || plan.step()).await?? {
                ControlFlow::Continue(rest) => plan = rest,
                ControlFlow::Break(stream) => break stream,
            }
        };
        let mut remaining_bytes = stream.file_bytes();
        loop {
            if *stopping.borrow() {
                return Err(Status::STOPPED);
            }
            let part;
            // The thread is free while the client receives the part.
            (part, stream) = off_thread(move || (stream.next_part(), stream)).await?;
            let Some(part) = part?.map(Bytes::from) else { return Ok(()) };
            let _counted = budget.charge(Kind::Stream, part.len());
            for from in (0..part.len()).step_by(BLOB_BYTES) {
                let blob = part.slice(from..part.len().min(from + BLOB_BYTES));
                remaining_bytes -= blob.len() as u64;
                let response = pb::SnapshotResponse {
                    // As in etcd.
                    header: None,
                    remaining_bytes,
                    blob,
                    version: ETCD_CLUSTER_VERSION.to_owned(),
                };
                if responses.send(budget.hold(Kind::Stream, encode(&response))).await.is_err() {
                    return Ok(());
                }
            }
        }
    }
}

impl From<StreamError> for Status {
    fn from(error: StreamError) -> Self {
        let (code, text) = match error {
            StreamError::Replaced(error) => (Code::Unavailable, error.to_string()),
            StreamError::Write(error) => (Code::Internal, error.to_string()),
        };
        Self::with(code, format!("driftless: the snapshot was not completed: {text}"))
    }
}
