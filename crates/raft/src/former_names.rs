//! Deprecated names of the first release, for programs that still use them.

use crate::log_terms::LogTerms;
use crate::raft::Raft;
use crate::types::{Config, Time};

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::runs::Run;

/// The former name of [`crate::log_terms`].
#[doc(hidden)]
#[deprecated(note = "renamed to `log_terms`")]
pub mod trail {
    #[allow(deprecated)]
    pub use super::Trail;
    pub use crate::log_terms::*;
}

/// The former name of [`LogTerms`].
#[doc(hidden)]
#[deprecated(note = "renamed to `LogTerms`")]
pub type Trail = LogTerms;

impl Raft {
    /// The former name of [`Raft::log_terms`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `log_terms`")]
    pub fn trail(&self) -> &LogTerms {
        self.log_terms()
    }

    /// The former name of [`Raft::is_quiesced`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_quiesced`")]
    pub fn rests(&self) -> bool {
        self.is_quiesced()
    }

    /// The former name of [`Raft::restore_lease_promise`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `restore_lease_promise`")]
    pub fn owe(&mut self, owed_us: u64, now: Time) {
        self.restore_lease_promise(owed_us, now);
    }
}

impl Config {
    /// The former name of [`Config::prior_promise_us`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `prior_promise_us`")]
    pub fn owed_us(&self) -> u64 {
        self.prior_promise_us()
    }
}
