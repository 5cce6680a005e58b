//! Standby clusters: `driftless follow` copies the changes of a running etcd with these calls.
//!
//! The rules are in [`driftless_kv::standby`].

use super::Maintenance;
use crate::backend::Backend;
use crate::service::call::Call;
use crate::service::member::check_root;
use crate::service::member::mismatched;
use crate::service::tokens::new_token_key;
use crate::status::{Code, Status};
use driftless_etcd_api as pb;
use driftless_kv::Reader;
use driftless_kv::standby::{StandbyCommand, StandbyStatus};
use driftless_kv::{Command, Response};
use std::sync::Arc;

/// The version of the store that added standby clusters.
const STORE_VERSION: u32 = 3;

/// The error in the status of each member.
pub(super) const STANDBY_NOTE: &str = "driftless: this cluster is a standby of another one, and accepts no writes until \
     `driftless follow --switch`";

const INVALID_COMMAND: Status =
    Status::new(Code::InvalidArgument, "driftless: this is no command for a standby cluster");

impl<B: Backend> Maintenance<B> {
    /// Changes a standby cluster, and returns its state.
    pub(crate) async fn standby(
        &self,
        store: &Reader,
        request: pb::StandbyRequest,
        call: Call,
    ) -> Result<pb::StandbyResponse, Status> {
        if request.command.is_empty() {
            self.member.read_barrier(call).await?;
            check_root(store)?;
            return Ok(self.standby_response(self.member.backend().reader().standby_status()));
        }
        let Ok(Command::Standby(mut command)) = Command::decode(&request.command) else {
            return Err(INVALID_COMMAND);
        };
        self.member.wait_for_version(STORE_VERSION, call, Status::STANDBY_NOT_AGREED).await?;
        match &mut command {
            // The key must be secret, so it does not come from the client.
            StandbyCommand::Users(table) => {
                Arc::make_mut(table).replace_token_key(new_token_key()?);
            }
            StandbyCommand::Change(_) => self.member.check_quota().await?,
            _ => {}
        }
        match self.member.propose(store, &Command::Standby(command), call).await? {
            Response::Standby(status) => Ok(self.standby_response(status)),
            other => Err(mismatched(&other)),
        }
    }

    fn standby_response(&self, status: StandbyStatus) -> pb::StandbyResponse {
        pb::StandbyResponse {
            header: Some(self.member.header(status.position.revision)),
            is_standby: status.source.is_some(),
            source: status.source.unwrap_or_default(),
            is_loading: status.is_loading,
            revision: status.position.revision,
            events: status.position.events,
        }
    }
}
