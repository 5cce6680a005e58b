//! Alarms that clients raise. As in etcd, they are replicated, and refuse writes until they are disarmed.

use crate::encoding::{DecodeError, Decoder, Encoder};

/// An alarm. It concerns the whole cluster, whichever member it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Alarm {
    /// The condition that the alarm reports.
    pub kind: AlarmKind,
    /// Any number: clients also use 0.
    pub member: u64,
}

/// The condition that an alarm reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AlarmKind {
    /// Puts and new leases are refused.
    NoSpace,
    /// Writes, compactions, and the granting and revoking of leases are refused.
    Corrupt,
}

impl Alarm {
    pub(crate) fn encode(self, out: &mut Encoder) {
        out.u8(u8::from(self.kind == AlarmKind::Corrupt));
        out.u64(self.member);
    }

    pub(crate) fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let kind = if input.bool()? { AlarmKind::Corrupt } else { AlarmKind::NoSpace };
        Ok(Self { kind, member: input.u64()? })
    }
}
