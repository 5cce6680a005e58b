//! `etcdserverpb.Watch`.
//!
//! A watcher is either up to date and gets its events from the [`Hub`], or it reads the
//! history until it is. In both cases it receives every event of its range once and in order,
//! or is cancelled with the compacted revision.

mod dispatcher;
mod event;
mod hub;
mod index;
mod output;
mod stream;
mod wakes;

pub(crate) use hub::Hub;

use super::{Call, Requests, Responses, Services};
use crate::backend::Backend;
use crate::grpc::AuthToken;
use crate::status::Status;

impl<B: Backend> Services<B> {
    pub(super) async fn watch(
        &self,
        requests: impl Requests,
        responses: Responses,
        call: Call,
        token: Option<AuthToken>,
    ) -> Result<(), Status> {
        stream::WatchStream::new(self, responses, token).run(requests, call.require_leader).await
    }
}
