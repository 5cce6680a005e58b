//! Names of earlier releases, for programs that still use them.

use crate::machine::StateMachine;
use crate::{Builder, Report, Status};

impl<M: StateMachine> Builder<M> {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `hints`")]
    #[must_use]
    pub fn advice(
        self,
        hints: impl Fn(&Report, &Status) -> Option<&'static str> + Send + 'static,
    ) -> Self {
        self.hints(hints)
    }
}

/// Does nothing, and never ends. Answers reach their clients without it.
pub async fn deliver_answers() {
    std::future::pending::<()>().await;
}

#[doc(hidden)]
#[deprecated(note = "renamed to `LookupResult`")]
pub type Found = crate::LookupResult;
