//! Membership changes and leadership transfers: in a cluster with one running member, to which
//! members are added that never start, and in a cluster of three with one failed member.

use super::calls::{Call, Member, normalize_header, range};
use super::differences::{assert_all_met, meet};
use super::{Pair, assert_same};
use crate::support::eventually;
use etcd_client::proto::{
    PbMember, PbMemberAddRequest, PbMemberAddResponse, PbMemberListRequest, PbMemberListResponse,
    PbMemberPromoteRequest, PbMemberPromoteResponse, PbMemberRemoveRequest, PbMemberRemoveResponse,
    PbMemberUpdateRequest, PbMemberUpdateResponse, PbMoveLeaderRequest, PbMoveLeaderResponse,
    PbResponseHeader,
};
use tonic::Code;

/// The member that a step changes.
#[derive(Clone, Copy, Debug)]
enum Target {
    /// The member that receives the request.
    Itself,
    /// An initial member, by its number. The first is 1.
    Founder(usize),
    /// The member that was added last.
    Added,
    /// An unknown ID.
    NotMember,
}

use Target::{Added, Founder, Itself, NotMember};

#[derive(Clone, Copy, Debug)]
enum Step {
    Add(&'static [&'static str]),
    AddLearner(&'static [&'static str]),
    /// With the peer URL of the running member.
    AddExisting,
    Remove(Target),
    Promote(Target),
    Update(Target, &'static [&'static str]),
    /// To the peer URL of the running member.
    UpdateToExisting(Target),
    MoveLeader(Target),
}

const ONE: &[&str] = &["http://127.0.0.1:1"];
/// Differs from `ONE`, because etcd derives IDs from the URLs and the time in seconds.
const ONE_AND_MORE: &[&str] = &["http://127.0.0.1:1", "http://127.0.0.1:4"];
const TWO: &[&str] = &["http://127.0.0.1:2", "http://127.0.0.1:3"];
const THREE: &[&str] = &["http://127.0.0.1:5"];

/// Each step, and its result in both clusters. No learner is updated: see `updated-learner`.
const STEPS: &[(Step, Result<(), &str>)] = &[
    (Step::Add(&[]), BAD_URLS),
    (Step::Add(&["nonsense"]), BAD_URLS),
    (Step::Add(&["http://127.0.0.1"]), BAD_URLS),
    (Step::Add(&["http://127.0.0.1:1/path"]), BAD_URLS),
    (Step::Add(&["http://127.0.0.1:1/"]), BAD_URLS),
    (Step::AddExisting, URL_EXISTS),
    (Step::Remove(NotMember), NOT_FOUND),
    (Step::Remove(Itself), NOT_ENOUGH),
    (Step::Promote(NotMember), NOT_FOUND),
    (Step::Promote(Itself), NO_LEARNER),
    (Step::Update(NotMember, ONE), NOT_FOUND),
    (Step::MoveLeader(NotMember), BAD_TRANSFEREE),
    (Step::MoveLeader(Itself), Ok(())),
    (Step::AddLearner(ONE), Ok(())),
    (Step::AddLearner(ONE_AND_MORE), URL_EXISTS),
    (Step::AddLearner(TWO), TOO_MANY),
    (Step::Promote(Added), NOT_IN_SYNC),
    (Step::MoveLeader(Added), BAD_TRANSFEREE),
    (Step::UpdateToExisting(Added), URL_EXISTS),
    (Step::Update(Itself, TWO), Ok(())),
    (Step::Remove(Itself), NOT_ENOUGH),
    (Step::Remove(Added), Ok(())),
    (Step::Remove(Added), NOT_FOUND),
    (Step::Promote(Added), NOT_FOUND),
    (Step::Update(Added, ONE), NOT_FOUND),
    // After this step, etcd has no majority.
    (Step::Add(THREE), Ok(())),
    (Step::Add(ONE), NOT_ENOUGH),
];

const INVALID_UPDATE: Step = Step::Update(Itself, &["nonsense"]);

const BAD_URLS: Result<(), &str> = Err("etcdserver: given member URLs are invalid");
const URL_EXISTS: Result<(), &str> = Err("etcdserver: Peer URLs already exists");
const NOT_FOUND: Result<(), &str> = Err("etcdserver: member not found");
const NOT_ENOUGH: Result<(), &str> =
    Err("etcdserver: re-configuration failed due to not enough started members");
const NO_LEARNER: Result<(), &str> = Err("etcdserver: can only promote a learner member");
const NOT_IN_SYNC: Result<(), &str> =
    Err("etcdserver: can only promote a learner member which is in sync with leader");
