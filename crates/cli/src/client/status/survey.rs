//! Asks all members at the same time, without waiting long for one that hangs.
//!
//! Each member is asked for its page `/status` first. That needs no login and no leader, so a member
//! that does not answer it at once is in trouble.

use super::answer::{Answer, Reported};
use super::programs;
use crate::client::Connection;
use crate::client::inspect::{is_witness, member_list};
use crate::failure::Failure;
use crate::output::readable;
use driftless_diagnosis::{Contact, Facts, Log, Member, Program, Programs, Share, StatusReport};
use driftless_etcd_api as pb;
use driftless_etcd_api::client::{LoadClient, MaintenanceClient};
use driftless_etcd_client::{Cluster, Connector, Endpoint, accepts_connections, describe};
use std::cmp::Reverse;
use std::io::ErrorKind;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// How long a member may take, unless the others say that it runs.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(750);

const NO_ADDRESS: &str = "it has not published a client URL";

/// How members are called.
#[derive(Clone)]
struct Caller {
    connector: Connector,
    timeout: Duration,
}

pub(in crate::client) struct Survey {
    /// The answer of each member.
    pub(super) answers: Vec<Answer>,
    /// The state of each member, combined from all answers.
    pub(super) members: Vec<Member>,
    pub(super) programs: Programs,
    /// The endpoints at which a member of another cluster has answered.
    pub(super) strangers: Vec<Endpoint>,
    /// The page that has said which cluster is meant.
    page: Option<StatusReport>,
}

pub(in crate::client) async fn survey(
    connection: &Connection,
    cluster: &Cluster,
) -> Result<Survey, Failure> {
    let caller = Caller { connector: cluster.connector().clone(), timeout: cluster.timeout() };
    let first = best_report(&caller, cluster.endpoints(), ANSWER_TIMEOUT).await;
    // Far from the cluster, everything takes longer.
    let answer_timeout = match &first {
        Some(first) => ANSWER_TIMEOUT.max(first.took * 4).min(cluster.timeout()),
        None => cluster.timeout(),
    };
    let first = first.map(|first| (first.endpoint, first.page));
    let members = match &first {
        // The call may need a user, but the verdict does not.
        Some((endpoint, report)) if serves(report) && knows_leader(report) => {
            member_list(&cluster.only(endpoint), "status")
                .await
                .unwrap_or_else(|_| report.members.iter().map(listed).collect())
        }
        Some((_, page)) => page.members.iter().map(listed).collect(),
        None => {
            // A member that does not serve yet answers no calls, so its late page is the only list.
            let late = async {
                let first = best_report(&caller, cluster.endpoints(), cluster.timeout()).await;
                first.map(|first| first.page).filter(|report| !serves(report))
            };
            tokio::select! {
                members = member_list(cluster, "status") => members?,
                Some(report) = late => report.members.iter().map(listed).collect(),
            }
        }
    };
    let urls = members.iter().flat_map(|member| &member.client_urls);
    let everyone: Vec<Endpoint> = urls.filter_map(|url| url.parse().ok()).collect();
    let ask = |member| tokio::spawn(ask(caller.clone(), member, everyone.clone(), answer_timeout));
    // The default ports may belong to unrelated clusters.
    let named = if connection.names_endpoints()? { cluster.endpoints() } else { &[] };
    let unlisted = named.iter().filter(|endpoint| !everyone.contains(endpoint));
    let mut others = reports(&caller, &unlisted.cloned().collect::<Vec<_>>());
    let others_end = Instant::now() + answer_timeout;
    let mut answers = Vec::new();
    for asking in members.into_iter().map(ask).collect::<Vec<_>>() {
        answers.push(asking.await.map_err(|error| Failure::new(error.to_string()))?);
    }
    let own_page = |it: &Answer| Process::of(it.endpoint.parse().ok()?, it.report()?);
    let mut judged: Vec<Process> = answers.iter().filter_map(own_page).collect();
    judged.extend(first.as_ref().and_then(|(at, page)| Process::of(at.clone(), page)));
    let mut strangers = Vec::new();
    while let Ok(Some(answer)) = timeout_at(others_end, others.join_next()).await {
        let Ok(Some((endpoint, report))) = answer else { continue };
        let is_listed = |id: &String| answers.iter().any(|it| it.id() == *id);
        // A member that is joining knows no members yet.
        let has_other_members =
            observer(&report).is_some() && !report.members.iter().any(|it| is_listed(&it.id));
        let duplicate = is_duplicate(&caller, endpoint.clone(), &report, &judged);
        if has_other_members || timeout(answer_timeout * 2, duplicate).await == Ok(true) {
            strangers.push(endpoint);
        }
    }
    strangers.sort_by(|one, other| one.as_str().cmp(other.as_str()));
    let own_pages = || answers.iter().filter_map(|it| it.page.as_ref());
    let page = first.map(|(_, page)| page);
    let first = || page.iter();
    let mut programs = programs::reported(first().chain(own_pages()));
    programs::complete(&mut programs, &answers, &caller.connector, answer_timeout).await;
    let is_ours = |it: &&StatusReport| programs.get(&it.observer) != Some(&Program::OtherCluster);
    let reports = || own_pages().chain(first()).filter(is_ours);
    let members = answers.iter().map(|answer| known(answer, reports())).collect();
    Ok(Survey { answers, members, programs, strangers, page })
}

