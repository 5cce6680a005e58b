//! Passes events to the node of a single member, and executes its actions.

use crate::engine::event::{Input, SimEvent, SingleWork, ToProcess};
use crate::engine::network::Process;
use crate::property::Check;
use crate::system::{APPLY_RETRY_US, System};
use driftless_node::{Action, Event, StopReason};

impl System<'_> {
    pub(super) fn pass_to_single(&mut self, process: Process, input: Input) -> Check {
        let event = match input {
            Input::Accepted(link) => Event::Accepted { link },
            Input::Connected { link, peer } => Event::Connected { link, peer },
            Input::Frame { link, frame, number } => {
                self.cluster.observe_arrival(number);
                Event::Frame { link, frame }
            }
            Input::Closed(link) => Event::Closed { link },
            Input::Request(_, request) => Event::Client(request),
            Input::LeaderReply { to, reply, .. } => Event::LeaderReply { to, reply: Ok(reply) },
        };
        self.handle(process, event)
    }

    pub(super) fn wake_single(&mut self, process: Process) -> Check {
        self.handle(process, Event::Wake)
    }

    pub(super) fn flush_single(&mut self, process: Process) -> Check {
        let actions = self.cluster.flush_node(process);
        self.after_step(process, actions)
    }

    pub(super) fn do_single_work(&mut self, process: Process, work: SingleWork) -> Check {
        let event = match work {
            SingleWork::Apply if self.clients.blocks_apply(self.cluster.main_replica(process)) => {
                self.cluster.after(APPLY_RETRY_US, SimEvent::single(process, work));
                None
            }
            SingleWork::Apply => self.cluster.apply(process)?,
            SingleWork::LogIdle => {
                let outcome = self.cluster.log_idle(process);
                self.result_of(process, outcome)
            }
            SingleWork::SnapshotWork => {
                let outcome = self.cluster.snapshot_work(process)?;
                self.result_of(process, outcome)
            }
            SingleWork::EarlyResult(event) => Some(*event),
            SingleWork::LogWork => return self.complete_log_batch(process),
            SingleWork::Compare => return self.continue_comparison(process),
        };
        event.map_or(Ok(()), |event| self.handle(process, event))
    }

    fn handle(&mut self, process: Process, event: Event) -> Check {
        let actions = self.cluster.step_node(process, event);
        self.after_step(process, actions)?;
        self.flush_soon(process)
    }

    fn complete_log_batch(&mut self, process: Process) -> Check {
        let outcome = self.cluster.log_work(process)?;
        let Some((done, waits)) = self.result_of(process, outcome) else { return Ok(()) };
        for what in done {
            if self.cluster.record_log_result(process, &what) {
                self.handle(process, Event::Log(what))?;
            }
        }
        self.cluster.continue_log_work(process, waits);
        Ok(())
    }

    fn continue_comparison(&mut self, process: Process) -> Check {
        let outcome = self.cluster.compare(process);
        let Some(actions) = self.result_of(process, outcome) else { return Ok(()) };
        self.after_step(process, actions)?;
        self.deliver(process, ToProcess::Flush)
    }

    /// Checks the state of the node after a step, and executes its actions.
    fn after_step(&mut self, process: Process, actions: Vec<Action>) -> Check {
        let replica = self.cluster.main_replica(process);
        self.check_step(replica)?;
        let mut stop = None;
        for action in actions {
            match action {
                Action::Log(job) => self.cluster.queue_log_job(process, job)?,
                Action::Apply(job) => self.cluster.queue_apply_job(process, job)?,
                Action::Snapshot(job) => self.cluster.queue_snapshot_job(process, job),
                Action::Write { link, frame } => self.cluster.write(process, link, &frame)?,
                Action::Close { link } => self.cluster.close(process, link),
                Action::Dial { peer, address } | Action::LookUp { own: peer, address } => {
                    self.cluster.on_dial_request(process, peer, &address);
                }
                Action::HangUp { peer } => self.cluster.on_hang_up(process, peer),
                // The refusals that follow must not hide this cause.
                Action::Stop(reason @ StopReason::MachineFailed { .. }) => {
                    return self.on_stop(process, &reason);
                }
                Action::Stop(reason) => stop = Some(reason),
                action => self.notify(replica, action)?,
            }
        }
        match stop {
            Some(reason) => self.on_stop(process, &reason)?,
            None => self.cluster.schedule_wake(process),
        }
        Ok(())
    }
}
