//! [`follow`]: keeps a standby cluster identical to a running etcd, until clients switch to it.
//!
//! It works in [sessions](MemberSessions) with one member of the source each. Three tasks run at the
//! same time in a session: one receives the revisions of the source, one sends them to the standby
//! ([`copy`]), and one compares both clusters and reports ([`monitor`]). The rules of a standby cluster
//! are in `driftless_kv::standby`.

mod compare;
mod copy;
mod event;
mod leases;
mod load;
mod monitor;
mod source;
mod switch;
mod target;

pub use event::{FollowEvent, FollowWarning};
pub use switch::Switch;

use crate::BoxedFuture;
use crate::copy_error::CopyError;
use copy::Copier;
use driftless_etcd_client::{Cluster, MemberSessions};
use driftless_kv::standby::StandbyCommand;
use event::Reporter;
use monitor::{Equal, Monitor};
use source::Source;
use std::time::Duration;
use switch::Switching;
use target::Target;
use tokio::time::sleep;

/// The pause between two sessions.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Keeps the new, empty cluster `target` identical to `source`: `driftless follow`.
///
/// With a `switch`, it returns when both are equal and `target` accepts writes. Otherwise it runs until
/// an error, which may be one of `report`.
pub fn follow<'a>(
    source: &'a Cluster,
    target: &'a Cluster,
    switch: Option<Switch>,
    report: &'a dyn Fn(FollowEvent) -> std::io::Result<()>,
) -> BoxedFuture<'a, Result<(), CopyError>> {
    Box::pin(run(source, target, switch, report))
}

async fn run(
    source: &Cluster,
    target: &Cluster,
    choice: Option<Switch>,
    report: Reporter<'_>,
) -> Result<(), CopyError> {
    let source = Source::new(source).await?;
    let target = Target::new(target, report).await?;
    let status = target.status();
    let has_same_id = target.cluster_id() == source.cluster_id();
    if status.source.is_none() && has_same_id && source.is(target.cluster()).await? {
        return Err(CopyError::SameCluster);
    }
    if status.source.is_none() && status.position.revision > 1 {
        return Err(CopyError::NotEmpty { revision: status.position.revision });
    }
    if !has_same_id {
        let (own, kept) = (target.cluster_id(), source.cluster_id());
        target.warn(FollowWarning::OtherClusterId { own, kept });
    }
    let mut sessions = MemberSessions::new(source.cluster(), "follow");
    let switching = Switching::new(choice);
    let mut reported = None;
    let equal = loop {
        let session = sessions.run(async |member, header| {
            reported = None;
            Box::pin(run_session(&source.at(member, &header)?, &target, &switching)).await
        });
        match session.await.unwrap_or_else(|error| Err(error.into())) {
            Err(error) if error.is_unanswered() => {
                let reason = Some(error.to_string());
                if reported != reason {
                    target.warn(FollowWarning::Unanswered(error));
                }
                reported = reason;
                sleep(RETRY_PAUSE).await;
            }
            ended => break ended,
        }
    };

    // Nothing else runs now, so no other failure can end the command after the switch.
    let (result, is_certain) = match equal {
        Ok(equal) => {
            let result = switch(&source, &target, equal).await;
            let is_refused = matches!(result, Err(CopyError::StillWriting { .. }));
            (result, is_refused)
        }
        Err(error) => (Err(error), true),
    };
    if result.is_err() && is_certain {
        switching.unblock(&source, &target).await;
    }
    result
}

/// Ends without an error if the switch is due.
async fn run_session(
    source: &Source<'_>,
    target: &Target<'_>,
    switching: &Switching,
) -> Result<Equal, CopyError> {
    let mut monitor = Monitor::new(source, target, switching);
    if target.run(StandbyCommand::Begin { source: source.cluster_id() }).await?.is_loading {
        load::load(source, target).await?;
    } else {
        monitor.resume().await?;
    }
    let mut copier = Copier::new(source, target);
    tokio::select! {
        Err(failure) = copier.run() => Err(failure),
        ended = monitor.run() => ended,
    }
}

async fn switch(
    source: &Source<'_>,
    target: &Target<'_>,
    Equal { revision, keys }: Equal,
) -> Result<(), CopyError> {
    let status = target.run(StandbyCommand::Promote { revision }).await?;
    if status.source.is_some() {
        return Err(CopyError::StillWriting { from: revision, to: status.position.revision });
    }
    // The result tells whether the switch was made, even if it cannot be reported.
    let _ = target.report(FollowEvent::Switched { revision, keys });
    if let Some(latest) = source.revision().await.ok().filter(|latest| *latest > revision) {
        target.warn(FollowWarning::WritesAfterSwitch { first: revision + 1, last: latest });
    }
    Ok(())
}