impl Survey {
    /// Whether a member waits with the data of etcd. Another member answers at its client URL meanwhile.
    pub(in crate::client) fn is_waiting(&self, id: u64) -> bool {
        let id = format!("{id:x}");
        let says_so = |page: &StatusReport| page.programs.get(&id) == Some(&Program::Waiting);
        let own_page =
            self.answers.iter().filter_map(|it| it.page.as_ref()).find(|it| it.observer == id);
        self.programs.get(&id) == Some(&Program::Waiting) || own_page.is_some_and(says_so)
    }

    /// Whether the cluster has removed a member. `None` if no member tells, as with etcd.
    pub(in crate::client) fn was_removed(&self, id: u64) -> Option<bool> {
        let lists = self.answers.iter().map(|it| &it.page).chain([&self.page]);
        let lists = lists.filter_map(|page| page.as_ref()?.removed.as_ref());
        lists.map(|removed| removed.contains(&format!("{id:x}"))).max()
    }
}

/// One run of a member, and the endpoint at which it has answered.
#[derive(PartialEq)]
struct Process {
    endpoint: Endpoint,
    id: String,
    started_ms: u64,
}

impl Process {
    fn of(endpoint: Endpoint, report: &StatusReport) -> Option<Self> {
        let started_ms = observer(report)?.facts.as_ref()?.started_ms;
        Some(Self { endpoint, id: report.observer.clone(), started_ms })
    }

    async fn still_runs(&self, caller: &Caller) -> bool {
        let answer = reports(caller, std::slice::from_ref(&self.endpoint)).join_next().await;
        let Some(Ok(Some((endpoint, page)))) = answer else { return false };
        Self::of(endpoint, &page).as_ref() == Some(self)
    }
}

/// Whether a second process has the ID of a judged member. IDs are derived from the options, so clusters that were
/// bootstrapped with the same options have the same IDs.
async fn is_duplicate(
    caller: &Caller,
    endpoint: Endpoint,
    report: &StatusReport,
    judged: &[Process],
) -> bool {
    let Some(other) = Process::of(endpoint, report) else { return false };
    let Some(own) = judged.iter().find(|it| it.id == other.id) else { return false };
    // One member with two addresses may have restarted between the two answers.
    own.started_ms != other.started_ms
        && own.still_runs(caller).await
        && other.still_runs(caller).await
}

/// The page of an endpoint.
struct Received {
    endpoint: Endpoint,
    page: StatusReport,
    took: Duration,
}

/// The report that says which cluster is meant: one that most endpoints agree with, and among those the one
/// of the first endpoint. Only voters with data list the members.
async fn best_report(
    caller: &Caller,
    endpoints: &[Endpoint],
    within: Duration,
) -> Option<Received> {
    let (began, mut asking) = (Instant::now(), reports(caller, endpoints));
    let (mut end, mut received) = (began + within, Vec::<Received>::new());
    let with_leader_of = |all: &[Received], with: &Received| {
        let leader = leader_of(&with.page);
        all.iter().filter(|it| leader.is_some() && leader_of(&it.page) == leader).count()
    };
    while let Ok(Some(answer)) = timeout_at(end, asking.join_next()).await {
        if let Ok(Some((endpoint, page))) = answer
            && observer(&page).is_some_and(|it| it.votes && !it.is_witness)
        {
            received.push(Received { endpoint, page, took: began.elapsed() });
            end = end.min(Instant::now() + ANSWER_TIMEOUT);
        }
        if received.iter().any(|it| 2 * with_leader_of(&received, it) > endpoints.len()) {
            break;
        }
    }
    let position = |it: &Received| endpoints.iter().position(|endpoint| *endpoint == it.endpoint);
    let rank = |at: &usize| {
        let own = &received[*at];
        let agreeing = received
            .iter()
            .filter(|it| accepts(&own.page, &it.page) && accepts(&it.page, &own.page));
        (agreeing.count(), with_leader_of(&received, own), Reverse(position(own)))
    };
    let best = (0..received.len()).max_by_key(rank)?;
    Some(received.swap_remove(best))
}

