//! A workload without its type. It keeps the inputs and outputs of its model, and clients refer to them by number.

use crate::application::Host;
use crate::erased::machine::{AnyReader, downcast};
use crate::history::{History, Outcome};
use crate::linearizable::{Model, Verdict, check};
use crate::property::{Breach, Check, Property};
use crate::random::Random;
use crate::workload::{Ask, HistoryOf, Request, Workload};
use bytes::Bytes;
use driftless_node::Machine;
use driftless_node::log::memory::MemoryDisk;
use driftless_node::machine::StateMachine;
use driftless_node::raft::NodeId;

/// An input of the model. It lacks `Debug`, so that no message prints the number instead of the input.
#[derive(Clone, Copy)]
pub(crate) struct InputId(usize);

/// An output of the model.
#[derive(Clone, Copy)]
pub(crate) struct OutputId(usize);

/// The history of the clients of an [`AnyWorkload`].
pub(crate) type AnyHistory = History<InputId, OutputId>;

/// A workload of any type. [`Workload`] describes the methods of the same names.
pub(crate) trait AnyWorkload {
    fn machine(&mut self, member: NodeId) -> Box<dyn Machine>;
    fn use_disk(&mut self, machine: &mut dyn Machine, disk: &MemoryDisk);
    fn process_ends(&mut self, member: NodeId, loses_power: bool);
    fn disk_lost(&mut self, member: NodeId);
    fn next(&mut self, random: &mut Random) -> Request<InputId>;
    fn output(&mut self, input: InputId, reply: &Bytes) -> Result<OutputId, String>;
    fn read(&mut self, input: InputId, reader: &AnyReader) -> OutputId;
    fn application_interval_us(&self) -> Option<u64>;
    fn run_application(&mut self, host: Host<'_, AnyReader>) -> Result<Vec<(u64, Ask)>, String>;
    fn last_reads(&mut self) -> Vec<InputId>;
    fn digest(&self, machine: &mut dyn Machine) -> u64;
    fn examine(&self, reader: &AnyReader) -> Result<(), String>;

    /// The history must pass [`Workload::examine_history`], and be linearizable.
    fn check_history(&self, history: &AnyHistory) -> Check;
    fn describe_input(&self, input: InputId) -> String;
    fn describe_output(&self, output: OutputId) -> String;
}

pub(crate) fn erase_workload<'a, M: StateMachine>(
    workload: impl Workload<M> + 'a,
) -> Box<dyn AnyWorkload + 'a> {
    Box::new(Numbered { workload, inputs: Vec::new(), outputs: Vec::new() })
}

struct Numbered<M: StateMachine, W: Workload<M>> {
    workload: W,
    inputs: Vec<<W::Model as Model>::Input>,
    outputs: Vec<<W::Model as Model>::Output>,
}

impl<M: StateMachine, W: Workload<M>> Numbered<M, W> {
    fn add_input(&mut self, input: <W::Model as Model>::Input) -> InputId {
        self.inputs.push(input);
        InputId(self.inputs.len() - 1)
    }

    fn add_output(&mut self, output: <W::Model as Model>::Output) -> OutputId {
        self.outputs.push(output);
        OutputId(self.outputs.len() - 1)
    }

    /// Replaces the numbers in a history by their inputs and outputs.
    fn resolve(&self, numbered: &AnyHistory) -> HistoryOf<M, W> {
        let mut history = History::new();
        for operation in numbered.operations() {
            let input = self.inputs[operation.input.0].clone();
            let id = history.invoke(operation.client, input, operation.invoked_ns);
            match operation.outcome {
                Outcome::Returned { at_ns, output } => {
                    history.respond(id, self.outputs[output.0].clone(), at_ns);
                }
                Outcome::Refused => history.refuse(id),
                Outcome::Unknown => {}
            }
        }
        history
    }
}

impl<M: StateMachine, W: Workload<M>> AnyWorkload for Numbered<M, W> {
    fn machine(&mut self, member: NodeId) -> Box<dyn Machine> {
        Box::new(self.workload.machine(member))
    }

    fn use_disk(&mut self, machine: &mut dyn Machine, disk: &MemoryDisk) {
        self.workload.use_disk(downcast(machine), disk);
    }

    fn process_ends(&mut self, member: NodeId, loses_power: bool) {
        self.workload.process_ends(member, loses_power);
    }

    fn disk_lost(&mut self, member: NodeId) {
        self.workload.disk_lost(member);
    }

    fn next(&mut self, random: &mut Random) -> Request<InputId> {
        let Request { input, ask } = self.workload.next(random);
        Request { input: self.add_input(input), ask }
    }

    fn output(&mut self, input: InputId, reply: &Bytes) -> Result<OutputId, String> {
        let output = self.workload.output(&self.inputs[input.0], reply)?;
        Ok(self.add_output(output))
    }

    fn read(&mut self, input: InputId, reader: &AnyReader) -> OutputId {
        let output = self.workload.read(&self.inputs[input.0], reader.downcast());
        self.add_output(output)
    }

    fn application_interval_us(&self) -> Option<u64> {
        self.workload.application_interval_us()
    }

    fn run_application(&mut self, host: Host<'_, AnyReader>) -> Result<Vec<(u64, Ask)>, String> {
        let Host { member, run, now_us, world_us, leading_term, reader, results } = host;
        let reader = reader.downcast();
        let host = Host { member, run, now_us, world_us, leading_term, reader, results };
        self.workload.run_application(host)
    }

    fn last_reads(&mut self) -> Vec<InputId> {
        self.workload.last_reads().into_iter().map(|input| self.add_input(input)).collect()
    }

    fn digest(&self, machine: &mut dyn Machine) -> u64 {
        self.workload.digest(downcast(machine))
    }

    fn examine(&self, reader: &AnyReader) -> Result<(), String> {
        self.workload.examine(reader.downcast())
    }

    fn check_history(&self, history: &AnyHistory) -> Check {
        let history = self.resolve(history);
        self.workload
            .examine_history(&history)
            .map_err(|why| Breach::new(Property::Machine, why))?;

        let why = match check(&self.workload.model(), &history) {
            Verdict::Linearizable => return Ok(()),
            Verdict::Violation(violation) => violation.to_string(),
            Verdict::Undecided { key, configurations } => format!(
                "the history of {key:?} has too many concurrent operations to be checked \
                 ({configurations} configurations): let requests meet less often"
            ),
        };
        Err(Breach::new(Property::Linearizable, why))
    }

    fn describe_input(&self, input: InputId) -> String {
        format!("{:?}", self.inputs[input.0])
    }

    fn describe_output(&self, output: OutputId) -> String {
        format!("{:?}", self.outputs[output.0])
    }
}
