//! The steps of a rolling restart: a host becomes ready, and gives up its leaderships before it stops.

use super::error::GroupError;
use super::handle::Host;
use super::member_handle::AnyHandle;
use super::tasks::for_each_group;
use crate::error::NodeFailure;
use crate::operations::readiness::NotReady;
use crate::operations::stop::{StopTimes, run_until_signal};
use crate::typed::background::until;
use driftless_host::summarise;
use driftless_node::MemberKind;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::Instant;

impl Host {
    /// Succeeds if this host is ready for requests: it votes in the metadata group, and has applied that group's log. Its
    /// members must also have caught up once since its start, in all groups that work.
    ///
    /// Other hosts that are down do not matter while a majority works, and neither does a broken or moving group. The call
    /// waits until the [timeout](Self::with_timeout), so set that below the timeout of a readiness probe.
    pub async fn ready(&self) -> Result<(), NotReady> {
        let deadline = self.deadline();
        self.metadata.ready().await?;
        if self.hosts().members.get(&self.id()).is_none_or(|own| own.kind != MemberKind::Voter) {
            return Err(NotReady("the host is joining, and does not vote yet".into()));
        }
        if self.has_caught_up.load(Relaxed) {
            return Ok(());
        }

        let check = async {
            self.wait_until_serving(deadline).await?;
            let mut survey = self.survey_once().await?;
            if !survey.groups_catching_up_on(self.id()).is_empty() {
                // In one round, a busy follower seems to be behind.
                survey = self.survey().await?;
            }
            Ok::<_, GroupError>(survey.groups_catching_up_on(self.id()))
        };
        let why = match until(deadline, check).await {
            Some(Ok(groups)) if groups.is_empty() => {
                self.has_caught_up.store(true, Relaxed);
                return Ok(());
            }
            Some(Ok(groups)) => format!("the host is catching up in {} groups", groups.len()),
            Some(Err(error)) => error.to_string(),
            None => {
                "the host has not compared its members with those of the other hosts yet".into()
            }
        };
        Err(NotReady(why))
    }

    /// [Hands over](Self::hand_over) all leaderships, saves the state of each group, and then [stops](Self::stop) the host.
    /// The groups that are not saved within `limit` replay their logs at the next start. See
    /// [`Handle::stop_gracefully`](crate::Handle::stop_gracefully).
    pub async fn stop_gracefully(self, limit: Duration) {
        let limited = self.with_timeout(limit);
        let times = StopTimes::of(limited.deadline());
        match until(times.handed_over, limited.hand_over()).await {
            Some(Ok(())) => {}
            Some(Err(error)) => log::info!("{error}"),
            None => log::warn!("the host stops before it has handed over all leaderships"),
        }

        let mut saves = Vec::new();
        for (group, member) in self.view.borrow().started() {
            // The member logs a failure, which must not end the work for the other groups.
            saves.push((group, async move { member.any().prepare_stop().await.or(Ok(())) }));
        }
        let saved = until(times.saved, for_each_group(saves)).await;
        times.finish(saved.is_some(), self.stop()).await;
    }

    /// Like [`wait`](Self::wait), but stops gracefully after SIGTERM or Ctrl-C. See
    /// [`Running::run_until_signal`](crate::Running::run_until_signal).
    pub async fn run_until_signal(&self) -> Result<(), NodeFailure> {
        run_until_signal(self.wait(), |limit| self.clone().stop_gracefully(limit)).await
    }

    /// Chooses the state of this host in each group whose member here refuses requests until that is done. Returns the
    /// number of these groups.
    pub(super) async fn choose_states(&self) -> Result<usize, GroupError> {
        let mut choices = Vec::new();
        for (group, member) in self.view.borrow().started() {
            if member.any().needs_choice() {
                choices.push((group, async move { Ok(member.any().choose_state().await?) }));
            }
        }
        let count = choices.len();
        let errors = for_each_group(choices).await?;
        if errors.is_empty() {
            return Ok(count);
        }
        Err(GroupError::Incomplete(format!(
            "some groups have no chosen state:\n{}",
            summarise(&errors)
        )))
    }

    /// Transfers each leadership of this host to another voter, so that no group waits for an election when the host stops.
    /// The host leads again after its restart, or after the next election of a group.
    ///
    /// The call fails with the groups in which no voter has taken over.
    pub async fn hand_over(&self) -> Result<(), GroupError> {
        let members = self.view.borrow().started();
        let mut transfers = Vec::new();
        for (group, member) in members {
            let host = self.clone();
            transfers.push((group, async move { hand_over(member.any(), host.deadline()).await }));
        }
        let errors = for_each_group(transfers).await?;
        // No command of a group waits for the metadata group.
        self.metadata.hand_over(self.deadline()).await;
        if errors.is_empty() {
            return Ok(());
        }
        Err(GroupError::Incomplete(format!(
            "this host still leads some groups:\n{}",
            summarise(&errors)
        )))
    }
}

async fn hand_over(member: &dyn AnyHandle, deadline: Instant) -> Result<(), GroupError> {
    if !member.leads() || member.hand_over(deadline).await || !member.leads() {
        return Ok(());
    }
    Err(GroupError::Incomplete("no other voter has taken over".into()))
}
