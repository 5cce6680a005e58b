//! Requests that the application on this member answers while the member leads.
//!
//! The handler runs on the runtime of the application, outside of the consensus thread's turn. So a
//! slow answer does not delay the node.

use crate::inbox::{ApplicationInbox, ApplicationMessage, RequestHandler};
use bytes::Bytes;
use driftless_node::{LeaderReply, LeaderRequestRefusal, ReplyTo};

use std::sync::Arc;
use tokio::runtime;

/// The application, as the consensus thread uses it.
pub(crate) struct Application {
    inbox: Arc<dyn ApplicationInbox>,
    /// The handler and its runtime, if the application has registered one.
    handler: Option<(RequestHandler, runtime::Handle)>,
}

impl Application {
    /// An application without a handler, whose replies go to `inbox`.
    pub(crate) fn new(inbox: Arc<dyn ApplicationInbox>) -> Self {
        Self { inbox, handler: None }
    }

    /// Registers a handler, which replaces the previous one.
    pub(crate) fn register(&mut self, handler: RequestHandler, runtime: runtime::Handle) {
        self.handler = Some((handler, runtime));
    }

    /// Passes a request to the handler.
    pub(crate) fn pass(&self, request: Bytes, reply_to: ReplyTo) {
        let mut pending = PendingReply { inbox: self.inbox.clone(), to: Some(reply_to) };
        let Some((handler, runtime)) = &self.handler else {
            pending.send(Err(LeaderRequestRefusal::NoHandler));
            return;
        };
        let handler = handler.clone();
        runtime.spawn(async move {
            let reply = handler(request).await;
            pending.send(Ok(reply));
        });
    }
}

/// The pending reply to a request. The node gets a reply even if the handler panics or its runtime
/// ends.
struct PendingReply {
    inbox: Arc<dyn ApplicationInbox>,
    /// `None` after the reply was sent.
    to: Option<ReplyTo>,
}

impl PendingReply {
    fn send(&mut self, reply: LeaderReply) {
        if let Some(to) = self.to.take() {
            self.inbox.send(ApplicationMessage::LeaderReply { to, reply: Box::new(reply) });
        }
    }
}

impl Drop for PendingReply {
    fn drop(&mut self) {
        self.send(Err(LeaderRequestRefusal::HandlerFailed));
    }
}
