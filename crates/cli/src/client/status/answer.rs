//! The answer of one member to `driftless status`.

use driftless_diagnosis::{Contact, StatusReport};
use driftless_etcd_api as pb;

/// The answer of one member.
pub(super) struct Answer {
    pub(super) member: pb::Member,
    pub(super) endpoint: String,
    /// Its state, or why it is unknown.
    pub(super) status: Result<Reported, String>,
    pub(super) load: pb::LoadResponse,
    pub(super) contact: Contact,
    pub(super) page: Option<StatusReport>,
    /// The ID of the member of etcd that has answered, which may be another one.
    pub(super) etcd_id: Option<u64>,
}

impl Answer {
    pub(super) fn id(&self) -> String {
        format!("{:x}", self.member.id)
    }

    pub(super) fn report(&self) -> Option<&StatusReport> {
        self.page.as_ref()
    }
}

pub(super) enum Reported {
    Status(Box<pb::StatusResponse>),
    /// A witness, which has no address for clients. The text describes what is known.
    Witness(&'static str),
}
