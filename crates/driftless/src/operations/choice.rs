//! The operator's part in an outage that different states have caused.

use crate::handle::Handle;
use driftless_node::machine::StateMachine;
use driftless_node::{ClientRequest, RequestError};

impl<M: StateMachine> Handle<M> {
    /// Makes the state of this member that of the cluster, after [`RequestError::Undecided`] or
    /// [`RequestError::ReplayMismatch`]. Each member with another state saves that to a file, and loads this one.
    ///
    /// The replies that the other members have given may contradict the chosen state. The call fails if a majority agrees
    /// on a state.
    pub async fn choose_state(&self) -> Result<(), RequestError> {
        let deadline = self.time(self.deadline());
        self.request(0, move |token| ClientRequest::ChooseState { token, deadline }).await.map(drop)
    }
}

/// The result of a read barrier for an operator, who must be able to act while no majority agrees on a state. The member
/// gives that refusal only once it has applied all committed entries.
pub fn despite_difference(barrier: Result<(), RequestError>) -> Result<(), RequestError> {
    match barrier {
        Err(RequestError::Undecided) => Ok(()),
        barrier => barrier,
    }
}
