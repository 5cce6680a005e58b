//! Passes each event of the operator to the operation that it belongs to.

use crate::cluster::Cluster;
use crate::engine::event::OperatorEvent;
use crate::operator::Operator;
use crate::operator::joining::complete_join;
use crate::operator::procedures::hosts_that_may_stop;
use crate::property::Breach;

impl Operator {
    pub(crate) fn on_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        event: &OperatorEvent,
    ) -> Result<(), Breach> {
        match *event {
            OperatorEvent::OperatorTimeout(token) => self.on_operator_timeout(cluster, token)?,
            OperatorEvent::Readmit(id) => self.readmit(cluster, id),
            OperatorEvent::AddMissingVoters => self.add_missing_voters(cluster),
            OperatorEvent::AnnounceAddress(id) => self.announce_address(cluster, id),
            OperatorEvent::ChangeGroups => {
                if cluster.random.chance(1, 4) {
                    hosts_that_may_stop(cluster)?;
                }
                self.change_groups(cluster);
            }
            OperatorEvent::JoinRecordRemoved(process) => complete_join(cluster, process),
        }
        Ok(())
    }
}