/// Whether the member with this page counts the other one among the members of its cluster.
fn accepts(page: &StatusReport, other: &StatusReport) -> bool {
    let id = &other.observer;
    page.members.iter().any(|member| member.id == *id)
        && page.programs.get(id) != Some(&Program::OtherCluster)
}

fn reports(caller: &Caller, endpoints: &[Endpoint]) -> JoinSet<Option<(Endpoint, StatusReport)>> {
    let report = |endpoint: &Endpoint| {
        let (connector, endpoint) = (caller.connector.clone(), endpoint.clone());
        async move {
            let page = connector.page(&endpoint, "/status", || ()).await.ok()??;
            Some((endpoint, serde_json::from_slice(&page).ok()?))
        }
    };
    endpoints.iter().map(report).collect()
}

fn observer(report: &StatusReport) -> Option<&Member> {
    report.members.iter().find(|member| member.id == report.observer)
}

/// Whether the member that reports answers calls.
fn serves(report: &StatusReport) -> bool {
    observer(report).and_then(|it| it.facts.as_ref()).is_some_and(|facts| !facts.is_starting)
}

/// Without a leader, a login waits until its timeout.
fn knows_leader(report: &StatusReport) -> bool {
    leader_of(report).is_some()
}

/// The leader that the reporting member follows, and its term.
fn leader_of(report: &StatusReport) -> Option<(&str, u64)> {
    let facts = observer(report)?.facts.as_ref()?;
    Some((facts.leader.as_deref()?, facts.term))
}

fn listed(member: &Member) -> pb::Member {
    let role = match member {
        Member { is_witness: true, .. } => pb::MemberRole::Witness,
        Member { votes: true, .. } => pb::MemberRole::Voter,
        _ => pb::MemberRole::Learner,
    };
    pb::Member {
        id: u64::from_str_radix(&member.id, 16).unwrap_or(0),
        name: member.name.clone(),
        peer_urls: member.peer_urls.clone(),
        client_urls: member.client_urls.clone(),
        is_learner: !member.votes,
        role: role as i32,
    }
}

async fn ask(
    caller: Caller,
    member: pb::Member,
    everyone: Vec<Endpoint>,
    answer_timeout: Duration,
) -> Answer {
    let mut answer = Answer {
        member,
        endpoint: String::new(),
        status: Err(NO_ADDRESS.to_owned()),
        load: pb::LoadResponse::default(),
        contact: Contact::Unknown,
        page: None,
        etcd_id: None,
    };
    if is_witness(&answer.member) {
        answer.status = probe_witness(&answer.member, answer_timeout).await.map(Reported::Witness);
        return answer;
    }
    let id = answer.id();
    // A member that is only slow is waited for.
    let give_up = async {
        sleep(answer_timeout).await;
        if is_heard(&caller, &everyone, &id, answer_timeout / 5).await {
            sleep(caller.timeout.saturating_sub(answer_timeout)).await;
        }
    };
    let began = Instant::now();
    let found = tokio::select! {
        biased;
        found = read_page(&caller, &mut answer) => found,
        () = give_up => {
            answer.status = Err(format!("no answer within {:.1} s", began.elapsed().as_secs_f64()));
            None
        }
    };
    if let Some(endpoint) = found {
        if answer.report().is_none_or(serves) {
            let can_log_in = answer.report().is_none_or(knows_leader);
            let max_wait = if can_log_in { caller.timeout } else { answer_timeout };
            answer.status = call(&caller.connector, &endpoint, max_wait, &mut answer.load).await;
            if let (None, Ok(Reported::Status(status))) = (&answer.page, &answer.status) {
                let id = status.header.as_ref().map_or(answer.member.id, |it| it.member_id);
                // Only Driftless reports its versions.
                answer.etcd_id = status.versions.is_none().then_some(id);
                if id != answer.member.id {
                    answer.status = Err("another member answers for it".to_owned());
                    answer.contact = Contact::Failed;
                }
            }
        } else {
            answer.status = Err("it has started, but does not serve yet".to_owned());
        }
    }
    answer
}

