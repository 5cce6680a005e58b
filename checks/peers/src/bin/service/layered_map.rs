//! A map that can be frozen without a copy, for the services that write their own snapshots.

use std::{collections::BTreeMap, sync::Arc};

pub type Objects = BTreeMap<String, String>;

/// While a snapshot holds `base`, writes go to `changes`.
#[derive(Default)]
pub struct LayeredMap {
    base: Arc<Objects>,
    changes: Objects,
}

impl LayeredMap {
    pub fn new(objects: Objects) -> Self {
        Self { base: Arc::new(objects), changes: Objects::new() }
    }

    pub fn set(&mut self, key: String, value: String) -> Option<String> {
        let Some(base) = Arc::get_mut(&mut self.base) else {
            let frozen = self.base.get(&key);
            return self.changes.insert(key, value).or_else(|| frozen.cloned());
        };
        // Merging all changes at once would be a pause.
        base.extend(std::iter::from_fn(|| self.changes.pop_first()).take(4));
        self.changes.remove(&key).or(base.insert(key, value))
    }

    pub fn freeze(&mut self) -> Arc<Objects> {
        if !self.changes.is_empty() {
            Arc::make_mut(&mut self.base).extend(std::mem::take(&mut self.changes));
        }
        self.base.clone()
    }
}
