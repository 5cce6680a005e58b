//! Decides how a process without data starts, from the answers of the initial members (ADR 17).
//!
//! A bootstrap has two phases. An initial member first marks its directory, once all others have said that they know of
//! no cluster. It creates its log once all others have their marks. So a cluster never lists a member that has neither
//! a mark nor a log, unless that member has lost its disk. A joining member likewise stores its ID before it is added.

use crate::admin::marks::Intent;
use crate::net::inquiry::{Answer, EmptyProcess, MemberView, Stage, Standing};
use driftless_url::share_address;
use std::collections::BTreeMap;

/// The facts about the process that starts.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "these facts are independent")]
pub(super) struct Applicant {
    pub(super) address: String,
    pub(super) initial: BTreeMap<u64, String>,
    pub(super) intent: Option<Intent>,
    /// Whether the operator has run `driftless app replace-disk`.
    pub(super) is_marked_as_replacement: bool,
    /// Whether the program has called `Builder::replace_lost_disk`.
    pub(super) replaces_lost_disk: bool,
    /// Whether the operator has run `driftless app restore`.
    pub(super) is_marked_for_restore: bool,
    /// Whether the program has called `Builder::start_from`.
    pub(super) starts_from_file: bool,
    /// Whether a member with a quorum has answered since this process has started.
    pub(super) has_met_cluster: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Ask again. The text has the reason.
    Wait(String),
    /// Store this mark, and ask again.
    Store(Intent),
    /// Ask the leader at this address to add a learner with this ID.
    Apply { id: u64, leader: String },
    /// Start the node with this ID.
    Start(u64, Start),
}

/// How a node with a new log starts. The maps have the addresses of the current members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Start {
    Bootstrap,
    Join(BTreeMap<u64, String>),
    /// A learner has lost its disk during its join, and must complete that.
    ReplaceDisk {
        members: BTreeMap<u64, String>,
        is_learner: bool,
    },
}

impl Applicant {
    /// The addresses to ask.
    pub(super) fn others(&self) -> impl Iterator<Item = &String> {
        self.initial.values().filter(|address| !is_same(address, &self.address))
    }

    /// The answer of this process to an inquiry.
    pub(super) fn standing(&self) -> Standing {
        Standing::Empty(EmptyProcess {
            address: self.address.clone(),
            initial: self.initial.clone(),
            restores: self.restores(),
            stage: self.stage(),
        })
    }

    pub(super) fn note(&mut self, answer: &Answer) {
        self.has_met_cluster |= matches!(answer, Ok(Standing::Member(view)) if view.is_current);
    }

    /// The next step. `answers` has those that have arrived, by their addresses.
    pub(super) fn decide(&self, answers: &BTreeMap<String, Answer>) -> Step {
        let views = || {
            answers.values().filter_map(|answer| match answer {
                Ok(Standing::Member(view)) => Some(view),
                _ => None,
            })
        };

        // The others have begun the bootstrap, and may need this member for their first election.
        if let Some(id) = self.id_in(&self.initial)
            && self.stage() == Stage::Bootstrapping
            && views().any(|view| view.members.contains_key(&id))
            && views().all(|view| !view.removed.contains(&id))
        {
            return Step::Start(id, Start::Bootstrap);
        }
        match views().find(|view| view.is_current) {
            Some(view) => self.enter(view),
            None => self.bootstrap(answers),
        }
    }

    /// The step into a running cluster, whose current members are in `view`.
    fn enter(&self, view: &MemberView) -> Step {
        if self.is_marked_for_restore {
            return Step::Wait(
                "`driftless app restore` has prepared its directory, but a cluster already runs: stop that \
                 cluster and restore all initial members, or empty this directory"
                    .into(),
            );
        }
        if let Some(id) = self.id_in(&view.members) {
            return if self.intent == Some(Intent::Join(id)) {
                Step::Start(id, Start::Join(view.members.clone()))
            } else if self.is_marked_as_replacement || self.replaces_lost_disk {
                Step::Start(
                    id,
                    Start::ReplaceDisk {
                        members: view.members.clone(),
                        is_learner: view.learners.contains(&id),
                    },
                )
            } else {
                Step::Wait(format!(
                    "the cluster has a member at {}, so that member has lost its disk: attach its \
                     volume, or run `driftless app replace-disk` on the empty data directory",
                    self.address
                ))
            };
        }

        let is_unused = |id: &u64| {
            !view.members.contains_key(id)
                && !view.removed.contains(id)
                && !self.initial.contains_key(id)
        };
        let leader = view.leader.and_then(|leader| view.members.get(&leader));
        match (self.intent, leader) {
            (Some(Intent::Join(id)), Some(leader)) if is_unused(&id) => {
                Step::Apply { id, leader: leader.clone() }
            }
            (_, None) => Step::Wait("the cluster has no leader".into()),
            _ => Step::Store(Intent::Join((1..=u64::MAX).find(is_unused).expect("an ID is left"))),
        }
    }

