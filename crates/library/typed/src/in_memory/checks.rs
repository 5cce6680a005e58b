//! Finds the mistakes of an application in its tests: a second copy of the state applies each batch too,
//! and must give the same results. The copy is decoded from a recent snapshot, as after a restart.

use crate::app::App;
use crate::encoding::fingerprint;
use crate::panics::catching;
use crate::replica::{Execute, Output, Replica};
use driftless_machine::{Batch, Failure};

/// A state of N times this size is compared and decoded again every N commands, so that a large state
/// does not make a test slow.
const BYTES_PER_COMMAND: usize = 4 << 10;

pub(crate) struct Checks<A: App> {
    copy: Option<Replica<A>>,
    commands_left: usize,
}

impl<A: App> Checks<A> {
    pub(crate) fn new() -> Self {
        Self { copy: None, commands_left: 0 }
    }

    /// Checks a batch that `replica` has applied. `hash` is that of its [`Output`].
    pub(crate) fn check<E: Execute<A>>(
        &mut self,
        replica: &Replica<A>,
        batch: &Batch<'_>,
        hash: Option<u64>,
    ) -> Result<(), Failure> {
        self.commands_left = self.commands_left.saturating_sub(batch.commands.len().max(1));
        let is_due = self.commands_left == 0 && replica.has_begun;
        if let Some(copy) = &mut self.copy {
            let mut output = Output::new(batch.commands.len(), true);
            let state = |it: &Replica<A>| catching(|| fingerprint(&it.compared()));
            let what = match copy.apply::<E>(batch, &mut output) {
                Err(_) => Some("panics"),
                Ok(()) if output.hash != hash => Some("gives another reply or event"),
                Ok(()) if is_due && state(copy) != state(replica) => Some("reaches another state"),
                Ok(()) => None,
            };
            if let Some(what) = what {
                let why = format!(
                    "`apply` is not deterministic: after a restart, it {what}; look for a clock, \
                     random numbers, the order of a HashMap, or a field that is not serialized and \
                     that `App::after_restore` does not rebuild"
                );
                return Err(Failure { command: None, why });
            }
        }
        if is_due {
            // A state that cannot be stored is reported with each attempt at a snapshot.
            let encoded = catching(|| replica.encode(0).ok()).unwrap_or(None);
            let (snapshot, summary) = encoded.unwrap_or_default();
            let decode = || catching(|| Replica::decode_again(&snapshot, summary)).ok()?.ok();
            self.copy = (!snapshot.is_empty()).then(decode).flatten();
            self.commands_left = snapshot.len() / BYTES_PER_COMMAND;
        }
        Ok(())
    }
}
