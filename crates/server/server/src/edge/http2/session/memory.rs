//! Keeps the [`Account`] of a session until it has shown a user.
//!
//! During a turn, the account only grows: by the input, which the socket counts, and by each new call.
//! After the turn, it is set to what the session still holds.

use super::Session;
use crate::backend::Backend;
use crate::edge::http2::head::{CallHead, Path};
use crate::edge::http2::slot::{CallState, Slot};
use crate::edge::memory::{CALL_BYTES, INPUT_FACTOR, PARTIAL_MESSAGE_BYTES, idle_bytes};
use crate::grpc::AuthToken;
use crate::service::auth::Account;
use driftless_http2::grpc::Encoding;
use driftless_http2::{ConnectionError, ErrorCode, RequestHead, StreamKey};
use std::sync::Arc;

const OUT_OF_MEMORY: ConnectionError = ConnectionError {
    code: ErrorCode::EnhanceYourCalm,
    reason: "too much memory before authentication",
};

pub(in crate::edge::http2) struct Memory {
    account: Arc<Account>,
    idle_bytes: usize,
    /// The last token that arrived before this member knew the users.
    unchecked: Option<AuthToken>,
}

impl Memory {
    pub(in crate::edge::http2) fn new(account: Arc<Account>, is_encrypted: bool) -> Self {
        Self { account, idle_bytes: idle_bytes(is_encrypted), unchecked: None }
    }
}

impl<B: Backend, Io, A, F> Session<B, Io, A, F> {
    /// Counts a new call. Fails if the connection must be closed.
    pub(super) fn count_call(
        &mut self,
        key: StreamKey,
        head: &RequestHead<CallHead>,
    ) -> Result<(), ConnectionError> {
        if self.memory.account.is_exempt() {
            return Ok(());
        }
        if let Some(token) = &head.fields.metadata.token {
            self.memory.unchecked = Some(token.clone());
        }
        self.exempt_user();
        let decompressed = match head.fields.path {
            Path::Method(method) if head.encoding == Encoding::Gzip => {
                self.services.auth().message_bytes_max(method)
            }
            _ => 0,
        };
        let held = CALL_BYTES + head.fields.held_bytes() + decompressed;
        self.slots[key].held_bytes = held;
        if self.memory.account.add(held) { Ok(()) } else { Err(OUT_OF_MEMORY) }
    }

    /// Counts part of the body of a request.
    pub(super) fn count_data(&mut self, key: StreamKey, bytes: usize, is_ended: bool) {
        if !self.memory.account.is_exempt() {
            let reserved = if is_ended { 0 } else { PARTIAL_MESSAGE_BYTES };
            let held = &mut self.slots[key].held_bytes;
            *held = held.saturating_add(INPUT_FACTOR * bytes).max(reserved);
        }
    }

    /// To be called after each turn.
    pub(super) fn count_memory(&mut self) {
        if self.memory.account.is_exempt() {
            return;
        }
        self.exempt_user();
        let calls = self.slots.iter().filter(|slot| !matches!(slot.state, CallState::Idle));
        // The lists of ready calls and of streams have grown with the slots.
        let slots =
            self.slots.capacity() * 2 * size_of::<Slot<F>>() + self.slots.len() * size_of::<F>();
        self.memory.account.set(
            self.memory.idle_bytes
                + slots
                + calls.map(|slot| slot.held_bytes).sum::<usize>()
                + self.memory.unchecked.as_ref().map_or(0, |token| token.as_str().len())
                + self.partial.capacity()
                + self.connection.held_bytes(),
        );
    }

    fn exempt_user(&mut self) {
        let Memory { account, unchecked, .. } = &mut self.memory;
        if !self.limits.operator_only && self.services.exempt_user(account, unchecked.as_ref()) {
            *unchecked = None;
        }
    }
}
