//! The callers of the groups that a `HostClient` has used recently.
//!
//! A caller has a session and knows the hosts of its group, so it is worth keeping. But groups come and
//! go, so a client cannot keep all callers for ever.

use driftless_node::raft::{GroupId, Time};
use std::collections::BTreeMap;

/// The caller of a group is dropped after one or two such periods without a lookup.
const PERIOD_US: u64 = 600_000_000;

/// A cache with two generations, which needs no timer. `C` is a caller with its driver.
///
/// Invariant: no group is in both generations.
pub struct CallerCache<C> {
    /// The callers that were looked up in this period.
    current: BTreeMap<GroupId, C>,
    /// The callers that were last looked up in the period before.
    previous: BTreeMap<GroupId, C>,
    /// `None` until the first lookup.
    period_began: Option<Time>,
}

impl<C> CallerCache<C> {
    /// The caller of `group`. If there is none, `create` returns a new one.
    pub fn get_or_create(
        &mut self,
        now: Time,
        group: GroupId,
        create: impl FnOnce() -> C,
    ) -> &mut C {
        let period_began = *self.period_began.get_or_insert(now);
        if now.since(period_began) > PERIOD_US {
            self.previous = std::mem::take(&mut self.current);
            self.period_began = Some(now);
        }
        if let Some(caller) = self.previous.remove(&group) {
            let replaced = self.current.insert(group, caller);
            assert!(replaced.is_none(), "a group has two callers");
        }
        self.current.entry(group).or_insert_with(create)
    }
}

impl<C> Default for CallerCache<C> {
    fn default() -> Self {
        Self { current: BTreeMap::new(), previous: BTreeMap::new(), period_began: None }
    }
}