const TOO_MANY: Result<(), &str> = Err("etcdserver: too many learner members in cluster");
const BAD_TRANSFEREE: Result<(), &str> = Err("etcdserver: bad leader transferee");

/// The result of a step: the header, the added member, and all members.
type Answer = Result<(Option<PbResponseHeader>, Option<PbMember>, Vec<PbMember>), (Code, String)>;

/// One of the two servers, with the IDs of its members.
struct Server<'a> {
    member: &'a Member,
    /// Ordered by name. The first is the member that receives the requests.
    founders: Vec<PbMember>,
    added: u64,
}

impl<'a> Server<'a> {
    async fn of(member: &'a Member) -> Self {
        let list: PbMemberListResponse = member
            .unary("/etcdserverpb.Cluster/MemberList", PbMemberListRequest::default())
            .await
            .expect("member answers");
        let mut founders = list.members;
        founders.sort_by(|a, b| a.name.cmp(&b.name));
        assert_eq!(founders[0].client_ur_ls, [member.url.as_str()]);
        Self { member, founders, added: 0 }
    }

    fn id(&self, target: Target) -> u64 {
        match target {
            Itself => self.founders[0].id,
            Founder(number) => self.founders[number - 1].id,
            Added => self.added,
            NotMember => 7,
        }
    }

    async fn run(&mut self, step: Step) -> Answer {
        let own = self.founders[0].peer_ur_ls.clone();
        let texts = |urls: &[&str]| urls.iter().map(|url| (*url).to_owned()).collect();
        let answer = match step {
            Step::Add(urls) => self.add(texts(urls), false).await,
            Step::AddLearner(urls) => self.add(texts(urls), true).await,
            Step::AddExisting => self.add(own, false).await,
            Step::Remove(target) => {
                let request = PbMemberRemoveRequest { id: self.id(target) };
                let path = "/etcdserverpb.Cluster/MemberRemove";
                let answer = self.member.unary(path, request).await;
                answer.map(|a: PbMemberRemoveResponse| (a.header, None, a.members))
            }
            Step::Promote(target) => {
                let request = PbMemberPromoteRequest { id: self.id(target) };
                let path = "/etcdserverpb.Cluster/MemberPromote";
                let answer = self.member.unary(path, request).await;
                answer.map(|a: PbMemberPromoteResponse| (a.header, None, a.members))
            }
            Step::Update(target, urls) => self.update(target, texts(urls)).await,
            Step::UpdateToExisting(target) => self.update(target, own).await,
            Step::MoveLeader(target) => {
                let request = PbMoveLeaderRequest { target_id: self.id(target) };
                let path = "/etcdserverpb.Maintenance/MoveLeader";
                let answer = self.member.unary(path, request).await;
                answer.map(|a: PbMoveLeaderResponse| (a.header, None, Vec::new()))
            }
        };
        answer.map(|(mut header, member, members)| {
            normalize_header(header.as_mut());
            let mut members: Vec<_> =
                members.into_iter().map(|member| self.normalize_member(member)).collect();
            members.sort_by(|a, b| a.peer_ur_ls.cmp(&b.peer_ur_ls));
            (header, member.map(|member| self.normalize_member(member)), members)
        })
    }

    async fn add(&mut self, peer_ur_ls: Vec<String>, is_learner: bool) -> Answer {
        let request = PbMemberAddRequest { peer_ur_ls, is_learner };
        let answer = self.member.unary("/etcdserverpb.Cluster/MemberAdd", request).await;
        let answer: PbMemberAddResponse = answer?;
        self.added = answer.member.as_ref().expect("added member").id;
        Ok((answer.header, answer.member, answer.members))
    }

    async fn update(&self, target: Target, peer_ur_ls: Vec<String>) -> Answer {
        let request = PbMemberUpdateRequest { id: self.id(target), peer_ur_ls };
        let answer = self.member.unary("/etcdserverpb.Cluster/MemberUpdate", request).await;
        answer.map(|a: PbMemberUpdateResponse| (a.header, None, a.members))
    }

    /// Replaces the IDs, and the URLs of initial members, which differ between the servers.
    fn normalize_member(&self, mut member: PbMember) -> PbMember {
        let founder = self.founders.iter().position(|founder| founder.id == member.id);
        if let Some(number) = founder {
            let url = vec![format!("http://founder-{}", number + 1)];
            (member.peer_ur_ls, member.client_ur_ls) = (url.clone(), url);
        }
        member.id = match founder {
            Some(number) => number as u64 + 1,
            None if member.id == self.added => 100,
            None => member.id,
        };
        member
    }

