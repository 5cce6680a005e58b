//! The snapshots of a struct (`docs/contributors/typed-format.md`).

use crate::app::App;
use crate::encoding::{Summary, decode_strictly, encode_state, summarize};
use crate::entry::FORMAT;
use crate::failures::EncodingError;
use crate::failures::MemberError;
use crate::panics::catching;
use crate::replica::Replica;
use crate::stored::{Stored, decode, foreign, needs_newer_program};
use bytes::{Buf, BufMut, Bytes};
use serde::Serialize;

/// Follows a snapshot from before the initial state. Members of protocol 3 ignore it.
const NOT_BEGUN: &[u8] = b"\xc1\xc1not begun";

impl<A: App> Replica<A> {
    pub(crate) fn copy(&self) -> Self
    where
        A: Clone,
        A::Command: Clone,
    {
        let (agenda, sessions) = (self.agenda.clone(), self.sessions.clone());
        Self {
            agenda,
            sessions,
            addresses: self.addresses.clone(),
            app: self.app.clone(),
            failed_migration: None,
            ..*self
        }
    }

    /// The part that all members of one version have in common. The replies in the sessions may come
    /// from an earlier program.
    pub(crate) fn compared(&self) -> impl Serialize {
        (self.steps, &self.agenda, self.has_begun.then_some(&self.app))
    }

    pub(crate) fn encode(&self, expected_bytes: usize) -> Result<(Bytes, Summary), EncodingError> {
        let mut out = Vec::with_capacity(expected_bytes + expected_bytes / 4);
        out.put_u8(FORMAT);
        out.put_u32_le(A::VERSION);
        out.put_u32_le(self.version);
        let summary = encode_state(self, A::DROPPED_FIELDS, &mut out)?;
        if !self.has_begun {
            out.put_slice(NOT_BEGUN);
        }
        Ok((out.into(), summary))
    }

    pub(crate) fn decode(mut snapshot: &[u8]) -> Result<Self, MemberError> {
        let header = (snapshot.try_get_u8(), snapshot.try_get_u32_le(), snapshot.try_get_u32_le());
        let (Ok(FORMAT), Ok(writer), Ok(version)) = header else { return Err(foreign("snapshot")) };
        if version > A::VERSION {
            return Err(needs_newer_program("snapshot", version, A::VERSION));
        }
        Ok(decode::<A, Self>(Stored::Snapshot, snapshot, writer)?.restored(version, snapshot)?)
    }

    /// Decodes what [`Replica::encode`] has just returned, and fails unless it is the same state.
    pub(crate) fn decode_again(snapshot: &[u8], summary: Summary) -> Result<Self, EncodingError> {
        let mut rest = &snapshot[1 + size_of_val(&A::VERSION)..];
        let version = rest.get_u32_le();
        let replica = decode_strictly::<Self>(rest)?.restored(version, rest)?;
        if summarize(&replica)? != summary {
            return Err(EncodingError("it is decoded as another one".into()));
        }
        Ok(replica)
    }

    fn restored(mut self, version: u32, encoded: &[u8]) -> Result<Self, EncodingError> {
        self.version = version;
        self.has_begun = self.steps > 0 || !encoded.ends_with(NOT_BEGUN);
        self.sessions.after_restore();
        catching(|| self.app.after_restore()).map_err(|message| {
            EncodingError(format!("`after_restore` has panicked ({message}): fix it"))
        })?;
        Ok(self)
    }
}

/// Why a state gets no snapshot, with the remedy.
pub(crate) fn unstorable<A: App>(why: &EncodingError) -> EncodingError {
    let name = std::any::type_name::<A>();
    EncodingError(format!(
        "the state `{name}` cannot be stored: {why}; fix its types or their serde attributes"
    ))
}
