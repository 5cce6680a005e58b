//! `Maintenance.Alarm`. Alarms of clients are in the store, and those of members follow their state
//! (`member/space.rs`).

use super::{Maintenance, UNKNOWN_ACTION};
use crate::backend::Backend;
use crate::service::call::Call;
use crate::service::member::mismatched;
use crate::status::{Code, Status};
use driftless_etcd_api::{self as pb, AlarmAction, AlarmType};
use driftless_kv::{Alarm, AlarmKind, Command, Reader, Response};

/// The version of the store that added alarms.
const STORE_VERSION: u32 = 4;

const NOT_AGREED: Status = Status::new(
    Code::Unavailable,
    "driftless: clients can raise alarms when all members run this version or a newer one, and are \
     connected",
);
const UNKNOWN_TYPE: Status = Status::new(Code::InvalidArgument, "driftless: unknown type of alarm");

impl<B: Backend> Maintenance<B> {
    /// Lists, raises or disarms alarms. Returns those that the request concerns.
    pub(crate) async fn alarm(
        &self,
        store: &Reader,
        request: pb::AlarmRequest,
        call: Call,
    ) -> Result<pb::AlarmResponse, Status> {
        let action = AlarmAction::try_from(request.action).map_err(|_| UNKNOWN_ACTION)?;
        let kind = match AlarmType::try_from(request.alarm) {
            Ok(AlarmType::Nospace) => Some(AlarmKind::NoSpace),
            Ok(AlarmType::Corrupt) => Some(AlarmKind::Corrupt),
            Err(_) if action == AlarmAction::Activate => return Err(UNKNOWN_TYPE),
            _ => None,
        };
        let alarm = kind.map(|kind| Alarm { kind, member: request.member_id });
        let change = async |alarm, is_raised| match self
            .member
            .propose(store, &Command::Alarm { alarm, is_raised }, call)
            .await?
        {
            Response::Alarm { was_raised } => Ok(was_raised),
            other => Err(mismatched(&other)),
        };
        let named = vec![pb::AlarmMember { member_id: request.member_id, alarm: request.alarm }];
        // Operators must see the alarms also without a majority.
        self.member.catch_up(call).await;
        let is_requested = |alarm: &pb::AlarmMember| {
            let is_any_member = action == AlarmAction::Get || request.member_id == 0;
            (request.alarm == AlarmType::None as i32 || request.alarm == alarm.alarm)
                && (is_any_member || request.member_id == alarm.member_id)
        };
        let alarms = match (action, alarm) {
            (AlarmAction::Get, _) => {
                self.member.alarms().into_iter().filter(is_requested).collect()
            }
            (AlarmAction::Activate, None) => Vec::new(),
            (AlarmAction::Activate, Some(alarm)) => {
                self.member.wait_for_version(STORE_VERSION, call, NOT_AGREED).await?;
                change(alarm, true).await?;
                named
            }
            (AlarmAction::Deactivate, Some(alarm)) if store.alarms().contains(&alarm) => {
                if change(alarm, false).await? { named } else { Vec::new() }
            }
            // They end by themselves.
            (AlarmAction::Deactivate, _) => {
                self.member.alarms_of_members().into_iter().filter(is_requested).collect()
            }
        };
        Ok(pb::AlarmResponse { header: Some(self.member.header(store.revision())), alarms })
    }
}
