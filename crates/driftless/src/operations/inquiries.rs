//! The answers of a running member to [inquiries](crate::net::inquiry).

use crate::cluster_id::ClusterId;
use crate::handle::Handle;
use crate::net::inquiry::{
    Answer, INQUIRY_TIMEOUT, InquiryHandler, MemberView, Question, Standing,
};
use crate::operations::choice::despite_difference;
use driftless_node::health::StateProblem;
use driftless_node::machine::StateMachine;
use driftless_node::raft::{NodeId, Role, Zone};
use driftless_node::{MemberKind, NodeOptions, RequestError, join_refusal};
use driftless_url::share_address;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

const REFUSAL_INTERVAL: Duration = Duration::from_secs(30);
const APPLY_POLL: Duration = Duration::from_millis(5);

/// Answers the inquiries at one member.
pub(crate) struct Respondent<M: StateMachine> {
    /// Has `timeout`.
    handle: Handle<M>,
    timeout: Duration,
    cluster: ClusterId,
    zone: Zone,
    commit_zones_min: usize,
    allows_joins: bool,
    /// When a refused join was last logged. The caller repeats it ten times in a second.
    refusal_logged_at: Mutex<Option<Instant>>,
    /// Held during an addition, because two callers may ask for the same ID.
    adding: Mutex<()>,
}

impl<M: StateMachine> Respondent<M> {
    pub(crate) fn new(handle: &Handle<M>, cluster: ClusterId, options: &NodeOptions) -> Arc<Self> {
        let config = &options.raft;
        let timeout = Duration::from_micros(config.election_timeout_us).min(INQUIRY_TIMEOUT / 3);
        Arc::new(Self {
            handle: handle.with_timeout(timeout),
            timeout,
            cluster,
            zone: config.zone,
            commit_zones_min: config.commit_zones_min,
            allows_joins: options.allows_joins,
            refusal_logged_at: Mutex::new(None),
            adding: Mutex::new(()),
        })
    }

    pub(crate) fn into_handler(self: Arc<Self>) -> InquiryHandler {
        Box::new(move |question| {
            let respondent = self.clone();
            Box::pin(async move { respondent.answer(question).await })
        })
    }

    /// The question for the standing of another member.
    pub(crate) fn question(&self) -> Question {
        Question { cluster: self.cluster.0, learner: None }
    }

    pub(crate) async fn answer(&self, question: Question) -> Answer {
        if question.cluster != self.cluster.0 {
            return Ok(Standing::OtherCluster);
        }
        if let Some((id, address)) = question.learner {
            if !self.allows_joins {
                return Err(self.refuse_join(NodeId(id), &address).await);
            }
            self.add_learner(NodeId(id), address).await?;
        }
        Ok(Standing::Member(self.view().await))
    }

    async fn refuse_join(&self, id: NodeId, address: &str) -> String {
        let refusal = join_refusal(id, address);
        let mut logged_at = self.refusal_logged_at.lock().await;
        if logged_at.is_none_or(|at| at.elapsed() >= REFUSAL_INTERVAL) {
            *logged_at = Some(Instant::now());
            log::warn!("{refusal}");
        }
        refusal
    }

    async fn view(&self) -> MemberView {
        let handle = &self.handle;
        // Without a leader, the caller may be the one that an election waits for.
        let barrier = match handle.status().leader {
            Some(_) => despite_difference(handle.barrier_in_time().await),
            None => Err(RequestError::NoLeader),
        };
        let status = handle.status();
        let members = handle.members();
        let comparison = handle.watch_comparison().borrow().clone();
        let state_problems = StateProblem::known_to(status.node_id, &comparison);
        let mut view = MemberView {
            id: status.node_id.0,
            leader: status.leader.map(|id| id.0),
            is_current: barrier.is_ok(),
            removed: members.removed.iter().map(|id| id.0).collect(),
            problem: handle.readiness_after(barrier).err().map(|why| why.to_string()),
            warning: (M::abilities().warning)(handle.reader()),
            state_problems: state_problems.map(|(id, problem)| (id.0, problem as u8)).collect(),
            bootstrap: handle.shared.views.lineage.borrow().bootstrap.0,
            last_entry: status.last.index.0,
            zone: Some(self.zone.0),
            commit_zones_min: self.commit_zones_min,
            ..MemberView::default()
        };
        if status.low_space {
            view.problem = Some("its disk is nearly full".into());
        }
        for (id, member) in members.members {
            view.learners.extend((member.kind == MemberKind::Learner).then_some(id.0));
            view.members.insert(id.0, member.address.unwrap_or_default());
            view.reached.extend(handle.reached_for(id).map(|_| id.0));
        }
        view
    }

    /// Changes nothing if the ID or the address is in use. The caller sees the outcome in the members.
    async fn add_learner(&self, id: NodeId, address: String) -> Result<(), String> {
        let _turn = self.adding.lock().await;
        let handle = &self.handle;

        let before = handle.status();
        let deadline = handle.deadline();
        if before.role != Role::Leader {
            return Err("it does not lead".into());
        }
        // The previous leader forwards its own addition until that times out, and may have chosen the same ID.
        let leads_for = handle.elections().last().and_then(|(since, _)| since.elapsed().ok());
        if leads_for.is_some_and(|time| time < self.timeout) {
            return Err("it has just been elected".into());
        }

        // An earlier addition may have timed out, and still wait in the log.
        despite_difference(handle.barrier_in_time().await).map_err(|error| error.to_string())?;
        while handle.status().applied_index < before.last.index && Instant::now() < deadline {
            sleep(APPLY_POLL).await;
        }
        if handle.status().applied_index < before.last.index || handle.term() != before.term {
            return Err("it has not applied its log in time".into());
        }

        let members = handle.members();
        let addresses = members.members.values().filter_map(|member| member.address.as_deref());
        let is_listed = share_address(addresses.flat_map(|it| it.split(',')), address.split(','));
        if is_listed || members.members.contains_key(&id) {
            return Ok(());
        }
        let added = handle.add_learner(id, address, handle.deadline()).await;
        added.map(drop).map_err(|error| error.to_string())
    }
}
