//! The state machines of a host's groups, by the IDs of the groups.

use super::client_port::{self, GroupService, GroupStreams};
use crate::clock::Clock;
use crate::consensus::views::StatusReceivers;
use crate::error::NodeFailure;
use crate::handle::{Handle, Shared};
use crate::inbox::Inbox;
use crate::metrics::Counters;
use crate::typed::options::ClientPort;
use crate::typed::port::PortPlan;
use driftless_host::internal::{Machine, erased};
use driftless_node::machine::StateMachine;
use driftless_node::raft::{GroupId, NodeId};
use driftless_typed::internal::{EventBudget, share_events};
use driftless_typed::{App, Typed};
use std::any::Any;
use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::pin::Pin;
use std::sync::Arc;
use tokio::sync::watch;

/// Says which state machine each group of a [`Host`](crate::Host) has. Pass it to
/// [`Builder::new`](crate::Builder::new) in the place of a state machine.
///
/// The first range that contains the ID of a group decides. Give all hosts the same ranges.
#[must_use]
pub struct Groups {
    pub(super) kinds: Kinds,
    pub(crate) port: Option<PortPlan>,
    events: Arc<EventBudget>,
}

#[derive(Default)]
pub(super) struct Kinds(Vec<Kind>);

/// The groups with one type of state machine.
pub(super) struct Kind {
    ids: (Bound<u64>, Bound<u64>),
    pub(super) machine: Box<dyn Fn(GroupId, NodeId) -> Box<dyn Machine> + Send + Sync>,
    pub(super) handle: fn(HandleParts) -> Arc<dyn Any + Send + Sync>,
    /// Serves the streams of clients with such a handle, if the state machine is typed.
    pub(super) serve: Option<Serve>,
}

type Serve = fn(&dyn Any, GroupService, GroupStreams) -> Pin<Box<dyn Future<Output = ()> + Send>>;

/// The parts of a handle whose type is not known.
pub(super) struct HandleParts {
    pub(super) inbox: Arc<Inbox>,
    pub(super) clock: Clock,
    pub(super) reader: Box<dyn Any + Send>,
    pub(super) views: StatusReceivers,
    pub(super) counters: Arc<Counters>,
    pub(super) ended: watch::Receiver<Option<Result<(), NodeFailure>>>,
}

impl Groups {
    /// No state machines yet.
    pub fn new() -> Self {
        Self { kinds: Kinds::default(), port: None, events: EventBudget::new(EventBudget::BYTES) }
    }

    /// The groups with these IDs, such as `..` or `100..200`, run an [`App`]. `machine` returns a new
    /// value for each member that starts.
    pub fn typed<A: App>(
        self,
        ids: impl RangeBounds<u64>,
        machine: impl Fn(GroupId) -> Typed<A> + Send + Sync + 'static,
    ) -> Self {
        let events = self.events.clone();
        let mut groups = self.bytes(ids, move |group, _| {
            let machine = machine(group);
            share_events(&machine.reader(), events.clone());
            machine
        });
        groups.kinds.0.last_mut().expect("it was added").serve =
            Some(|handle, service, streams| {
                let handle: &Handle<Typed<A>> =
                    handle.downcast_ref().expect("a handle of this kind");
                Box::pin(client_port::serve_group(handle.clone(), service, streams))
            });
        groups
    }

    /// The groups with these IDs run a [`StateMachine`] that works on bytes.
    ///
    /// `machine` gets the IDs of the group and of the member. A state machine with its own files must name
    /// them after both, because a group that returns to a host does so with a new member.
    pub fn bytes<M: StateMachine>(
        mut self,
        ids: impl RangeBounds<u64>,
        machine: impl Fn(GroupId, NodeId) -> M + Send + Sync + 'static,
    ) -> Self {
        self.kinds.0.push(Kind {
            ids: (ids.start_bound().cloned(), ids.end_bound().cloned()),
            machine: Box::new(move |group, member| erased(machine(group, member))),
            handle: |parts| Arc::new(parts.into_handle::<M>()),
            serve: None,
        });
        self
    }

    /// Serves [`HostClient`](crate::HostClient)s in other processes, on an address or a [`ClientPort`].
    /// Its limits of sessions and requests apply to each group.
    pub fn listen_for_clients(self, port: impl Into<ClientPort>) -> Self {
        Self { port: Some(PortPlan::served_by(port.into(), client_port::serve)), ..self }
    }
}

impl Default for Groups {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for Groups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.kinds.0.iter().map(|kind| kind.ids)).finish()
    }
}

impl Kinds {
    pub(super) fn of(&self, group: GroupId) -> Option<&Kind> {
        self.0.iter().find(|kind| kind.ids.contains(&group.0))
    }
}

impl HandleParts {
    pub(super) fn into_handle<M: StateMachine>(self) -> Handle<M> {
        let Self { inbox, clock, reader, views, counters, ended } = self;
        let reader = *reader.downcast().expect("the reader of this state machine");
        Handle::new(Shared { inbox, clock, reader, views, counters, ended })
    }
}
