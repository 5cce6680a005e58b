//! The work that a member does once after each start, as soon as it has the current state.

use super::ignored::ignored_options;
use super::moved::publish_new_address;
use super::publish::{attributes, publish};
use super::renewal::renew;
use super::start::wait_for_state;
use super::{etcd, storage};
use crate::config::MemberConfig;
use crate::service::Services;
use driftless::{ClusterId, Handle, NodeId, Tls};
use driftless_kv::Store;
use driftless_server_data::data_dir::{DataDir, PendingRenewal};
use tokio::sync::oneshot;

pub(super) struct FirstDuties {
    pub(super) config: MemberConfig,
    pub(super) data_dir: DataDir,
    pub(super) peer_tls: Tls,
    pub(super) cluster_id: ClusterId,
    pub(super) node_id: NodeId,
    /// Whether the member had data before this start.
    pub(super) had_data: bool,
    pub(super) renewal: Option<PendingRenewal>,
}

impl FirstDuties {
    /// Admits the calls of clients, says so through `serves`, and then does the work that they need not wait for.
    pub(super) async fn run(self, services: Services<Handle<Store>>, serves: oneshot::Sender<()>) {
        let backend = services.backend();
        if let Some(pending) = self.renewal {
            renew(backend, pending, &self.data_dir).await;
        }
        wait_for_state(backend, self.config.corruption_check.before_serving).await;
        services.set_has_state(true);
        let _ = serves.send(());

        etcd::keep_files(&self.config, &self.data_dir);
        storage::mark_as_used(&self.data_dir);
        tokio::join!(
            self.compare_options(&services),
            services.reclaim_compacted(),
            publish(backend.clone(), attributes(&self.config, self.node_id.0))
        );
    }

    /// The options of a member with data may differ from what its cluster knows. A new peer address is published,
    /// and other differences are logged.
    async fn compare_options(&self, services: &Services<Handle<Store>>) {
        if !self.had_data {
            return;
        }

        let Self { config, cluster_id, node_id, peer_tls, .. } = self;
        let has_moved =
            publish_new_address(services.backend(), config, *cluster_id, *node_id, peer_tls).await;
        if !has_moved
            && let Some(ignored) = ignored_options(config, node_id.0, &services.member().members())
        {
            log::info!("{ignored}");
        }
    }
}
