//! The node's own part of the replicated state, which the state machine stores with its state:
//! the sessions and the members.

use crate::apply::applied_members::AppliedMembers;
use crate::apply::sessions::Sessions;
use bytes::{BufMut, Bytes, BytesMut};
use driftless_codec::Versions;
use driftless_codec::wire::{DecodeError, Reader};

/// The format that members of the first release read. It is used until the cluster has agreed on a
/// version.
const FIRST: u8 = 2;
/// The first format, extended by the agreed versions.
const WITH_VERSIONS: u8 = 3;

/// No batch may be in progress, unless the arguments describe the state after it.
pub(crate) fn encode(sessions: &Sessions, applied_members: &AppliedMembers) -> Bytes {
    let mut out = BytesMut::new();
    let has_agreed = applied_members.agreed() != Versions::default();
    out.put_u8(if has_agreed { WITH_VERSIONS } else { FIRST });
    sessions.put(&mut out);
    applied_members.put(&mut out);
    out.freeze()
}

/// Decodes the result of [`encode`]. `None`: nothing was applied yet.
pub(crate) fn decode(sidecar: &Bytes) -> Result<Option<(Sessions, AppliedMembers)>, DecodeError> {
    if sidecar.is_empty() {
        return Ok(None);
    }
    let mut reader = Reader::new(sidecar.clone());
    let version = reader.u8("the version of the sidecar")?;
    if version != FIRST && version != WITH_VERSIONS {
        let what = "the version of the sidecar";
        return Err(DecodeError::Invalid { what, value: u64::from(version) });
    }
    let both = (
        Sessions::take(&mut reader)?,
        AppliedMembers::take(&mut reader, version == WITH_VERSIONS)?,
    );
    reader.end()?;
    Ok(Some(both))
}
