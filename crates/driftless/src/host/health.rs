//! The verdict on all groups, and the metrics of a host as a whole.

use super::error::GroupError;
use super::handle::Host;
use super::tasks;
use crate::metrics::Product;
use crate::metrics::text::MetricsText;
use driftless_host::{Health, HostRequest, State, Survey};
use driftless_node::RequestError;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// The pauses between the rounds of a survey. A member has about their sum to catch up.
const PAUSES_MS: [u64; 3] = [50, 250, 700];
/// No further round begins after this time, because each round may wait for a host that hangs.
const LAST_ROUND: Duration = Duration::from_secs(3);

impl Host {
    /// Asks all hosts about their members, and judges all groups. This needs no majority, and wakes no group. The members
    /// of a host that does not answer count as failed.
    ///
    /// The call takes about a second if a member is behind, and some election timeouts if a host hangs. It fails
    /// only if this host has stopped.
    pub async fn health(&self) -> Result<Health, GroupError> {
        Ok(self.survey().await?.health(self.id()))
    }

    /// The [`health`](Self::health) and the sums of all members' metrics, as text for Prometheus. The number of series does
    /// not depend on the groups. [`Handle::prometheus`](crate::Handle::prometheus) has the text for one group.
    pub async fn prometheus(&self) -> Result<String, GroupError> {
        let health = self.health().await?;
        let (members, mut totals) = {
            let view = self.view.borrow();
            (view.started(), view.of_erased_members)
        };
        let mut metrics = self.metrics();
        let mut leaders = 0;
        for (_, member) in &members {
            totals.add(member.any().counters());
            metrics.proposals_pending += member.any().counters().proposals_pending.load(Relaxed);
            leaders += u64::from(member.any().leads());
        }
        totals.write_to(&mut metrics);

        let mut text = MetricsText::default();
        write_health(&mut text, &health);
        text.gauge("driftless_host_members", "Members that this host has started.", members.len());
        text.gauge("driftless_host_leaders", "Groups that this host leads.", leaders);
        text.gauge(
            "driftless_low_space",
            "1 while the disk is nearly full.",
            u8::from(self.metadata.status().low_space),
        );
        if let Some(seconds) = self.certificates.expire_at() {
            text.gauge(
                "driftless_certificate_expiry_timestamp_seconds",
                "When the first certificate of this host expires.",
                seconds,
            );
        }
        metrics.write(&mut text, Product::Library);
        Ok(text.finish())
    }

    /// A survey with one round, in which a busy follower seems to be behind.
    pub(super) async fn survey_once(&self) -> Result<Survey, RequestError> {
        let mut survey = Survey::default();
        self.add_round(&mut survey).await?;
        Ok(survey)
    }

    pub(super) async fn survey(&self) -> Result<Survey, RequestError> {
        let began = Instant::now();
        let mut survey = self.survey_once().await?;
        for pause_ms in PAUSES_MS {
            if !survey.is_changing() || began.elapsed() > LAST_ROUND {
                break;
            }
            tasks::sleep(Duration::from_millis(pause_ms)).await?;
            self.add_round(&mut survey).await?;
        }
        Ok(survey)
    }

    async fn add_round(&self, survey: &mut Survey) -> Result<(), RequestError> {
        let mut hosts: BTreeSet<_> = self.hosts().members.into_keys().collect();
        // A host with a new disk knows no hosts yet.
        hosts.insert(self.id());
        let asked: Vec<_> =
            hosts.into_iter().map(|host| (host, self.ask(host, HostRequest::Members))).collect();
        let mut responses = Vec::new();
        for (host, response) in asked {
            responses.push((host, response.await?));
        }
        survey.add_round(self.read_metadata(State::clone), responses);
        Ok(())
    }
}

#[rustfmt::skip]
fn write_health(text: &mut MetricsText, health: &Health) {
    text.gauges(&[
        ("driftless_whole", "1 if all groups and all hosts are whole.", health.is_whole().into()),
        ("driftless_groups", "Groups in the cluster.", health.groups as u64),
        ("driftless_groups_not_whole", "Groups that are not known to be whole.", health.problems.len() as u64),
        ("driftless_groups_unavailable", "Groups that are not known to have a leader with a majority.", health.unavailable.len() as u64),
        ("driftless_tolerated_host_failures", "Further hosts that may fail.", health.tolerated_failures as u64),
    ]);
}
