//! The part of a simulation that depends on the state machine: its clients.

use crate::application::Host;
use crate::history::History;
use crate::linearizable::Model;
use crate::random::{Random, hash_bytes};
use bytes::Bytes;
use driftless_node::log::memory::MemoryDisk;
use driftless_node::machine::{Snapshot, StateMachine};
use driftless_node::raft::NodeId;

/// Clients of a state machine, and the model against which their histories are checked.
///
/// Implement it to simulate a [`StateMachine`] that works on bytes. This workload writes and reads a
/// single register. `Machine` is the state machine of `examples/registers`, and `write_command`
/// encodes a command for it.
///
/// ```
/// # #[path = "../tests/all/support/mod.rs"] mod registers;
/// # use registers::Machine;
/// # fn write_command(value: u64) -> Bytes { [&[0; 10][..], &value.to_le_bytes()].concat().into() }
/// use bytes::Bytes;
/// use driftless_node::raft::NodeId;
/// use driftless_sim::random::Random;
/// use driftless_sim::register::{Access, Registers, Seen, Verb};
/// use driftless_sim::{Ask, Scenario, Request, Workload, World};
///
/// type Input = Access<usize, u64>;
/// const READ: Input = Access { key: 0, verb: Verb::Read };
///
/// struct Writers {
///     last_value: u64,
/// }
///
/// impl Workload<Machine> for Writers {
///     type Model = Registers<usize, u64>;
///
///     fn model(&self) -> Self::Model {
///         Registers::new(0)
///     }
///
///     fn machine(&mut self, _member: NodeId) -> Machine {
///         Machine::default()
///     }
///
///     fn next(&mut self, random: &mut Random) -> Request<Input> {
///         if random.chance(1, 2) {
///             return Request { input: READ, ask: Ask::Read };
///         }
///         self.last_value += 1;
///         let input = Access { key: 0, verb: Verb::Write(self.last_value) };
///         Request { input, ask: Ask::Command(write_command(self.last_value)) }
///     }
///
///     fn output(&mut self, _input: &Input, _reply: &Bytes) -> Result<Seen<u64>, String> {
///         Ok(Seen::Written)
///     }
///
///     fn read(&self, input: &Input, machine: &Machine) -> Seen<u64> {
///         Seen::Value(machine.value(input.key))
///     }
///
///     fn last_reads(&self) -> Vec<Input> {
///         vec![READ]
///     }
/// }
///
/// assert_eq!(World::of_scenario(Scenario::draw(7), Writers { last_value: 0 }).run().failure, None);
/// ```
pub trait Workload<M: StateMachine> {
    /// The sequential specification of the machine.
    type Model: Model;

    /// The model.
    fn model(&self) -> Self::Model;

    /// A machine for `member`, whose process starts. A machine in memory is new each time; a machine
    /// with a disk finds its data there.
    fn machine(&mut self, member: NodeId) -> M;

    /// Offers the simulated disk of a single member to its new machine, which shares its faults with the log.
    #[doc(hidden)]
    fn use_disk(&mut self, machine: &mut M, disk: &MemoryDisk) {
        let _ = (machine, disk);
    }

    /// The process of `member` ends without a shutdown, and its machine is dropped next. A machine with
    /// a disk must write nothing from now on. If the member `loses_power`, unsynced writes may be lost.
    fn process_ends(&mut self, member: NodeId, loses_power: bool) {
        let _ = (member, loses_power);
    }

    /// The disk of `member` was lost, or replaced by an old copy: a machine that keeps data
    /// there has lost it.
    fn disk_lost(&mut self, member: NodeId) {
        let _ = member;
    }

    /// The next request of a client. Use few keys, so that requests conflict, and make every
    /// command unique, so that a command that is applied twice is detected.
    fn next(&mut self, random: &mut Random) -> Request<<Self::Model as Model>::Input>;

    /// Translates `reply` into an output of the model, or explains why it is not a valid reply
    /// to `input`.
    fn output(
        &mut self,
        input: &<Self::Model as Model>::Input,
        reply: &Bytes,
    ) -> Result<<Self::Model as Model>::Output, String>;

    /// Serves a read from a machine that is up to date.
    fn read(
        &self,
        input: &<Self::Model as Model>::Input,
        reader: &M::Reader,
    ) -> <Self::Model as Model>::Output;

    /// How often the application on each member runs, in microseconds of simulation time. `None`:
    /// there is none.
    fn application_interval_us(&self) -> Option<u64> {
        None
    }

    /// Runs the application on a member, which can propose commands and read like a client. Returns
    /// its requests with their numbers, or explains what is wrong with the state of the member.
    fn run_application(&mut self, host: Host<'_, M::Reader>) -> Result<Vec<(u64, Ask)>, String> {
        let _ = host;
        Ok(Vec::new())
    }

    /// Reads that together cover the whole state; sent to every member at the end.
    fn last_reads(&self) -> Vec<<Self::Model as Model>::Input>;

    /// A hash of the machine's whole state, by which members are compared at the end. The
    /// default hashes the snapshot; override it if equal states may have different snapshots.
    fn digest(&self, machine: &mut M) -> u64 {
        hash_bytes(&frozen_bytes(machine))
    }

    /// Checks a machine at the end, in addition to the model.
    fn examine(&self, reader: &M::Reader) -> Result<(), String> {
        let _ = reader;
        Ok(())
    }

    /// Checks the clients' history at the end, in addition to the model.
    fn examine_history(&self, history: &HistoryOf<M, Self>) -> Result<(), String> {
        let _ = history;
        Ok(())
    }
}

/// The history of a workload's clients.
pub type HistoryOf<M, W> = History<
    <<W as Workload<M>>::Model as Model>::Input,
    <<W as Workload<M>>::Model as Model>::Output,
>;

/// A request of a client.
#[derive(Clone, Debug)]
pub struct Request<I> {
    /// The request, as an input of the model.
    pub input: I,
    /// The request to the node.
    pub ask: Ask,
}

/// A request to a node.
#[derive(Clone, Debug)]
pub enum Ask {
    /// Replicate and apply this command.
    Command(Bytes),
    /// A linearizable read: [`Workload::read`] serves it when the node allows it.
    Read,
}

/// The machine's complete state, as its snapshot encodes it.
pub(crate) fn frozen_bytes(machine: &mut dyn driftless_node::Machine) -> Vec<u8> {
    read_all(machine.snapshot())
}

pub(crate) fn read_all(mut frozen: Box<dyn Snapshot>) -> Vec<u8> {
    let mut bytes = Vec::new();
    loop {
        let before = bytes.len();
        if let Err(error) = frozen.read_chunk(64 << 10, &mut bytes) {
            panic!("{error}");
        }
        if bytes.len() == before {
            return bytes;
        }
    }
}
