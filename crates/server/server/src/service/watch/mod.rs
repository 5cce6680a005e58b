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
mod previous;
mod shared_bytes;
mod stream;
mod wakes;

pub(super) use dispatcher::start_hub;
pub(crate) use hub::Hub;

use super::auth::{Auth, Credentials};
use super::call::{Call, Recipient, Requests};
use super::member::LocalMember;
use crate::backend::Backend;
use crate::status::Status;
use std::sync::Arc;
use stream::WatchStream;

/// Serves watch streams.
pub(super) struct Watches<B> {
    member: Arc<LocalMember<B>>,
    auth: Arc<Auth<B>>,
    hub: Hub,
}

impl<B: Backend> Watches<B> {
    pub(super) fn new(member: Arc<LocalMember<B>>, auth: Arc<Auth<B>>, hub: Hub) -> Self {
        Self { member, auth, hub }
    }

    pub(super) async fn watch(
        &self,
        requests: impl Requests,
        recipient: Recipient,
        call: Call,
        credentials: Credentials<'_>,
    ) -> Result<(), Status> {
        let stream = WatchStream::new(&self.member, &self.auth, &self.hub, recipient, credentials);
        stream.run(requests, call.require_leader).await
    }
}
