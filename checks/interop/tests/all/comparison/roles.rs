//! Users with random roles make the same random calls at both servers. After each answer of Driftless, the
//! test checks that the same user may read all keys on which the answer depends.

use super::accesses::{Access, accesses};
use super::calls::{Answer, Call, Member, normalize_header, put, range};
use super::differences::{ERRORS_OF_OPERATIONS, assert_all_met, meet};
use super::messages::{
    GrantPermission, Listed, Names, Permission, Permissions, RevokePermission, Watch,
};
use super::random::{Random, from_environment};
use super::{Pair, assert_same};
use crate::support::TIMEOUT;
use etcd_client::proto::{PbLeaseKeepAliveRequest, PbLeaseKeepAliveResponse, PbWatchResponse};
use std::collections::BTreeMap;
use std::fmt::Debug;
use tokio::time::timeout;
use tonic::Code;
use tonic_prost::prost::Message;

/// The default of the environment variable `INTEROP_CALLS`. The seed is `INTEROP_SEED`.
const CALLS: u64 = 1_000;

const USERS: [&str; 5] = ["u1", "u2", "u3", "u4", "u5"];
const ROLES: [&str; 4] = ["r1", "r2", "r3", "r4"];

const DENIED: &str = "etcdserver: permission denied";
const NO_USER: &str = "etcdserver: user name is empty";

type Refusal = (Code, String);

/// A user at both servers.
struct User {
    name: &'static str,
    driftless: Member,
    etcd: Member,
}

impl User {
    /// The calls of clients that do not authenticate.
    fn none(pair: &Pair) -> Self {
        Self { name: "", driftless: pair.driftless.with_token(""), etcd: pair.etcd.with_token("") }
    }

    async fn log_in(pair: &Pair, name: &'static str) -> Self {
        let log_in = async |member: &Member| {
            let answer: Listed = member
                .unary("/etcdserverpb.Auth/Authenticate", Names::new(name, name))
                .await
                .unwrap();
            member.with_token(&answer.names[0])
        };
        Self { name, driftless: log_in(&pair.driftless).await, etcd: log_in(&pair.etcd).await }
    }

    /// A call about users and roles, whose answers must be the same.
    async fn manage(
        &self,
        path: &'static str,
        request: impl Message + Clone + Debug + 'static,
    ) -> Result<Vec<String>, Refusal> {
        let call = async |member: &Member| {
            let mut answer: Listed = member.unary(path, request.clone()).await?;
            normalize_header(answer.header.as_mut());
            Ok::<_, Refusal>(answer)
        };
        let (ours, theirs) = (call(&self.driftless).await, call(&self.etcd).await);
        assert_same(&ours, &theirs, &(self.name, path, &request));
        ours.map(|answer| answer.names)
    }

    /// The first responses on a stream, which must be the same.
    async fn check_stream<A>(
        &self,
        path: &'static str,
        request: impl Message + Clone + Debug + 'static,
        normalize: fn(&mut A),
    ) -> Result<A, Refusal>
    where
        A: Message + Default + PartialEq + Debug + 'static,
    {
        let first = async |member: &Member| {
            let mut answer: A = first(member, path, request.clone()).await?;
            normalize(&mut answer);
            Ok::<_, Refusal>(answer)
        };
        let (ours, theirs) = (first(&self.driftless).await, first(&self.etcd).await);
        assert_same(&ours, &theirs, &(self.name, path, &request));
        ours
    }

    /// Whether Driftless refuses a plain read of these keys.
    async fn may_not_read(&self, read: &Call) -> bool {
        let answer = self.driftless.call(read).await;
        answer.refusal().is_some_and(|text| [DENIED, NO_USER].contains(&text))
    }
}

