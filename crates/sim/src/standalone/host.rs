//! A standalone host.

use super::opaque::Opaque;
use super::{Launch, Standalone, failed};
use crate::property::Breach;
use driftless_host::{
    Files, HostAction, HostCore, HostEvent, LogPort, LogTask, METADATA_GROUP, Settings,
};
use driftless_node::Node;
use driftless_node::log::Log;
use driftless_node::raft::{GroupId, Time};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(crate) struct StandaloneHost {
    pub(crate) core: HostCore,
    pub(crate) machines: BTreeMap<GroupId, Opaque>,
    events: Vec<HostEvent>,
    log: LogPort,
    log_tasks: Vec<LogTask>,
    sync_us: u64,
    /// When the log finishes its tasks, if it has any.
    synced_at: Option<Time>,
}

impl StandaloneHost {
    pub(crate) fn start(launch: Launch) -> Result<Self, Breach> {
        let files = Files::open(launch.disk).map_err(failed)?;
        let (log, stored) =
            LogPort::new(Log::open(files.for_log(), None, launch.log_options).map_err(failed)?);
        let settings = Settings {
            options: launch.options,
            factory: Arc::new(|_, _| Some(Box::new(Opaque::default()))),
            machines: Vec::new(),
            problem: Arc::new(|| None),
            client_address: String::new(),
            adds_itself: launch.adds_itself,
            waking_max: 256,
            throttle: Arc::new(|frozen| frozen),
        };
        Ok(Self {
            core: HostCore::new(settings, files, stored, launch.moment).map_err(failed)?,
            machines: BTreeMap::new(),
            events: Vec::new(),
            log,
            log_tasks: Vec::new(),
            sync_us: launch.sync_us,
            synced_at: None,
        })
    }
}

impl Standalone for StandaloneHost {
    fn receive(&mut self, event: HostEvent) {
        self.events.push(event);
    }

    fn due_at(&self) -> Time {
        let deadline = if self.events.is_empty() { self.core.deadline() } else { Time(0) };
        self.synced_at.map_or(deadline, |synced_at| synced_at.min(deadline))
    }

    fn turn(&mut self, now: Time) -> Vec<HostAction> {
        for event in self.events.drain(..) {
            self.core.handle(now, event);
        }
        let mut actions = Vec::new();
        self.core.flush(now, Duration::ZERO, &mut actions);

        let mut remaining = Vec::new();
        for action in actions {
            match action {
                HostAction::Log(task) => {
                    self.log_tasks.push(task);
                    self.synced_at.get_or_insert(now.after(self.sync_us));
                }
                HostAction::Run(job) => {
                    self.events.push(HostEvent::Done { done: Box::new(job.run()), busy_us: 0 });
                }
                HostAction::Started(group, reader) => {
                    self.machines
                        .insert(group, *reader.downcast().expect("the factory has returned it"));
                }
                action => remaining.push(action),
            }
        }

        if self.synced_at.is_none_or(|synced_at| synced_at <= now) {
            let had_tasks = self.synced_at.take().is_some();
            let report = self.log.run(&mut self.log_tasks).report;
            if had_tasks || !report.done.is_empty() {
                self.events.push(HostEvent::Log(report));
            }
        }
        remaining
    }

    fn node(&self) -> &Node {
        self.core.node(METADATA_GROUP).expect("the metadata group's member is never erased")
    }
}
