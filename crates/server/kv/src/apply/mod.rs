//! Executes commands. Each file adds the methods for one kind of command to the state.

mod alarms;
mod compact;
mod leases;
mod renewal;
mod response_size;
mod standby;
mod txn;

pub(crate) use compact::Pinned;
pub(crate) use txn::Reads;

use crate::auth::Caller;
use crate::command::Command;
use crate::encoding::DecodeError;
use crate::reply::{ApplyError, Reply, Response};
use crate::response_space::ResponseSpace;
use crate::store::StoreState;
use bytes::Bytes;
use driftless_machine::internal::KEPT_REPLY_BYTES_MAX;

/// A command, and the user who sent it.
pub(crate) type Decoded = Result<(Command, Option<Caller>), DecodeError>;

/// Stands for a reply that is too long to be kept for a retry.
static OMITTED_REPLY: [u8; KEPT_REPLY_BYTES_MAX + 1] = [0; KEPT_REPLY_BYTES_MAX + 1];

/// Returns the encoded reply. A long one is built only if a client of this member awaits it. Unless it
/// `measures_first`, a transaction writes although its response is too large, as old logs require.
pub(crate) fn apply(
    state: &mut StoreState,
    command: Decoded,
    is_awaited: bool,
    measures_first: bool,
) -> Bytes {
    let mut space = ResponseSpace::new(is_awaited);
    let reply = execute(state, command, &mut space, measures_first);
    if space.is_omitted() && reply.0.is_ok() {
        Bytes::from_static(&OMITTED_REPLY)
    } else {
        reply.encode()
    }
}

fn execute(
    state: &mut StoreState,
    command: Decoded,
    space: &mut ResponseSpace,
    measures_first: bool,
) -> Reply {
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
        Command::Put(put) => state.apply_put(&put, space).map(Response::Put),
        Command::DeleteRange(delete) => {
            Ok(Response::DeleteRange(state.apply_delete_range(&delete, space)))
        }
        Command::Txn(txn) => state.apply_txn(&txn, space, measures_first).map(Response::Txn),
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
        Command::Renew(renewal) => {
            state.renew(renewal);
            Ok(Response::Published)
        }
        Command::Standby(standby) => state.apply_standby(standby),
    })
}
