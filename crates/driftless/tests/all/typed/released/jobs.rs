//! The application that wrote `checks/released/typed`: a job queue with delays and leases. Its types and
//! its `apply` must not change, because the archives contain its snapshots and commands.

use driftless::{App, Bytes, Context, Queries, TimerId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[expect(clippy::struct_field_names, reason = "the archives contain these names")]
pub(super) struct Jobs {
    pub(super) last_id: u64,
    pub(super) jobs: BTreeMap<u64, Job>,
    pub(super) ready: VecDeque<u64>,
    pub(super) finished_by: HashMap<String, u64>,
    pub(super) workers: HashSet<String>,
    pub(super) cancelled: u64,
    pub(super) budget_spent: u128,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Task {
    pub(super) title: String,
    pub(super) payload: Bytes,
    pub(super) weight: f64,
    pub(super) priority: i8,
    pub(super) budget: u128,
    pub(super) from: Option<IpAddr>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Job {
    pub(super) task: Task,
    pub(super) added: SystemTime,
    pub(super) attempts: u32,
    pub(super) phase: Phase,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Phase {
    Delayed { due: Duration, timer: TimerId },
    Ready { since: Duration },
    Claimed { worker: String, token: u64, timer: TimerId },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Command {
    Add(Task),
    AddLater(Duration, Task),
    Claim {
        worker: String,
        lease: Duration,
    },
    Finish {
        id: u64,
        token: u64,
    },
    Cancel(u64),
    /// Sent by timers: a delay or a lease has ended.
    Wake(u64),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Reply {
    Added(u64),
    Claimed { id: u64, token: u64, task: Task },
    Finished,
    Cancelled { had_timer: bool },
    Nothing,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Query {
    Counts,
    Job(u64),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Answer {
    Counts(Counts),
    Job(Option<Job>),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Counts {
    pub(super) delayed: u64,
    pub(super) ready: u64,
    pub(super) claimed: u64,
    pub(super) finished: u64,
    pub(super) cancelled: u64,
}

impl Jobs {
    pub(super) fn counts(&self) -> Counts {
        let finished = self.finished_by.values().sum();
        let mut counts = Counts { finished, cancelled: self.cancelled, ..Counts::default() };
        for job in self.jobs.values() {
            match job.phase {
                Phase::Delayed { .. } => counts.delayed += 1,
                Phase::Ready { .. } => counts.ready += 1,
                Phase::Claimed { .. } => counts.claimed += 1,
            }
        }
        counts
    }

    /// Every job is in one place.
    pub(super) fn is_sound(&self) -> bool {
        let Counts { delayed, ready, claimed, finished, cancelled } = self.counts();
        let is_ready =
            |id| self.jobs.get(id).is_some_and(|job| matches!(job.phase, Phase::Ready { .. }));
        delayed + ready + claimed + finished + cancelled == self.last_id
            && self.ready.len() as u64 == ready
            && self.ready.iter().all(is_ready)
    }

    fn insert(&mut self, task: Task, phase: Phase, added: SystemTime) -> Reply {
        self.last_id += 1;
        self.jobs.insert(self.last_id, Job { task, added, attempts: 0, phase });
        Reply::Added(self.last_id)
    }
}

impl App for Jobs {
    type Command = Command;
    type Reply = Reply;

    fn apply(&mut self, command: Command, context: &mut Context<Self>) -> Reply {
        match command {
            Command::Add(task) => {
                self.ready.push_back(self.last_id + 1);
                self.insert(task, Phase::Ready { since: context.elapsed() }, context.now())
            }
            Command::AddLater(delay, task) => {
                let timer = context.after(delay, Command::Wake(self.last_id + 1));
                let due = context.elapsed().saturating_add(delay);
                self.insert(task, Phase::Delayed { due, timer }, context.now())
            }
            Command::Claim { worker, lease } => {
                let Some(id) = self.ready.pop_front() else { return Reply::Nothing };
                let job = self.jobs.get_mut(&id).expect("a ready job exists");
                let (token, timer) = (context.random(), context.after(lease, Command::Wake(id)));
                self.workers.insert(worker.clone());
                job.attempts += 1;
                job.phase = Phase::Claimed { worker, token, timer };
                Reply::Claimed { id, token, task: job.task.clone() }
            }
            Command::Finish { id, token } => match self.jobs.get(&id) {
                Some(Job {
                    phase: Phase::Claimed { worker, token: held, timer }, task, ..
                }) if *held == token => {
                    context.cancel(*timer);
                    *self.finished_by.entry(worker.clone()).or_default() += 1;
                    self.budget_spent = self.budget_spent.saturating_add(task.budget);
                    self.jobs.remove(&id);
                    Reply::Finished
                }
                _ => Reply::Nothing,
            },
            Command::Cancel(id) => {
                let Some(job) = self.jobs.remove(&id) else { return Reply::Nothing };
                self.cancelled += 1;
                self.ready.retain(|other| *other != id);
                let had_timer = match job.phase {
                    Phase::Delayed { timer, .. } | Phase::Claimed { timer, .. } => {
                        context.cancel(timer)
                    }
                    Phase::Ready { .. } => false,
                };
                Reply::Cancelled { had_timer }
            }
            Command::Wake(id) => {
                if let Some(job) = self.jobs.get_mut(&id) {
                    job.phase = Phase::Ready { since: context.elapsed() };
                    self.ready.push_back(id);
                }
                Reply::Nothing
            }
        }
    }

    fn check(command: &Command) -> Result<(), String> {
        match command {
            Command::Add(task) | Command::AddLater(_, task) if task.title.is_empty() => {
                Err("a job needs a title".into())
            }
            Command::Wake(_) => Err("only timers wake jobs".into()),
            _ => Ok(()),
        }
    }

    fn frees_space(command: &Command) -> bool {
        matches!(command, Command::Finish { .. } | Command::Cancel(_))
    }
}

impl Queries for Jobs {
    type Query = Query;
    type Answer = Answer;

    fn query(&self, query: Query) -> Answer {
        match query {
            Query::Counts => Answer::Counts(self.counts()),
            Query::Job(id) => Answer::Job(self.jobs.get(&id).cloned()),
        }
    }
}
