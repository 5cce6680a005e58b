//! The handle of a member, without the type of its state machine. The groups of one host can have
//! different types.

use super::group_service::TypedMember;
use crate::admin::connection::Service;
use crate::admin::service::MemberService;
use crate::clock::Clock;
use crate::consensus::views::StatusReceivers;
use crate::error::NodeFailure;
use crate::handle::{Handle, Shared};
use crate::inbox::ApplicationInbox;
use crate::metrics::Counters;
use driftless_node::machine::StateMachine;
use driftless_node::{Members, RequestError};
use driftless_typed::{App, Typed};
use std::any::Any;
use std::pin::Pin;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::Instant;

/// A [`Handle`] of any state machine.
pub(super) struct MemberHandle {
    /// The application names the type when it asks for the handle.
    handle: Box<dyn AnyHandle>,
    /// The handle through which the client port serves this member, if its state machine is typed.
    typed: Option<Box<dyn TypedMember>>,
}

type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The uses of a [`Handle`] that do not depend on its state machine.
pub(super) trait AnyHandle: Any + Send + Sync {
    fn counters(&self) -> &Counters;
    fn members(&self) -> Members;
    fn leads(&self) -> bool;
    fn hand_over(&self, deadline: Instant) -> Boxed<'_, bool>;
    fn read_barrier(&self, deadline: Instant) -> Boxed<'_, Result<(), RequestError>>;
    fn prepare_stop(&self) -> Boxed<'_, Result<(), RequestError>>;
    /// Whether the member refuses requests, and the choice of its state would end that.
    fn needs_choice(&self) -> bool;
    fn choose_state(&self) -> Boxed<'_, Result<(), RequestError>>;
    fn admin_service(&self) -> Box<dyn Service>;
}

impl<M: StateMachine> AnyHandle for Handle<M> {
    fn counters(&self) -> &Counters {
        &self.shared.counters
    }

    fn members(&self) -> Members {
        Handle::members(self)
    }

    fn leads(&self) -> bool {
        self.shared.views.leadership.borrow().is_some()
    }

    fn hand_over(&self, deadline: Instant) -> Boxed<'_, bool> {
        Box::pin(Handle::hand_over(self, deadline))
    }

    fn read_barrier(&self, deadline: Instant) -> Boxed<'_, Result<(), RequestError>> {
        Box::pin(Handle::read_barrier(self, deadline))
    }

    fn prepare_stop(&self) -> Boxed<'_, Result<(), RequestError>> {
        Box::pin(Handle::prepare_stop(self))
    }

    fn needs_choice(&self) -> bool {
        let comparison = self.watch_comparison().borrow().clone();
        (comparison.needs_choice || comparison.replay_mismatch.is_some())
            && !comparison.differing.contains(&self.status().node_id)
    }

    fn choose_state(&self) -> Boxed<'_, Result<(), RequestError>> {
        Box::pin(Handle::choose_state(self))
    }

    fn admin_service(&self) -> Box<dyn Service> {
        Box::new(MemberService { handle: self.clone(), is_replacement: false, inquirer: None })
    }
}

/// The parts of a handle, as the consensus thread creates them.
pub(super) struct HandleParts {
    pub(super) inbox: Arc<dyn ApplicationInbox>,
    pub(super) clock: Clock,
    /// The [`StateMachine::Reader`].
    pub(super) reader: Box<dyn Any + Send>,
    pub(super) views: StatusReceivers,
    pub(super) counters: Arc<Counters>,
    pub(super) ended: watch::Receiver<Option<Result<(), NodeFailure>>>,
}

impl MemberHandle {
    /// The handle of a member that serves only its own process.
    pub(super) fn untyped<M: StateMachine>(parts: HandleParts) -> Self {
        Self { handle: Box::new(parts.into_handle::<M>()), typed: None }
    }

    /// The handle of a member that can also serve clients.
    pub(super) fn typed<A: App>(parts: HandleParts) -> Self {
        let handle = parts.into_handle::<Typed<A>>();
        Self { handle: Box::new(handle.clone()), typed: Some(Box::new(handle)) }
    }

    /// The handle, if the state machine has the type `M`.
    pub(super) fn downcast<M: StateMachine>(&self) -> Option<&Handle<M>> {
        (self.any() as &dyn Any).downcast_ref()
    }

    pub(super) fn any(&self) -> &dyn AnyHandle {
        &*self.handle
    }

    pub(super) fn as_typed(&self) -> Option<&dyn TypedMember> {
        self.typed.as_deref()
    }
}

impl HandleParts {
    /// `M` must be the member's state machine.
    pub(super) fn into_handle<M: StateMachine>(self) -> Handle<M> {
        let Self { inbox, clock, reader, views, counters, ended } = self;
        let reader = *reader.downcast().expect("the same kind has created the state machine");
        Handle::new(Shared {
            inbox,
            clock,
            reader,
            views,
            counters,
            is_joining: false.into(),
            ended,
        })
    }
}