/// The first response on a stream with one request.
async fn first<A: Message + Default + 'static>(
    member: &Member,
    path: &'static str,
    request: impl Message + 'static,
) -> Result<A, Refusal> {
    let mut responses = member.stream(path, request).await?;
    let first = timeout(TIMEOUT, responses.message()).await.expect("a response");
    let first = first.map_err(|status| (status.code(), status.message().to_owned()))?;
    first.ok_or_else(|| (Code::Ok, "the stream has ended".to_owned()))
}

/// The course of the test.
struct Course {
    pair: Pair,
    root: User,
    random: Random,
    results: BTreeMap<String, u64>,
}

impl Course {
    async fn start(seed: u64) -> Option<(Self, Vec<User>)> {
        let pair = Pair::start_since((3, 7)).await?;
        let anonymous = User::none(&pair);
        for name in ["root"].into_iter().chain(USERS) {
            anonymous.manage("/etcdserverpb.Auth/UserAdd", Names::new(name, name)).await.unwrap();
        }
        for name in ["root"].into_iter().chain(ROLES) {
            anonymous.manage("/etcdserverpb.Auth/RoleAdd", Names::new(name, "")).await.unwrap();
        }
        let root_role = Names::new("root", "root");
        anonymous.manage("/etcdserverpb.Auth/UserGrantRole", root_role).await.unwrap();
        anonymous.manage("/etcdserverpb.Auth/AuthEnable", ()).await.unwrap();
        let mut users = vec![anonymous, User::log_in(&pair, "root").await];
        for name in USERS {
            users.push(User::log_in(&pair, name).await);
        }
        let root = User::log_in(&pair, "root").await;
        let random = Random { state: seed, latest: 1, compacted: 0 };
        let mut course = Self { pair, root, random, results: BTreeMap::new() };
        for _ in 0..20 {
            course.change_roles().await;
        }
        Some((course, users))
    }

    /// `root` changes a role or a user.
    async fn change_roles(&mut self) {
        let (user, role) = (self.random.pick(&USERS), self.random.pick(&ROLES));
        let (key, range_end) = (self.random.key().into(), self.random.range_end().into());
        let changed = match self.random.below(10) {
            0..3 => {
                self.root.manage("/etcdserverpb.Auth/UserGrantRole", Names::new(user, role)).await
            }
            3 => {
                self.root.manage("/etcdserverpb.Auth/UserRevokeRole", Names::new(user, role)).await
            }
            4..8 => {
                let access = self.random.below(3) as i32;
                let permission = Some(Permission { access, key, range_end });
                let grant = GrantPermission { role: role.to_owned(), permission };
                self.root.manage("/etcdserverpb.Auth/RoleGrantPermission", grant).await
            }
            _ => self.revoke_permission(role).await,
        };
        self.count("a change of roles", changed.err().as_ref().map(|(_, text)| text.as_str()));
    }

    /// Revokes an existing permission of a role.
    async fn revoke_permission(&mut self, role: &str) -> Result<Vec<String>, Refusal> {
        let get = "/etcdserverpb.Auth/RoleGet";
        let held: Permissions = self.root.driftless.unary(get, Names::new(role, "")).await?;
        let Some(Permission { key, range_end, .. }) = held.permissions.into_iter().next() else {
            return Ok(Vec::new());
        };
        let revoke = RevokePermission { role: role.to_owned(), key, range_end };
        self.root.manage("/etcdserverpb.Auth/RoleRevokePermission", revoke).await
    }

    fn count(&mut self, what: &str, refusal: Option<&str>) {
        let result = refusal.unwrap_or("done");
        *self.results.entry(format!("{what}: {result}")).or_default() += 1;
    }

