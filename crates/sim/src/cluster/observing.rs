//! Reports the events of a simulation to its [`Observer`](crate::Observer), if it has an observer.

use crate::cluster::Cluster;
use crate::cluster::member::SimMember;
use crate::cluster::observed::OuterState;
use crate::cluster::running::Running;
use crate::engine::event::Phase;
use crate::engine::network::{ConnectionId, End, Process};
use crate::observer::{EventKind, MemberView, Observation, StepInput};
use crate::scenario::{Fault, Target};
use bytes::Bytes;
use driftless_node::{Action, LogJob};

impl Cluster<'_> {
    /// Reports something to the observer, if the run is observed.
    pub(crate) fn observe(&mut self, what: Observation<'_>) {
        if let Some(observing) = &mut self.observing {
            observing.observer.observe(self.now, what);
        }
    }

    /// Writes a line to the event log, and reports it to the observer, if there are any.
    pub(crate) fn announce(&mut self, kind: EventKind, what: impl FnOnce() -> String) {
        if self.observing.is_none() {
            return self.log(what);
        }
        let text = what();
        self.log(|| text.clone());
        self.observe(Observation::Event { kind, text });
    }

    /// Reports a fault that begins, with the member that it affects.
    pub(crate) fn observe_fault(&mut self, mut fault: Fault) {
        if !self.is_observed() {
            return;
        }
        if let Some(target) = fault.target_mut() {
            *target = Target::Member(self.resolve_target(*target).0);
        }
        self.observe(Observation::Event { kind: EventKind::Fault, text: fault.to_string() });
    }

    /// Reports a step of a node, before its actions are executed.
    pub(super) fn observe_step(&mut self, process: Process, input: StepInput, actions: &[Action]) {
        let Some(observing) = &mut self.observing else { return };
        let Some(member) = self.members.get_mut(&process.member) else { return };
        let Some(single) = member.running.as_mut().and_then(Running::as_single_mut) else { return };
        let notes = single.node.take_notes();
        let input = match input {
            StepInput::Frame(_) => StepInput::Frame(observing.arriving.take()),
            input => input,
        };
        let record = |action| match action {
            &Action::Log(LogJob::Append { ticket, ref record }) => Some((ticket, record)),
            _ => None,
        };
        let records = actions.iter().filter_map(record).collect();
        let step = Observation::Step { member: member.view(), input, notes, records };
        observing.observer.observe(self.now, step);
    }

    /// Reports a frame that was written to a connection.
    pub(super) fn observe_frame(
        &mut self,
        id: ConnectionId,
        reader: End,
        number: u64,
        frame: &Bytes,
    ) {
        let Some(observing) = &mut self.observing else { return };
        let Some(connection) = self.network.get(id) else { return };
        let member = |end: End| connection.process[end as usize].member;
        observing.frames.insert(number, None);
        let sent = Observation::Frame {
            number,
            from: member(reader.other()),
            to: member(reader),
            frame,
            arrives_at_us: connection.towards[reader as usize].last_due(),
        };
        observing.observer.observe(self.now, sent);
    }

    /// A frame is about to be processed.
    pub(crate) fn observe_arrival(&mut self, number: Option<u64>) {
        if let Some(observing) = &mut self.observing {
            observing.arriving = number;
            if let Some(number) = number {
                observing.frames.remove(&number);
            }
        }
    }

    /// A frame arrived at a paused process.
    pub(super) fn observe_waiting_frame(&mut self, process: Process, number: Option<u64>) {
        if let (Some(observing), Some(number)) = (&mut self.observing, number) {
            observing.frames.insert(number, Some(process));
        }
    }

    /// Reports what an event has changed outside of the nodes.
    pub(crate) fn observe_changes(&mut self) {
        // The final checks stop all members.
        if self.phase == Phase::Ended {
            return;
        }
        let Some(observing) = &mut self.observing else { return };
        let (now, members) = (self.now, &self.members);
        for member in members.values() {
            let view = member.view();
            let state = OuterState {
                process: member.process(),
                is_paused: view.is_paused,
                is_removed: view.is_removed,
                has_lost_data: view.has_lost_data,
                disk_slowness: view.disk_slowness,
                clock: view.clock,
            };
            if observing.members.insert(member.id, state) != Some(state) {
                observing.observer.observe(now, Observation::Member(view));
            }
        }
        if !self.network.cut_directions().eq(observing.cut.iter().copied()) {
            observing.cut = self.network.cut_directions().collect();
            observing.observer.observe(now, Observation::Cut(&observing.cut));
        }
        let is_running = |process: Process| {
            members.get(&process.member).and_then(SimMember::process) == Some(process)
        };
        for number in observing.take_lost_frames(&self.network, is_running) {
            observing.observer.observe(now, Observation::FrameLost(number));
        }
    }
}

impl SimMember {
    fn view(&self) -> MemberView<'_> {
        let running = self.running.as_ref();
        MemberView {
            id: self.id,
            node: running.map(Running::node),
            is_paused: running.is_some_and(|running| running.paused),
            is_removed: self.is_removed,
            has_lost_data: self.lost.is_some(),
            hard_state: self.durable.hard_state(),
            log: self.durable.log_terms(),
            pending_records: self.durable.pending_count(),
            disk_slowness: self.disk_slowness,
            clock: self.clock,
        }
    }
}
