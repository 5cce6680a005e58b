//! Deliberate faults for tests that show which check detects which mistake (the numbers are
//! those of `docs/contributors/faults.md`). In other builds, all of them are off.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mutation {
    /// 30: all damage is treated as a torn tail, wherever it is.
    EveryDamageIsATornTail,
    /// 32: records from an earlier use of a segment are accepted: neither the incarnation nor
    /// the chain is checked.
    RecycledWithoutIncarnation,
    /// 33: a failed sync is retried, and trusted the second time.
    SyncRetried,
    /// 34: the directory is not synced after a new segment is renamed.
    DirectoryNotSynced,
    /// 34: the directory is not synced after each rename of a recycled segment.
    RecycledNamesNotSynced,
}

#[cfg(test)]
thread_local! {
    static ON: std::cell::Cell<Option<Mutation>> = const { std::cell::Cell::new(None) };
}

/// Whether the fault is active.
#[cfg(test)]
pub(crate) fn on(mutation: Mutation) -> bool {
    ON.get() == Some(mutation)
}

/// Whether the fault is active: never.
#[cfg(not(test))]
pub(crate) const fn on(_: Mutation) -> bool {
    false
}

/// Runs `test` with the fault in this thread.
#[cfg(test)]
pub(crate) fn with<T>(mutation: Mutation, test: impl FnOnce() -> T) -> T {
    struct Off;
    impl Drop for Off {
        fn drop(&mut self) {
            ON.set(None);
        }
    }
    let _off = Off;
    ON.set(Some(mutation));
    test()
}
