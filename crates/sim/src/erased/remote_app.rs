//! The interface between a typed state machine and its simulated clients and ports.

use crate::emitted::EventLog;
use crate::erased::machine::AnyReader;
use crate::random::Random;
use bytes::Bytes;
use driftless_node::codec::Versions;
use driftless_node::raft::NodeId;
use driftless_typed::{Admitted, CallError, ClientAddress, Cursor, Done, Origin, Provisional};

/// The operations of a typed state machine that the clients and the ports need.
pub(crate) trait RemoteApp {
    /// The next encoded command.
    fn command(&self, random: &mut Random) -> Bytes;
    fn admit(&self, command: &[u8], origin: Origin) -> Result<Admitted, CallError>;
    fn announced(&self, reader: &AnyReader, member: NodeId) -> Option<ClientAddress>;
    /// The result of every query: the number of commands and timers that the member has applied.
    fn count_steps(&self, reader: &AnyReader) -> Provisional<Bytes>;
    fn cursor(&self, reader: &AnyReader, topic: &[u8], after: Option<u64>) -> Cursor;
    fn with_events(&self, read: &mut dyn FnMut(&EventLog));
    /// A member has applied an agreement on these versions.
    fn observe_agreement(&self, agreed: Versions);
    /// Checks the result of a command. Returns the number of the step that has given its reply.
    fn judge(&self, done: &Done) -> Result<Option<u64>, String>;
}
