//! The side of a host's member that faces the application. The member's node is in the `HostCore`.

use super::inbox::MemberInbox;
use super::member_handle::HandleParts;
use crate::clock::Clock;
use crate::consensus::Ended;
use crate::consensus::front::Front;
use crate::consensus::views::views;
use crate::error::NodeFailure;
use crate::inbox::answers::Answers;
use crate::metrics::Counters;
use driftless_host::METADATA_GROUP;
use driftless_node::Node;
use driftless_node::raft::GroupId;
use std::any::Any;
use std::sync::Arc;
use tokio::sync::watch;

/// Tells the handles of a member how it has ended. If it is dropped before, they report a panic.
pub(super) type EndSender = watch::Sender<Option<Result<(), NodeFailure>>>;

/// The state that the consensus thread keeps for the handles of one member.
pub(super) struct RunningMember {
    /// The requests that wait for their answers, and the published status.
    pub(super) front: Front,
    pub(super) inbox: MemberInbox,
    /// `None` after [`RunningMember::take_end_sender`].
    end_sender: Option<EndSender>,
}

impl RunningMember {
    /// Creates both ends of the channels between a member and its handles.
    pub(super) fn new(
        group: GroupId,
        node: &Node,
        reader: Box<dyn Any + Send>,
        inbox: MemberInbox,
        counters: Arc<Counters>,
        clock: Clock,
    ) -> (Self, HandleParts) {
        let (publishers, views) = views(node);
        let mut front = Front::new(inbox.sender(), counters.clone(), publishers);
        // Log messages name the group, but the ID of the metadata group would mean nothing to an operator.
        if group != METADATA_GROUP {
            front.group = Some(group);
        }
        let (end_sender, ended) = watch::channel(None);
        let parts = HandleParts { inbox: inbox.sender(), clock, reader, views, counters, ended };
        (Self { front, inbox, end_sender: Some(end_sender) }, parts)
    }

    /// Leaves it to the caller to report the end of the metadata group's member. That is the end of the host,
    /// so it must wait until all threads have ended.
    pub(super) fn take_end_sender(&mut self) -> EndSender {
        assert!(self.front.group.is_none(), "only the metadata group's member ends with the host");
        self.end_sender.take().expect("it is taken once")
    }

    /// Refuses further requests, fails those that wait, and then reports `outcome` to the handles.
    pub(super) fn end(mut self, outcome: Ended, answers: &mut Answers) {
        drop(self.inbox);
        self.front.end(answers);
        if let Some(end_sender) = &self.end_sender {
            end_sender.send_replace(Some(outcome.map_err(NodeFailure::Stopped)));
        }
    }
}