    /// A call for keys, leases or maintenance. Both answers must be the same, except for known differences.
    async fn call(&mut self, user: &User, call: &Call, number: u64) {
        let context = format!("call {number} of {:?}\n{call:?}", user.name);
        let (ours, theirs) = tokio::join!(user.driftless.call(call), user.etcd.call(call));
        let mut answer = ours.clone();
        if let Some(id) = self.permission_difference(user, call, &ours, &theirs).await {
            meet(id, self.pair.version());
            // Both stores must have the same content again. So `root` repeats the refused call, which then
            // has the answer of the other server.
            let answers = if is_refused(&ours) {
                (self.root.driftless.call(call).await, theirs)
            } else {
                (ours.clone(), self.root.etcd.call(call).await)
            };
            answer = self.pair.compare(call, answers, &context);
        } else {
            self.pair.compare(call, (ours.clone(), theirs), &context);
        }
        if !is_refused(&ours) {
            self.check_secrecy(user, call, &ours, &context).await;
        }
        self.random.latest = answer.revision().unwrap_or(self.random.latest);
        if let (Call::Compact(compact), None) = (call, answer.refusal()) {
            self.random.compacted = compact.revision;
        }
        let kind = format!("{call:?}").split(['(', ' ']).next().unwrap().to_owned();
        self.count(&kind, ours.refusal());
    }

    /// The known difference if only one of the servers refuses a call because of its user.
    async fn permission_difference(
        &self,
        user: &User,
        call: &Call,
        ours: &Answer,
        theirs: &Answer,
    ) -> Option<&'static str> {
        if is_refused(ours) == is_refused(theirs) {
            return None;
        }
        let accesses = accesses(call);
        if user.name.is_empty() {
            return accesses.is_empty().then_some("empty-transaction");
        }
        for access in accesses.iter().filter(|access| access.shows_only_existence) {
            if is_refused(ours) && user.may_not_read(&access.as_read()).await {
                return Some("hidden-keys");
            }
        }
        accesses.iter().any(Access::is_empty).then_some("empty-range-permission")
    }

    /// No answer may reveal what a plain read by the same user would refuse.
    async fn check_secrecy(&self, user: &User, call: &Call, answer: &Answer, context: &str) {
        let mut reads: Vec<Call> = accesses(call).iter().map(Access::as_read).collect();
        if let Answer::TimeToLive(lease) = answer {
            let read = |key: &Vec<u8>| Call::Range(range(&String::from_utf8_lossy(key), ""));
            reads.extend(lease.keys.iter().map(read));
        }
        // Other errors concern the request alone.
        let depends_on_keys =
            answer.refusal().is_none_or(|text| ERRORS_OF_OPERATIONS.contains(&text));
        for read in reads.iter().filter(|_| depends_on_keys) {
            assert!(
                !user.may_not_read(read).await,
                "the answer reveals {read:?}: {answer:?}\n{context}"
            );
        }
    }

    /// A call of another kind: a stream, or one about users.
    async fn other_call(&mut self, user: &User) {
        let header = |answer: &mut PbWatchResponse| normalize_header(answer.header.as_mut());
        let names = Names::new(self.random.pick(&USERS), "");
        let refusal = match self.random.below(7) {
            0 | 1 => {
                let watch = Watch::new(
                    self.random.pick(&["a", "b", "c"]),
                    self.random.pick(&["", "d", "\0"]),
                );
                let created = user.check_stream("/etcdserverpb.Watch/Watch", watch, header).await;
                let reason = created.unwrap().cancel_reason;
                (!reason.is_empty()).then_some(reason)
            }
            2 | 3 => {
                let request = PbLeaseKeepAliveRequest { id: self.random.lease() };
                let header = |answer: &mut PbLeaseKeepAliveResponse| {
                    normalize_header(answer.header.as_mut());
                };
                let path = "/etcdserverpb.Lease/LeaseKeepAlive";
                user.check_stream(path, request, header).await.err().map(|(_, text)| text)
            }
            4 => user.manage("/etcdserverpb.Auth/UserGet", names).await.err().map(|(_, text)| text),
            5 => user.manage("/etcdserverpb.Auth/UserList", ()).await.err().map(|(_, text)| text),
            _ => {
                let add = Names::new("another", "");
                user.manage("/etcdserverpb.Auth/RoleAdd", add).await.err().map(|(_, text)| text)
            }
        };
        self.count("another call", refusal.as_deref());
    }
}

