//! How members with data are restarted: with which options, and with which release.

use crate::error::Error;
use crate::process::{InitialOptions, Launcher, Process};
use driftless_sim::random::Random;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;

/// Chooses the options and the release of each restart, and counts them.
pub(crate) struct Restarts {
    /// The program of an earlier release, to upgrade from.
    previous: Option<PathBuf>,
    /// Whether each member runs the earlier release.
    run_previous: Vec<bool>,
    chosen: BTreeMap<InitialOptions, u32>,
    upgrades: u32,
    downgrades: u32,
}

impl Restarts {
    /// For this many members. All start with the earlier release, if there is one.
    pub(crate) fn new(previous: Option<PathBuf>, members: usize) -> Self {
        let run_previous = vec![previous.is_some(); members];
        Self { previous, run_previous, chosen: BTreeMap::new(), upgrades: 0, downgrades: 0 }
    }

    /// Starts a member for the first time.
    pub(crate) fn start(&self, launcher: &Launcher, at: usize) -> Result<Process, Error> {
        let program = self.previous.as_ref().unwrap_or(&launcher.program);
        launcher.restart(program, InitialOptions::Same, &launcher.members[at])
    }

    /// Starts a member that has data.
    pub(crate) fn restart(
        &mut self,
        launcher: &Launcher,
        at: usize,
        random: &mut Random,
    ) -> Result<Process, Error> {
        // Once all members run the newer release, they agree on its version, and the earlier
        // release cannot be used any more. So one member keeps it until the end.
        let others_run_previous =
            self.run_previous.iter().enumerate().any(|(other, previous)| other != at && *previous);
        let upgrades = others_run_previous && random.chance(1, 2);
        self.restart_as(launcher, at, !upgrades, random)
    }

    fn restart_as(
        &mut self,
        launcher: &Launcher,
        at: usize,
        by_previous: bool,
        random: &mut Random,
    ) -> Result<Process, Error> {
        let member = &launcher.members[at];
        if let Some(previous) = self.previous.as_ref().filter(|_| by_previous) {
            self.downgrades += u32::from(!self.run_previous[at]);
            self.run_previous[at] = true;
            // The earlier release needs the options with which the cluster was bootstrapped.
            return launcher.restart(previous, InitialOptions::Same, member);
        }
        self.upgrades += u32::from(self.run_previous[at]);
        self.run_previous[at] = false;
        // The data of the first release does not contain the members' addresses. Until all
        // members run the newer release, they are only in the options.
        let options = match self.previous {
            Some(_) => InitialOptions::Same,
            None => InitialOptions::ALL[random.below(InitialOptions::ALL.len() as u64) as usize],
        };
        *self.chosen.entry(options).or_default() += 1;
        launcher.restart(&launcher.program, options, member)
    }

    /// The members that still run the earlier release.
    pub(crate) fn to_upgrade(&self) -> Vec<usize> {
        (0..self.run_previous.len()).filter(|at| self.run_previous[*at]).collect()
    }

    /// Starts a member with the newer release, which it keeps.
    pub(crate) fn upgrade(
        &mut self,
        launcher: &Launcher,
        at: usize,
        random: &mut Random,
    ) -> Result<Process, Error> {
        self.restart_as(launcher, at, false, random)
    }

    /// Whether all kinds of options were used.
    pub(crate) fn has_coverage(&self) -> bool {
        self.chosen.len() == InitialOptions::ALL.len() || self.previous.is_some()
    }

    pub(crate) fn summary(&self) -> String {
        let chosen = |options| self.chosen.get(&options).copied().unwrap_or_default();
        let mut summary = format!(
            "restarts without --initial-* options: {}, with outdated ones: {}, with contradictory \
             ones: {}",
            chosen(InitialOptions::Missing),
            chosen(InitialOptions::Outdated),
            chosen(InitialOptions::Contradictory),
        );
        if self.previous.is_some() {
            let (upgrades, downgrades) = (self.upgrades, self.downgrades);
            let _ = write!(summary, "; upgrades: {upgrades}, downgrades: {downgrades}");
        }
        summary
    }
}