/// Tries the URLs of a member, and returns the one that answers.
async fn read_page(caller: &Caller, answer: &mut Answer) -> Option<Endpoint> {
    for url in answer.member.client_urls.clone() {
        let endpoint = match url.parse::<Endpoint>() {
            Ok(endpoint) => endpoint,
            Err(error) => {
                (answer.endpoint, answer.status) = (url, Err(error.to_string()));
                continue;
            }
        };
        (answer.endpoint, answer.contact) = (endpoint.to_string(), Contact::Failed);
        let connected = || answer.contact = Contact::Silent;
        match caller.connector.page(&endpoint, "/status", connected).await {
            Ok(page) => {
                answer.contact = Contact::Connected;
                answer.page = page.and_then(|page| serde_json::from_slice(&page).ok());
                return Some(endpoint);
            }
            Err(error) => {
                let is_refused = error.kind() == ErrorKind::ConnectionRefused;
                answer.contact = if is_refused { Contact::Refused } else { Contact::Failed };
                answer.status = Err(driftless_etcd_client::root_cause(&error));
            }
        }
    }
    None
}

/// Whether another member has just heard from this one.
async fn is_heard(caller: &Caller, everyone: &[Endpoint], id: &str, within: Duration) -> bool {
    let mut asking = reports(caller, everyone);
    let heard = async {
        while let Some(answer) = asking.join_next().await {
            let Ok(Some((_, report))) = answer else { continue };
            let facts = observer(&report).and_then(|it| it.facts.as_ref());
            let link = facts.and_then(|facts| facts.links.iter().find(|link| link.to == id));
            let heard = link.and_then(|link| link.heard_ms).map(Duration::from_millis);
            if report.observer == id || heard.is_some_and(|heard| heard < ANSWER_TIMEOUT * 2 / 3) {
                return true;
            }
        }
        false
    };
    timeout(within, heard).await.unwrap_or(false)
}

/// The state of a witness as far as it can be determined from here. Its peers may have a
/// separate network, but if the connection is refused, it is not running.
async fn probe_witness(member: &pb::Member, within: Duration) -> Result<&'static str, String> {
    match accepts_connections(member, within).await {
        Ok(()) => Ok("witness"),
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
            Err(format!("nothing listens on {}", member.peer_urls.join(",")))
        }
        Err(_) => Ok("witness, not reachable from here"),
    }
}

/// The state of a member, and its load. Only some users may see the load.
async fn call(
    connector: &Connector,
    endpoint: &Endpoint,
    max_wait: Duration,
    load: &mut pb::LoadResponse,
) -> Result<Reported, String> {
    let channel =
        connector.connect(endpoint, max_wait).await.map_err(|reason| reason.to_string())?;
    let mut client = MaintenanceClient::new(channel.clone());
    let status = match timeout(max_wait, client.status(pb::StatusRequest {})).await {
        Ok(status) => status.map_err(|status| describe(&status))?.into_inner(),
        Err(_) => return Err(format!("no answer within {} s", max_wait.as_secs_f64())),
    };
    if let Ok(Ok(answer)) =
        timeout(max_wait, LoadClient::new(channel).load(pb::LoadRequest {})).await
    {
        *load = answer.into_inner();
    }
    Ok(Reported::Status(Box::new(status)))
}

/// A member with the newest facts that any report has of it.
fn known<'a>(answer: &Answer, reports: impl Iterator<Item = &'a StatusReport>) -> Member {
    let (member, id) = (&answer.member, answer.id());
    let all = reports.flat_map(|report| &report.members).filter(|it| it.id == id);
    let mut facts =
        all.filter_map(|it| it.facts.as_ref()).min_by_key(|facts| facts.age_ms).cloned();
    if let (None, Ok(Reported::Status(status))) = (&answer.page, &answer.status) {
        facts = Some(facts_in_status(member.id, status));
    }
    if let Some(facts) = &mut facts {
        let share = |row: &pb::LoadRow| {
            let pb::LoadRow { requests, bytes, time_us, .. } = *row;
            Share { name: readable(&row.name), requests, bytes, time_us }
        };
        facts.requests.clients = answer.load.clients.iter().map(share).collect();
        facts.requests.prefixes = answer.load.prefixes.iter().map(share).collect();
    }
    Member {
        id,
        name: member.name.clone(),
        client_urls: member.client_urls.clone(),
        votes: !member.is_learner && member.role() != pb::MemberRole::Learner,
        is_witness: is_witness(member),
        contact: answer.contact,
        facts,
        ..Member::default()
    }
}

/// The little that a client learns without the page `/status`, as from etcd.
fn facts_in_status(id: u64, status: &pb::StatusResponse) -> Facts {
    Facts {
        uptime_s: u32::MAX.into(),
        role: if status.leader == id { "leader" } else { "follower" }.to_owned(),
        term: status.raft_term,
        leader: (status.leader != 0).then(|| format!("{:x}", status.leader)),
        log: Log {
            committed: status.raft_index,
            applied: status.raft_applied_index,
            ..Log::default()
        },
        ..Facts::default()
    }
}
