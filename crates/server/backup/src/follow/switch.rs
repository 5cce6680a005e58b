//! What becomes of the source at the switch. A write that it acknowledges afterwards would be lost.

use super::event::FollowEvent;
use super::source::Source;
use super::target::Target;
use crate::copy_error::CopyError;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::MaintenanceClient;
use std::cell::Cell;

/// The operator's choice for the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Switch {
    /// The source refuses writes from the switch on.
    BlockSource,
    /// The source stays as it is.
    Rehearse,
}

/// The switch of one command.
pub(super) struct Switching {
    pub(super) choice: Option<Switch>,
    /// The member in whose name this command has raised the alarm.
    alarmed: Cell<Option<u64>>,
}

impl Switching {
    pub(super) fn new(choice: Option<Switch>) -> Self {
        Self { choice, alarmed: Cell::new(None) }
    }

    /// Lets the source refuse all writes, if the operator has chosen that. The other alarm, `NOSPACE`, would allow deletions.
    pub(super) async fn block(
        &self,
        source: &Source<'_>,
        target: &Target<'_>,
    ) -> Result<(), CopyError> {
        if self.choice != Some(Switch::BlockSource) {
            return Ok(());
        }
        let member = self.alarmed.get().unwrap_or(source.header().await?.member_id);

        // The operator must know the undo, even if this command is killed next.
        target.report(FollowEvent::Blocking { source: source.name() })?;
        self.alarmed.set(Some(member));
        send_alarm(source, pb::AlarmAction::Activate, member).await.map(drop)
    }

    /// To be called if the switch has certainly not been made.
    pub(super) async fn unblock(&self, source: &Source<'_>, target: &Target<'_>) {
        if let Some(member) = self.alarmed.take()
            && send_alarm(source, pb::AlarmAction::Deactivate, member).await.is_ok()
            // An earlier command that was killed may have left its own alarm.
            && send_alarm(source, pb::AlarmAction::Get, 0).await.is_ok_and(|it| it.alarms.is_empty())
        {
            let _ = target.report(FollowEvent::Unblocked);
        }
    }
}

async fn send_alarm(
    source: &Source<'_>,
    action: pb::AlarmAction,
    member_id: u64,
) -> Result<pb::AlarmResponse, CopyError> {
    let cluster = source.cluster();
    let request =
        pb::AlarmRequest { action: action as i32, member_id, alarm: pb::AlarmType::Corrupt as i32 };
    // Like a read, this call can be repeated at another member.
    let send =
        async |channel| MaintenanceClient::new(channel).alarm(cluster.request(request)).await;
    Ok(super::source::read(cluster, send).await?.into_inner())
}
