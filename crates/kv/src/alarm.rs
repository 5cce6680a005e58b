//! Alarms that clients raise. As in etcd, they are replicated, and refuse writes until they are disarmed.

use crate::command::Command;
use crate::encoding::{DecodeError, Decoder, Encoder};
use crate::lease::LeaseCommand;
use crate::reader::Reader;
use crate::reply::{ApplyError, Response};
use crate::store::StoreState;

/// An alarm. It concerns the whole cluster, whichever member it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Alarm {
    /// What it reports.
    pub kind: AlarmKind,
    /// Any number: clients also use 0.
    pub member: u64,
}

/// What an alarm reports.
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

impl Reader {
    /// The alarms that clients have raised.
    #[doc(hidden)]
    pub fn alarms(&self) -> Vec<Alarm> {
        self.shared().state.read().alarms.iter().copied().collect()
    }
}

impl StoreState {
    pub(crate) fn apply_alarm(&mut self, alarm: Alarm, is_raised: bool) -> Response {
        let was_raised =
            if is_raised { !self.alarms.insert(alarm) } else { self.alarms.remove(&alarm) };
        Response::Alarm { was_raised }
    }

    /// Refuses what etcd refuses (`server/etcdserver/apply/capped.go` and `corrupt.go`).
    pub(crate) fn check_alarms(&self, command: &Command) -> Result<(), ApplyError> {
        // The set is sorted by kind, and `Corrupt` refuses more.
        let Some(Alarm { kind, .. }) = self.alarms.last() else { return Ok(()) };
        let needs_space = match command {
            Command::Put(_) | Command::Lease(LeaseCommand::Grant { .. }) => true,
            Command::Txn(txn) => txn.puts(),
            Command::DeleteRange(_)
            | Command::Compact(_)
            | Command::Lease(LeaseCommand::Revoke { .. }) => false,
            _ => return Ok(()),
        };
        match kind {
            AlarmKind::Corrupt => Err(ApplyError::Corrupt),
            AlarmKind::NoSpace if needs_space => Err(ApplyError::NoSpace),
            AlarmKind::NoSpace => Ok(()),
        }
    }
}
