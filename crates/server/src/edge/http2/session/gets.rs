//! Prefetches the keys of gets that are ready together, so that their cache misses overlap.
//!
//! This happens right before the gets read the store. During a read barrier, the cache would lose the keys.

use super::Session;
use crate::backend::Backend;
use crate::grpc::Method;
use crate::grpc::peek::Get;
use driftless_http2::StreamKey;

/// The number of calls whose keys are prefetched together.
const CALLS_MAX: usize = 16;
/// Behind this many ready calls, a new get does not wait. Otherwise, a session could read requests faster
/// than it answers them.
const READY_MAX: usize = 256;
/// A slot keeps the memory for a key, so longer keys are not prefetched.
const KEY_BYTES_MAX: usize = 256;

impl<B: Backend, Io, A, F> Session<B, Io, A, F> {
    /// Notes the key of a new call, if it is a get. Returns whether the call reads the store in its first
    /// poll, so that it should wait for the other requests that were received with it.
    pub(super) fn note_get(&mut self, key: StreamKey, method: Method, message: &[u8]) -> bool {
        let noted = &mut self.slots[key].key_to_prefetch;
        noted.clear();
        let get = Get::of(method, message).filter(|get| get.key.len() <= KEY_BYTES_MAX);
        get.is_some_and(|get| {
            noted.extend_from_slice(get.key);
            get.is_serializable && self.ready.len() < READY_MAX
        })
    }

    /// If the next ready call is a get, prefetches its key and those of the following calls.
    pub(super) fn prefetch_ready_gets(&mut self) {
        let key_of = |number: &usize| {
            let slot = self.slots.get(*number)?;
            Some(&slot.key_to_prefetch[..]).filter(|key| !key.is_empty())
        };
        if self.ready.len() < 2 || key_of(&self.ready[0]).is_none() {
            return;
        }
        let calls = self.ready.iter().take(CALLS_MAX);
        self.services.prefetch(calls.clone().filter_map(key_of));
        for number in calls {
            if let Some(slot) = self.slots.get_mut(*number) {
                slot.key_to_prefetch.clear();
            }
        }
    }
}
