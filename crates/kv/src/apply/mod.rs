//! Executes commands. Each file adds the methods for one kind of command to the state.

mod alarms;
mod compact;
mod leases;
mod standby;
mod txn;

pub(crate) use compact::Pinned;
pub(crate) use txn::Reads;

use crate::auth::Caller;
use crate::command::Command;
use crate::encoding::DecodeError;
use crate::reply::{ApplyError, Reply, Response};
use crate::store::StoreState;

/// A command, and the user who sent it.
pub(crate) type Decoded = Result<(Command, Option<Caller>), DecodeError>;

pub(crate) fn apply(state: &mut StoreState, command: Decoded) -> Reply {
    let Ok((command, caller)) = command else {
        return Reply(Err(ApplyError::Malformed));
    };
    if let Err(error) = state.check_command(caller.as_ref(), &command) {
        return Reply(Err(error.into()));
    }
    if let Some(refused) = state.refuse_as_standby(&command) {
        return Reply(refused);
    }
    if let Err(error) = state.check_alarms(&command) {
        return Reply(Err(error));
    }
    Reply(match command {
        Command::Put(put) => state.apply_put(&put).map(Response::Put),
        Command::DeleteRange(delete) => {
            Ok(Response::DeleteRange(state.apply_delete_range(&delete)))
        }
        Command::Txn(txn) => state.apply_txn(&txn).map(Response::Txn),
        Command::Compact(compact) => state.compact(compact.revision).map(Response::Compact),
        Command::Publish(attributes) => {
            state.members.insert(attributes.id, attributes);
            Ok(Response::Published)
        }
        Command::Declare { id, intent } => {
            state.declare(id, intent);
            Ok(Response::Published)
        }
        Command::Lease(lease) => state.apply_lease(&lease),
        Command::Auth(command) => match state.auth.apply(command) {
            Ok(()) => Ok(Response::Auth { revision: state.revision }),
            Err(error) => Err(error.into()),
        },
        Command::Alarm { alarm, is_raised } => Ok(state.apply_alarm(alarm, is_raised)),
        Command::Standby(standby) => state.apply_standby(standby),
    })
}