    /// Repeats the step until the server has detected the state of the other members. Until then,
    /// `is_outdated` is true for its answers.
    async fn run_until_changed(
        &mut self,
        step: Step,
        is_outdated: impl Fn(&Answer) -> bool,
    ) -> Answer {
        eventually(&format!("another answer to {step:?}"), async || {
            let answer = self.run(step).await;
            (!is_outdated(&answer)).then_some(answer)
        })
        .await
    }
}

#[tokio::test]
async fn membership_changes_have_the_same_results_as_in_etcd() {
    let Some(pair) = Pair::start().await else { return };
    let (mut ours, mut theirs) = (Server::of(&pair.driftless).await, Server::of(&pair.etcd).await);
    let refused = ours.run(INVALID_UPDATE).await.expect_err("the URL is invalid");
    assert_eq!(Err(refused.1.as_str()), BAD_URLS);
    theirs.run(INVALID_UPDATE).await.expect("etcd does not check the URL");
    meet("invalid-member-url", pair.version());
    theirs.run(Step::UpdateToExisting(Itself)).await.expect("the former URL is valid");
    assert_all_met("membership_changes_have_the_same_results_as_in_etcd", pair.version());
    for (number, (step, result)) in STEPS.iter().enumerate() {
        let (our, their) = tokio::join!(ours.run(*step), theirs.run(*step));
        assert_same(&our, &their, &format_args!("step {number}: {step:?}"));
        let refusal = our.as_ref().err().map(|(_, text)| text.as_str());
        assert_eq!(refusal, result.err(), "step {number}: {step:?}: {our:#?}");
    }
    println!("{} steps", STEPS.len());
}

/// The results in a cluster of three after the failure of the third member was detected.
const STEPS_WITHOUT_ONE: &[(Step, Result<(), &str>)] = &[
    (Step::AddLearner(ONE), UNHEALTHY),
    (Step::Remove(Itself), UNHEALTHY),
    (Step::Remove(Founder(2)), UNHEALTHY),
    (Step::Promote(Founder(2)), NO_LEARNER),
    (Step::Update(Founder(3), TWO), Ok(())),
    // The failed member can be removed, and the remaining two accept a new member.
    (Step::Remove(Founder(3)), Ok(())),
    (Step::Add(THREE), Ok(())),
    (Step::Add(ONE), NOT_ENOUGH),
    (Step::Remove(Founder(2)), NOT_ENOUGH),
    (Step::Remove(Added), Ok(())),
];

const UNHEALTHY: Result<(), &str> = Err("etcdserver: unhealthy cluster");

fn is_unhealthy(answer: &Answer) -> bool {
    answer.as_ref().is_err_and(|(_, text)| Err(text.as_str()) == UNHEALTHY)
}

#[tokio::test]
async fn a_failed_member_blocks_changes_like_in_etcd() {
    let Some(mut pair) = Pair::start_of(3).await else { return };
    let (mut ours, mut theirs) = (Server::of(&pair.driftless).await, Server::of(&pair.etcd).await);
    for step in [Step::AddLearner(ONE), Step::Remove(Added)] {
        let our = ours.run_until_changed(step, is_unhealthy).await;
        let their = theirs.run_until_changed(step, is_unhealthy).await;
        assert_same(&our, &their, &step);
        assert!(our.is_ok(), "{step:?}: {our:?}");
    }
    for cluster in &mut pair.clusters {
        cluster.kill(3);
    }
    // Wait until there is a leader again.
    for member in [&pair.driftless, &pair.etcd] {
        eventually("reads succeed", async || {
            let answer = member.call(&Call::Range(range("k", ""))).await;
            answer.refusal().is_none().then_some(())
        })
        .await;
    }
    // A step that both servers refuse, healthy or not.
    let is_healthy = |answer: &Answer| !is_unhealthy(answer);
    ours.run_until_changed(Step::AddExisting, is_healthy).await.unwrap_err();
    theirs.run_until_changed(Step::AddExisting, is_healthy).await.unwrap_err();
    for (number, (step, result)) in STEPS_WITHOUT_ONE.iter().enumerate() {
        let (our, their) = tokio::join!(ours.run(*step), theirs.run(*step));
        assert_same(&our, &their, &format_args!("step {number}: {step:?}"));
        let refusal = our.as_ref().err().map(|(_, text)| text.as_str());
        assert_eq!(refusal, result.err(), "step {number}: {step:?}: {our:#?}");
    }
}
