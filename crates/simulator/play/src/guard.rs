//! Panics of the algorithm. With a broken rule, its assertions can fail. The server then ends itself,
//! as in the product, and the run continues.
//!
//! Where panics do not unwind, as in a browser, a panic ends the engine. So every call of the algorithm
//! has a number, and the evaluation can be repeated with [`Stop`]s: the calls that do not return, and
//! their panics.

use serde::Deserialize;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// A call of the algorithm that panics.
#[derive(Clone, Debug, Deserialize)]
pub struct Stop {
    /// The number of the call.
    pub call: u64,
    /// The text of the panic.
    pub reason: String,
}

thread_local! {
    static RUNNING_CALL: Cell<u64> = const { Cell::new(0) };
}

/// The number of the call of the algorithm that runs on this thread, or 0. After a panic that did not
/// unwind, this is the call that panicked.
pub fn running_call() -> u64 {
    RUNNING_CALL.get()
}

/// Numbers the calls of one evaluation.
#[derive(Default)]
pub(crate) struct Guard {
    calls: u64,
    stops: Vec<Stop>,
}

impl Guard {
    pub(crate) fn new(stops: &[Stop]) -> Self {
        Self { calls: 0, stops: stops.to_vec() }
    }

    /// Calls the algorithm. Returns the text of its panic, if it panics.
    pub(crate) fn call<T>(&mut self, algorithm: impl FnOnce() -> T) -> Result<T, String> {
        self.calls += 1;
        if let Some(stop) = self.stops.iter().find(|stop| stop.call == self.calls) {
            return Err(stop.reason.clone());
        }
        RUNNING_CALL.set(self.calls);
        let result = catch_unwind(AssertUnwindSafe(algorithm));
        RUNNING_CALL.set(0);
        result.map_err(|panic| {
            let text = panic.downcast_ref::<&str>().map(ToString::to_string);
            text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{Guard, Stop, running_call};

    #[test]
    fn a_known_panic_is_not_repeated() {
        let mut first = Guard::default();
        assert_eq!(first.call(running_call), Ok(1));
        let reason = first.call(|| panic!("on purpose")).unwrap_err();
        assert_eq!((reason.as_str(), running_call()), ("on purpose", 0));
        let mut second = Guard::new(&[Stop { call: 2, reason }]);
        assert_eq!(second.call(|| 7), Ok(7));
        assert_eq!(second.call(|| unreachable!()), Err::<(), _>("on purpose".to_owned()));
    }
}
