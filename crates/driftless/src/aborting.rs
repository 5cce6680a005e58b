//! Panics of an application in a program with `panic = "abort"`, where none can be caught.
//!
//! Only the panic hook still runs then. It names the entry on which `apply` has panicked. A request is
//! checked on a helper thread, whose hook refuses the request and never returns. Otherwise, its client
//! would carry it from member to member, and end each of them.

use driftless_node::raft::Index;
use driftless_typed::{CallError, current_command, panic_message, refusal_for_panic};
use std::cell::Cell;
use std::io::Write as _;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Once, mpsc};
use std::time::Duration;
use std::{panic, thread};

/// The process ends if it has lost so many threads to panics.
const LOST_THREADS_MAX: usize = 1_000;
/// The time in which a refusal reaches its client before the process ends.
const LAST_WORDS: Duration = Duration::from_millis(500);

type Work = Box<dyn FnOnce() + Send>;
/// Gets the message of a panic.
type OnPanic = Box<dyn FnOnce(&str)>;

thread_local! {
    static ON_PANIC: Cell<Option<OnPanic>> = const { Cell::new(None) };
    static HELPER: Cell<Option<mpsc::Sender<Work>>> = const { Cell::new(None) };
}

/// The reaction of the process to a panic that was not caught.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Afterwards {
    /// The work holds no lock, so its thread can stay blocked.
    Continue,
    End,
}

/// Runs `work`, which turns its panics into errors if they unwind. Does the same if they abort.
pub(crate) fn refusing_panics<T: Send + 'static>(
    afterwards: Afterwards,
    work: impl FnOnce() -> Result<T, CallError> + Send + 'static,
) -> Result<T, CallError> {
    static LOST_THREADS: AtomicUsize = AtomicUsize::new(0);
    if !cfg!(panic = "abort") {
        return work();
    }
    let helper = HELPER.take().map_or_else(start_helper, Ok)?;
    let (sender, result) = mpsc::channel();
    let refusal = sender.clone();
    let on_panic = move |message: &str| {
        let _ = refusal.send(Err(refusal_for_panic(message)));
        if afterwards == Afterwards::End || LOST_THREADS.fetch_add(1, Relaxed) >= LOST_THREADS_MAX {
            return thread::sleep(LAST_WORDS);
        }
        loop {
            thread::park();
        }
    };
    let _ = helper.send(Box::new(move || drop(sender.send(Ok(with_hook(on_panic, work))))));
    let result = result.recv().unwrap_or(Err(CallError::Busy))?;
    HELPER.set(Some(helper));
    result
}

/// Runs `apply`, which applies a batch whose commands are in `entries`.
pub(crate) fn naming_entry<T>(
    entries: impl Fn(Option<usize>) -> Index + 'static,
    apply: impl FnOnce() -> T,
) -> T {
    let on_panic = move |message: &str| {
        let text = format!(
            "`apply` has panicked at entry {} ({message}): fix the program so that it handles this \
             case, and restart the member, which then replays the log. If `apply` uses a field that is \
             not serialized, rebuild that in `App::after_restore` instead",
            entries(current_command())
        );
        log::error!("{text}");
        log::logger().flush();
        let _ = writeln!(std::io::stderr(), "{text}");
    };
    with_hook(on_panic, apply)
}

fn start_helper() -> Result<mpsc::Sender<Work>, CallError> {
    let (helper, waiting) = mpsc::channel::<Work>();
    let run = move || waiting.into_iter().for_each(|work| work());
    thread::Builder::new().name("requests".into()).spawn(run).map_err(|_| CallError::Busy)?;
    Ok(helper)
}

fn with_hook<T>(on_panic: impl FnOnce(&str) + 'static, work: impl FnOnce() -> T) -> T {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            previous(panic);
            if let Ok(Some(on_panic)) = ON_PANIC.try_with(Cell::take) {
                on_panic(&panic_message(panic.payload()));
            }
        }));
    });
    ON_PANIC.set(Some(Box::new(on_panic)));
    let result = work();
    ON_PANIC.take();
    result
}
