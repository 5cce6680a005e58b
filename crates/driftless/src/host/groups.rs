//! The state machines of a host's groups, by the IDs of the groups.

use super::member_handle::{HandleParts, MemberHandle};
use crate::typed::options::ClientPort;
use driftless_host::MachineRange;
use driftless_node::Machine;
use driftless_node::machine::StateMachine;
use driftless_node::raft::{GroupId, NodeId};
use driftless_typed::{App, EventBudget, Typed, share_events};
use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

/// Says which state machine each group of a [`Host`](crate::Host) has. Pass it to
/// [`Builder::new`](crate::Builder::new) in the place of a state machine.
///
/// The first range that contains the ID of a group decides. Give all hosts the same ranges.
#[must_use]
pub struct Groups {
    pub(super) kinds: GroupKinds,
    pub(crate) port: Option<ClientPort>,
    /// One limit for the events of all typed groups, so that their memory does not grow with their number.
    events: Arc<EventBudget>,
}

/// The kinds of groups, in the order in which the application has named them.
#[derive(Default)]
pub(super) struct GroupKinds(Vec<GroupKind>);

/// The groups with one type of state machine. Only its two functions know that type.
///
/// Invariant: `new_handle` expects the reader of a state machine from `new_machine`.
pub(super) struct GroupKind {
    range: MachineRange,
    pub(super) new_machine: Box<dyn Fn(GroupId, NodeId) -> Box<dyn Machine> + Send + Sync>,
    pub(super) new_handle: fn(HandleParts) -> MemberHandle,
    /// A typed state machine has no files, so a second one of the same member does no harm.
    pub(super) is_typed: bool,
    needs_directory: bool,
}

impl Groups {
    /// No state machines yet.
    pub fn new() -> Self {
        Self {
            kinds: GroupKinds::default(),
            port: None,
            events: EventBudget::new(EventBudget::BYTES),
        }
    }

    /// The groups with these IDs, such as `..` or `100..200`, run an [`App`]. `machine` returns a new
    /// value for each member that starts.
    pub fn typed<A: App>(
        self,
        ids: impl RangeBounds<u64>,
        machine: impl Fn(GroupId) -> Typed<A> + Send + Sync + 'static,
    ) -> Self {
        let events = self.events.clone();
        let new_machine = move |group, _member| {
            let machine = machine(group);
            share_events(&StateMachine::reader(&machine), events.clone());
            machine
        };
        self.with_kind(ids, A::VERSION, new_machine, MemberHandle::typed::<A>)
    }

    /// The groups with these IDs run a [`StateMachine`] that works on bytes.
    ///
    /// `machine` gets the IDs of the group and of the member. A state machine with its own files must name
    /// them after both, because a group that returns to a host does so with a new member.
    pub fn bytes<M: StateMachine>(
        self,
        ids: impl RangeBounds<u64>,
        machine: impl Fn(GroupId, NodeId) -> M + Send + Sync + 'static,
    ) -> Self {
        self.with_kind(ids, u32::MAX, machine, MemberHandle::untyped::<M>)
    }

    /// Serves [`HostClient`](crate::HostClient)s in other processes, on an address or a [`ClientPort`].
    /// Its limits of sessions and requests apply to each group.
    pub fn listen_for_clients(self, port: impl Into<ClientPort>) -> Self {
        Self { port: Some(port.into()), ..self }
    }

    /// Whether one of the state machines needs a folder, which a host does not offer.
    pub(crate) fn need_directory(&self) -> bool {
        self.kinds.0.iter().any(|kind| kind.needs_directory)
    }

    fn with_kind<M: StateMachine>(
        mut self,
        ids: impl RangeBounds<u64>,
        version: u32,
        new_machine: impl Fn(GroupId, NodeId) -> M + Send + Sync + 'static,
        new_handle: fn(HandleParts) -> MemberHandle,
    ) -> Self {
        // No group has the highest ID.
        let start = match ids.start_bound() {
            Bound::Included(id) => *id,
            Bound::Excluded(id) => id.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match ids.end_bound() {
            Bound::Included(id) => id.saturating_add(1),
            Bound::Excluded(id) => *id,
            Bound::Unbounded => u64::MAX,
        };
        self.kinds.0.push(GroupKind {
            range: MachineRange { groups: start..end, version },
            new_machine: Box::new(move |group, member| Box::new(new_machine(group, member))),
            new_handle,
            is_typed: !M::abilities().takes_any_bytes,
            needs_directory: M::abilities().needs_directory,
        });
        self
    }
}

impl Default for Groups {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for Groups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.kinds.0.iter().map(|kind| &kind.range.groups)).finish()
    }
}

impl GroupKinds {
    /// The kind of `group`, unless no range contains its ID.
    pub(super) fn of(&self, group: GroupId) -> Option<&GroupKind> {
        self.0.iter().find(|kind| kind.range.groups.contains(&group.0))
    }

    pub(super) fn ranges(&self) -> Vec<MachineRange> {
        self.0.iter().map(|kind| kind.range.clone()).collect()
    }
}
