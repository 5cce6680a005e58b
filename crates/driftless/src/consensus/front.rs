//! The side of a node that faces its application: the requests that wait, and the published state.

use crate::clock::Reading;
use crate::consensus::application::Application;
use crate::consensus::report_logger::log_leadership;
use crate::consensus::snapshot_demands::SnapshotDemands;
use crate::consensus::views::{StatusPublishers, publish_change};
use crate::inbox::answers::{Answers, Clients};
use crate::inbox::{ApplicationInbox, Request, RequestHandler};
use crate::metrics::{Counters, add};
use driftless_node::Node;
use driftless_node::raft::{GroupId, Time};
use driftless_node::{Action, Answer, ClientRequest, RequestError, RequestToken, SnapshotDone};
use slab::Slab;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::runtime;

/// The state that the thread of a node keeps for the node's handles.
pub(crate) struct Front {
    pub(crate) counters: Arc<Counters>,
    pub(crate) publishers: StatusPublishers,
    pub(crate) snapshot_demands: SnapshotDemands,
    /// The exports that wait for a new file.
    pub(crate) file_demands: SnapshotDemands,
    /// The group, if the node is one of many.
    pub(crate) group: Option<GroupId>,
    /// The waiting clients, by token.
    clients: Slab<Clients>,
    application: Application,
    status_changed: bool,
}

impl Front {
    pub(crate) fn new(
        inbox: Arc<dyn ApplicationInbox>,
        counters: Arc<Counters>,
        publishers: StatusPublishers,
    ) -> Self {
        Self {
            counters,
            publishers,
            snapshot_demands: SnapshotDemands::default(),
            file_demands: SnapshotDemands::default(),
            group: None,
            clients: Slab::new(),
            application: Application::new(inbox),
            status_changed: true,
        }
    }

    /// Keeps the clients of a request until its answer, and returns the request for the node.
    #[inline]
    pub(crate) fn admit(&mut self, now: Reading, request: Request) -> ClientRequest {
        let mut token = |clients| RequestToken(self.clients.insert(clients) as u64);
        match request {
            Request::Propose { command, deadline, client } => {
                add(&self.counters.proposals, 1);
                let (token, deadline) = (token(Clients::One(client)), now.at(deadline));
                ClientRequest::Propose { token, command, deadline }
            }
            Request::Reads { deadline, clients } => {
                let readers = Clients::Readers(clients);
                add(&self.counters.reads, readers.count());
                ClientRequest::Read { token: token(readers), deadline: now.at(deadline) }
            }
            Request::Other { request, client } => request(token(Clients::One(client))),
        }
    }

    /// Registers the handler for requests to the leader, which replaces the previous one.
    pub(crate) fn register_handler(&mut self, handler: RequestHandler, runtime: runtime::Handle) {
        self.application.register(handler, runtime);
    }

    /// Executes an answer, a request to the application, or a notification.
    #[inline]
    pub(crate) fn execute(&mut self, action: Action, node: Option<&Node>, answers: &mut Answers) {
        match (action, node) {
            (Action::Answer { token, answer }, _) => {
                let waiting = self.clients.try_remove(token.0 as usize);
                if matches!(answer, Answer::Refused(_)) {
                    add(&self.counters.refused, waiting.as_ref().map_or(1, Clients::count));
                }
                if let Some(waiting) = waiting {
                    answers.send(waiting, answer);
                }
            }
            (Action::PassRequest { request, reply_to }, _) => {
                self.application.pass(request, reply_to);
            }
            (Action::StatusChanged, _) => self.status_changed = true,
            (Action::MembersChanged, Some(node)) => {
                publish_change(&self.publishers.lineage, node.lineage());
                publish_change(&self.publishers.members, node.members());
                publish_change(&self.publishers.upgrade, node.upgrade());
            }
            (Action::ReachedChanged, Some(node)) => {
                _ = self.publishers.reached.send_replace(node.reached().clone());
                publish_change(&self.publishers.upgrade, node.upgrade());
            }
            (Action::UpgradeChanged, Some(node)) => {
                publish_change(&self.publishers.upgrade, node.upgrade());
            }
            (Action::MembersChanged | Action::ReachedChanged | Action::UpgradeChanged, None) => {}
            _ => unreachable!("the thread executes all other actions"),
        }
    }

    pub(crate) fn snapshot_done(&mut self, done: &SnapshotDone) {
        match done {
            SnapshotDone::Saved { result: Ok(meta), is_whole: true } => {
                self.file_demands.answer(Some(meta.last));
            }
            SnapshotDone::Saved { result: Err(failure), .. } => {
                let why = failure.to_string();
                self.snapshot_demands.fail(&why);
                self.file_demands.fail(&why);
            }
            _ => {}
        }
        self.counters.snapshot_done(done);
    }

    /// Publishes the status. Watchers are notified only of changes of role, term and leader.
    pub(crate) fn publish(&mut self, node: &Node, now: Time) {
        let status = node.status();
        let newest_snapshot = status.snapshot;
        if node.reads_by_lease() > 0 {
            self.counters.reads_by_lease.store(node.reads_by_lease(), Relaxed);
        }
        let changed = std::mem::take(&mut self.status_changed);
        self.publishers.set_role(node, &status, now);
        let election = if changed { self.publishers.set_elections(node) } else { None };
        self.publishers.status.send_if_modified(|current| {
            if changed {
                log_leadership(self.group, current, &status, election, &self.counters);
            }
            *current = status;
            changed
        });
        self.snapshot_demands.answer(newest_snapshot);
        self.publishers.full_disks.set(&node.full_disks(now));
        self.publishers.comparison.set(node.comparison());
        self.publishers.versions.set(&node.version_status());
        self.publishers.readmissions.set(&node.readmissions());
    }

    /// The node has stopped.
    pub(crate) fn end(&mut self, answers: &mut Answers) {
        self.publishers.leadership.send_replace(None);
        for (_, waiting) in std::mem::take(&mut self.clients) {
            answers.send(waiting, Answer::Refused(RequestError::Stopped));
        }
        answers.flush();
    }
}
