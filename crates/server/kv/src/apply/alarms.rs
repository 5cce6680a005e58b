//! Raises and disarms alarms, and refuses commands while an alarm is raised.

use crate::alarm::{Alarm, AlarmKind};
use crate::command::Command;
use crate::lease::LeaseCommand;
use crate::reply::{ApplyError, Response};
use crate::store::StoreState;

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