    /// The step while no running cluster has answered.
    fn bootstrap(&self, answers: &BTreeMap<String, Answer>) -> Step {
        let id = self.id_in(&self.initial).filter(|_| self.stage() != Stage::Returning);
        let mut obstacles = Vec::new();
        for address in self.others() {
            let obstacle = match answers.get(address) {
                None => "it has not answered".into(),
                Some(Err(why)) => why.clone(),
                Some(Ok(Standing::OtherCluster)) => "its cluster has another name".into(),
                Some(Ok(Standing::Member(_))) => "it reaches no leader with a quorum".into(),
                Some(Ok(Standing::Empty(_))) if id.is_none() => "it has no data".into(),
                Some(Ok(Standing::Empty(other))) => match self.check_partner(address, other) {
                    Ok(()) => continue,
                    Err(why) => why,
                },
            };
            obstacles.push(format!("{address}: {obstacle}"));
        }

        match id {
            Some(id) if obstacles.is_empty() && self.stage() == Stage::Bootstrapping => {
                Step::Start(id, Start::Bootstrap)
            }
            Some(_) if obstacles.is_empty() => Step::Store(Intent::Bootstrap),
            Some(_) => Step::Wait(format!(
                "no cluster answers, and a new one needs all initial members; {}",
                obstacles.join("; ")
            )),
            None => {
                let why = if self.stage() == Stage::Returning {
                    "this member has had a cluster, so it bootstraps none unless it is started on an empty directory".into()
                } else {
                    format!(
                        "{} is not among the initial members, so it can only join",
                        self.address
                    )
                };
                obstacles.insert(0, why);
                Step::Wait(obstacles.join("; "))
            }
        }
    }

    /// Fails unless the initial member at `address` allows the next phase of the bootstrap.
    fn check_partner(&self, address: &str, other: &EmptyProcess) -> Result<(), String> {
        let mut pairs = self.initial.values().zip(other.initial.values());
        if !is_same(address, &other.address) {
            Err(format!("it calls itself {}", other.address))
        } else if !self.initial.keys().eq(other.initial.keys())
            || !pairs.all(|(a, b)| is_same(a, b))
        {
            Err(format!(
                "it has another list of the initial members, or another order: {}",
                other.initial.values().cloned().collect::<Vec<_>>().join(",")
            ))
        } else if other.restores != self.restores() {
            Err("either it or this member restores no file: run `driftless app restore` for all initial members".into())
        } else if other.stage == Stage::Returning {
            Err("it has had a cluster".into())
        } else if other.stage == Stage::New && self.stage() == Stage::Bootstrapping {
            Err("it has not heard from all initial members".into())
        } else {
            Ok(())
        }
    }

    fn stage(&self) -> Stage {
        match self.intent {
            _ if self.is_marked_as_replacement => Stage::Returning,
            Some(Intent::Join(_)) => Stage::Returning,
            Some(Intent::Bootstrap) => Stage::Bootstrapping,
            None if self.has_met_cluster => Stage::Returning,
            None => Stage::New,
        }
    }

    fn restores(&self) -> bool {
        self.is_marked_for_restore || self.starts_from_file
    }

    fn id_in(&self, members: &BTreeMap<u64, String>) -> Option<u64> {
        members.iter().find(|(_, address)| is_same(address, &self.address)).map(|(id, _)| *id)
    }
}

/// Whether two members have an address in common.
pub(super) fn is_same(one: &str, other: &str) -> bool {
    share_address(one.split(','), other.split(','))
}