fn is_refused(answer: &Answer) -> bool {
    answer.refusal().is_some_and(|text| [DENIED, NO_USER].contains(&text))
}

#[tokio::test]
async fn users_with_random_roles_have_the_same_answers_as_in_etcd() {
    let seed = from_environment("INTEROP_SEED", 1);
    let calls = from_environment("INTEROP_CALLS", CALLS);
    println!("seed {seed}, {calls} calls");
    let Some((mut course, users)) = Course::start(seed).await else { return };
    for number in 0..calls {
        let user = &users[course.random.below(users.len() as u64) as usize];
        match course.random.below(40) {
            0 => course.change_roles().await,
            1..4 => course.other_call(user).await,
            4 => {
                let all =
                    [Call::Leases, Call::Members, Call::Status, Call::HashKv(0), Call::Alarms];
                let call = all[course.random.below(5) as usize].clone();
                course.call(user, &call, number).await;
            }
            _ => {
                let call = course.random.call();
                course.call(user, &call, number).await;
            }
        }
    }
    println!("{:#?}", course.results);
    if calls >= CALLS {
        for kind in ["Range", "Put", "Delete", "Txn", "Grant", "another call"] {
            for result in ["done", DENIED] {
                let expected = format!("{kind}: {result}");
                // Any user may grant a lease.
                let is_possible = (kind, result) != ("Grant", DENIED);
                let occurred = course.results.contains_key(&expected);
                assert!(occurred || !is_possible, "{expected:?} never occurred");
            }
        }
        let etcd = course.pair.version();
        assert_all_met("users_with_random_roles_have_the_same_answers_as_in_etcd", etcd);
    }
}

#[tokio::test]
async fn a_watch_ends_with_the_permission_unlike_in_etcd() {
    let Some((course, users)) = Course::start(1).await else { return };
    let (root, user) = (&course.root, users.last().expect("some users"));
    let role = Names::new("only", "");
    root.manage("/etcdserverpb.Auth/RoleAdd", role).await.unwrap();
    let permission = Some(Permission { access: 0, key: b"secret".into(), range_end: Vec::new() });
    let grant = GrantPermission { role: "only".to_owned(), permission };
    root.manage("/etcdserverpb.Auth/RoleGrantPermission", grant).await.unwrap();
    for role in ROLES {
        let revoked = root.manage("/etcdserverpb.Auth/UserRevokeRole", Names::new(user.name, role));
        let _ = revoked.await;
    }
    let give = Names::new(user.name, "only");
    root.manage("/etcdserverpb.Auth/UserGrantRole", give.clone()).await.unwrap();
    let watch = async |member: &Member| {
        let mut responses: tonic::Streaming<PbWatchResponse> =
            member.stream("/etcdserverpb.Watch/Watch", Watch::new("secret", "")).await.unwrap();
        let created = responses.message().await.unwrap().unwrap();
        assert!(created.created && !created.canceled, "{created:?}");
        responses
    };
    let (mut ours, mut theirs) = (watch(&user.driftless).await, watch(&user.etcd).await);
    root.manage("/etcdserverpb.Auth/UserRevokeRole", give).await.unwrap();
    for member in [&root.driftless, &root.etcd] {
        assert_eq!(member.call(&Call::Put(put("secret", "1"))).await.refusal(), None);
    }
    let next = async |stream: &mut tonic::Streaming<PbWatchResponse>| {
        timeout(TIMEOUT, stream.message()).await.expect("a response").unwrap().unwrap()
    };
    let (ours, theirs) = (next(&mut ours).await, next(&mut theirs).await);
    assert!(ours.canceled && ours.events.is_empty(), "{ours:?}");
    assert_eq!(theirs.events.len(), 1, "{theirs:?}");
    meet("watch-of-revoked-permission", course.pair.version());
    assert_all_met("a_watch_ends_with_the_permission_unlike_in_etcd", course.pair.version());
}
