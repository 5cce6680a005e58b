//! This member's view of the state of its cluster, for `/status`, `/metrics` and the dashboard.
//!
//! Each second it measures itself (`window.rs`), sends its facts to the leader, and gets those of all
//! others in the reply (`exchange.rs`). That needs no connection beyond the links of consensus, and a
//! report never waits for another member. The verdict is derived only when somebody asks.

mod exchange;
mod facts;
mod history;
mod programs;
mod window;

use crate::backend::Backend;
use crate::config::TlsOptionNames;
use crate::service::LocalMember;
use driftless_diagnosis::{Election, Facts, Member, Program, StatusReport, WINDOW_S, judge};
use driftless_etcd_api as pb;
use driftless_tls::Tls;
use exchange::Others;
use history::History;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::{MissedTickBehavior, interval};
use window::{CoreWait, Window};

const SECOND: Duration = Duration::from_secs(1);

/// The number of changes of leader in a report.
const ELECTIONS_MAX: usize = 16;

/// The options that facts depend on.
#[derive(Default)]
pub(crate) struct Setup {
    pub(crate) heartbeat: Duration,
    pub(crate) slow_request: Duration,
    /// Whether this member compacts automatically.
    pub(crate) compacts: bool,
    pub(crate) quiesces: bool,
    pub(crate) zone: u64,
    pub(crate) commit_zones: u32,
    pub(crate) tls: Vec<(&'static TlsOptionNames, Tls)>,
}

/// The measurements of this member, and the last facts of the others.
pub(crate) struct Diagnosis<B> {
    member: Arc<LocalMember<B>>,
    started_ms: u64,
    setup: OnceLock<Setup>,
    window: Mutex<Window>,
    others: Mutex<Others>,
    history: Mutex<History>,
    /// The program that has answered the last probe of each member without a link.
    probed: Mutex<BTreeMap<driftless::NodeId, Program>>,
}

impl<B: Backend> Diagnosis<B> {
    pub(crate) fn new(member: Arc<LocalMember<B>>) -> Self {
        let (others, history, probed) = Default::default();
        Self {
            member,
            started_ms: now_ms(),
            setup: OnceLock::new(),
            window: Mutex::new(Window::new()),
            others,
            history,
            probed,
        }
    }

    pub(crate) fn set_up(&self, setup: Setup) {
        self.setup.get_or_init(|| setup);
    }

    /// Background work: measures this member, and exchanges facts with the leader.
    pub(crate) async fn observe(&self) {
        tokio::join!(self.measure(), self.exchange());
    }

    async fn measure(&self) {
        let core_wait = CoreWait::start();
        let mut seconds = interval(SECOND);
        seconds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for second in 0_usize.. {
            seconds.tick().await;
            let sample = self.sample(core_wait.take());
            self.window.lock().add(sample);
            let late_revision = self.window.lock().late_revision();
            self.member.metrics().late_revision.store(late_revision, Relaxed);
            if second > 0 && self.member.backend().status().leader.is_none() {
                self.history.lock().add_second_without_leader(now_ms());
            }
            if second > 0 && second % WINDOW_S == 0 {
                let all = self.all_facts();
                self.history.lock().add(now_ms(), all.values());
            }
        }
    }

    /// Whether the cluster may be quiesced, which an exchange would end.
    fn is_idle(&self) -> bool {
        self.setup.get().is_some_and(|setup| setup.quiesces) && !self.window.lock().has_committed()
    }

    /// The facts of all members that have reported, by ID.
    fn all_facts(&self) -> BTreeMap<u64, Facts> {
        let mut all = self.others.lock().facts();
        all.insert(self.member.identity().member_id, self.own_facts());
        all
    }

    /// `since`: also the history after that time.
    pub(crate) fn report(&self, sees_load: bool, since: Option<u64>) -> StatusReport {
        let mut all = self.all_facts();
        // The caller was checked against the permissions of this member. If it lags, they may be
        // outdated for the load of the others: authentication may have been enabled since.
        let auth_epoch = self.member.backend().reader().auth_epoch();
        let is_hidden = |facts: &&mut Facts| !sees_load || facts.requests.auth_epoch != auth_epoch;
        let member = |listed: pb::Member| {
            let mut facts = all.remove(&listed.id);
            if let Some(facts) = facts.as_mut().filter(is_hidden) {
                facts.requests.clients.clear();
                facts.requests.prefixes.clear();
            }
            Member {
                id: format!("{:x}", listed.id),
                votes: !listed.is_learner && listed.role() != pb::MemberRole::Learner,
                is_witness: listed.role() == pb::MemberRole::Witness,
                name: listed.name,
                peer_urls: listed.peer_urls,
                client_urls: listed.client_urls,
                facts,
                ..Member::default()
            }
        };
        let mut members: Vec<Member> = self.member.members().into_iter().map(member).collect();
        members.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
        let programs = self.programs();
        let removed = self.member.backend().members().removed;
        StatusReport {
            observer: format!("{:x}", self.member.identity().member_id),
            now_ms: now_ms(),
            verdict: judge(&mut members, &programs),
            elections: elections(&members),
            members,
            is_redacted: !sees_load,
            history: since.map_or_default(|since| self.history.lock().after(since)),
            programs,
            removed: Some(removed.iter().map(|id| format!("{:x}", id.0)).collect()),
        }
    }
}

/// One election for each term. The winner knows the reason best. Of the others, a member that has restarted since
/// knows only when it connected.
fn elections(members: &[Member]) -> Vec<Election> {
    let mut by_term = BTreeMap::new();
    for member in members {
        for election in member.facts.iter().flat_map(|facts| &facts.elections) {
            let doubt = (election.leader != member.id, election.at_ms);
            let known = by_term.entry(election.term).or_insert((doubt, election));
            if doubt < known.0 {
                *known = (doubt, election);
            }
        }
    }
    let older = by_term.len().saturating_sub(ELECTIONS_MAX);
    by_term.into_values().skip(older).map(|(_, election)| election.clone()).collect()
}

fn now_ms() -> u64 {
    millis(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
