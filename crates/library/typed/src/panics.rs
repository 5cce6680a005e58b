//! Panics in the code of an application.

use crate::encoding::printable;
use crate::error::CallError;
use crate::failures::Panic;
use std::any::Any;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

thread_local!(static COMMAND: Cell<Option<usize>> = const { Cell::new(None) });

/// Runs code of the application.
pub(crate) fn catching<T>(work: impl FnOnce() -> T) -> Result<T, Panic> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| Panic(panic_message(&*panic)))
}

/// Runs code of the application that changes nothing, for a request.
pub(crate) fn refusing_panics<T>(
    work: impl FnOnce() -> Result<T, CallError>,
) -> Result<T, CallError> {
    catching(work).map_err(|Panic(message)| refusal_for_panic(&message))?
}

/// The error for a request on which the application has panicked.
pub fn refusal_for_panic(message: &str) -> CallError {
    CallError::Invalid(format!("the member has panicked on it: {message}"))
}

/// The message in the payload of a panic.
pub fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    printable(text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no message"))
}

/// Notes which command of its batch this thread applies, if a panic could not be caught.
pub(crate) fn applying(command: Option<usize>) {
    if cfg!(panic = "abort") {
        COMMAND.set(command);
    }
}

/// With `panic = "abort"`: the command of its batch that this thread applies, as `Failure::command` counts it.
pub fn current_command() -> Option<usize> {
    COMMAND.get()
}
