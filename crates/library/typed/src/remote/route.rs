//! The addresses of a cluster, and the order in which a client tries them.

use super::wire::Welcome;
use crate::error::CallError;
use std::collections::{BTreeSet, VecDeque};

/// The ID of a member of a hosted group is that of its host, plus a multiple of this number.
pub const HOST_IDS: u64 = 1_000_000;
const HOST_PREFIX: &str = " (host ";

/// The addresses that a client knows, and how far it is in choosing a member.
#[derive(Default)]
pub(super) struct Route {
    given: Vec<String>,
    /// The addresses in the last welcome that has named a leader, and in all later ones.
    learnt: Vec<(u64, String)>,
    /// The address that was tried last.
    last: Option<String>,
    /// The members that the client has used since its last result, and that knew a leader or were named as one.
    /// Followers may not know yet that they have failed.
    left: BTreeSet<u64>,
    /// The follower that has redirected the client to its leader. The next round begins there, so that it skips no member.
    referrer: Option<String>,
    /// The addresses that remain in this round.
    round: VecDeque<String>,
    rounds: u64,
    /// How often hosts have named the members.
    redirections: usize,
    /// The leader that a follower has named during this choice.
    leader: Option<String>,
    /// Whether the chosen member knows no leader, or follows a member that the client has left.
    pub(super) is_doubtful: bool,
    /// Whether a member has ever answered at an address that a member has advertised.
    has_reached_directly: bool,
    /// The number of rounds before that.
    detours: usize,
    /// The last error of each address during this choice.
    errors: Vec<(String, CallError)>,
}

impl Route {
    pub(super) fn new(given: Vec<String>) -> Self {
        Self { given, ..Self::default() }
    }

    /// The next address to try, and whether it is only preferred to one that works.
    pub(super) fn next(&mut self) -> Option<(String, bool)> {
        if self.round.is_empty() {
            self.round = self.next_round().into();
        }
        self.last = self.round.pop_front();
        Some((self.last.clone()?, self.last == self.leader && !self.round.is_empty()))
    }

    /// All addresses, beginning at the referrer, or else after the last one.
    fn next_round(&mut self) -> Vec<String> {
        let mut addresses = Vec::new();
        for given in &self.given {
            // Several hosts may advertise one load balancer.
            let hosts = self.learnt().filter(|it| split_host(it).1.is_some() && is_same(it, given));
            let count = addresses.len();
            addresses.extend(hosts.cloned());
            if addresses.len() == count {
                addresses.push(given.clone());
            }
        }
        addresses.extend(self.learnt().cloned());

        // After an address that occurs twice, each round would begin with it again.
        let mut seen = BTreeSet::new();
        addresses.retain(|address| seen.insert(without_scheme(address).to_owned()));

        let position = |wanted: &str| {
            let exact = addresses.iter().position(|address| address == wanted);
            exact.or_else(|| addresses.iter().position(|address| is_same(address, wanted)))
        };
        let at_referrer = self.referrer.take().and_then(|referrer| position(&referrer));
        let first = at_referrer.or_else(|| Some(position(self.last.as_ref()?)? + 1));
        addresses.rotate_left(first.unwrap_or(0));

        // Behind a load balancer, all advertised addresses may be silent. The client must not wait for each in turn.
        let is_of_group = self.learnt().any(|address| split_host(address).1.is_some());
        if self.has_reached_directly || is_of_group || self.learnt.is_empty() {
            return addresses;
        }
        let (given, mut advertised): (Vec<_>, Vec<_>) =
            addresses.into_iter().partition(|it| self.given.contains(it));
        // A member that cannot serve may accept the client before the end of each round.
        self.detours += 1;
        let first = self.detours.checked_rem(advertised.len()).unwrap_or(0);
        advertised.rotate_left(first);

        let mut round = Vec::new();
        for index in 0..given.len().max(advertised.len()) {
            round.push(given[index % given.len()].clone());
            round.extend(advertised.get(index).cloned());
        }
        // An only address may be that of the member that has just failed.
        round.rotate_left(usize::from(given.len() == 1));
        round
    }

    fn learnt(&self) -> impl Iterator<Item = &String> {
        self.learnt.iter().map(|(_, address)| address)
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = &String> {
        self.given.iter().chain(self.learnt())
    }

    /// The number of rounds in this choice in which no member has answered.
    pub(super) fn failed_rounds(&self) -> u64 {
        self.rounds
    }

    /// The last address does not work. Returns whether that ends a round.
    pub(super) fn failed(&mut self, error: CallError) -> bool {
        if let Some(address) = &self.last {
            self.errors.retain(|(other, _)| other != address);
            self.errors.push((address.clone(), error));
        }
        self.rounds += u64::from(self.round.is_empty());
        self.round.is_empty()
    }

    /// After a round: the error if another one cannot help.
    pub(super) fn take_refusal(&mut self) -> Option<CallError> {
        self.errors.iter().all(|(_, error)| matches!(error, CallError::Refused(_))).then(|| {
            let what =
                if self.errors.is_empty() { "no address was given" } else { "cannot connect" };
            let refusal = CallError::Refused(self.describe(what));
            self.end_choice();
            refusal
        })
    }

    /// The member at the last address has answered. Returns whether to use it. A follower would forward
    /// every request, so its leader is tried first.
    pub(super) fn accepts(&mut self, welcome: &Welcome) -> bool {
        let leader = welcome.leader.filter(|id| *id != welcome.member && !self.left.contains(id));
        if let Some((_, address)) = welcome.members.iter().find(|(id, _)| Some(*id) == leader)
            && self.leader.is_none()
        {
            self.leader = Some(address.clone());
            self.round = std::iter::once(address.clone()).chain(self.last.clone()).collect();
            return false;
        }
        self.is_doubtful = leader.is_none() && welcome.leader != Some(welcome.member);
        let is_named = self.last == self.leader;
        self.referrer = self.round.pop_front().filter(|_| is_named);
        if welcome.leader.is_some() || is_named {
            self.left.insert(welcome.member);
        }
        self.end_choice();
        true
    }

    /// `member` has given a result. The members that have failed before may work again.
    pub(super) fn served_by(&mut self, member: u64) {
        self.left.retain(|id| *id == member);
    }

    /// The host at the last address has named the members. Those that have not failed are tried next.
    pub(super) fn redirect(&mut self, welcome: &Welcome) {
        // Each time, another member comes first. Otherwise one that cannot serve would get the client again and again.
        let members =
            welcome.members.iter().cycle().skip(self.redirections % welcome.members.len().max(1));
        self.redirections += 1;

        for (_, address) in members.take(welcome.members.len()) {
            if self
                .errors
                .iter()
                .all(|(failed, _)| without_scheme(failed) != without_scheme(address))
            {
                self.round.retain(|other| without_scheme(other) != without_scheme(address));
                self.round.push_front(address.clone());
            }
        }
    }

    pub(super) fn learn(&mut self, welcome: &Welcome) {
        // A member without a leader may be far behind, and one that has just started may not know any members yet.
        if welcome.leader.is_some() && !welcome.members.is_empty() {
            self.learnt.clear();
        }
        for member in &welcome.members {
            if !self.learnt.contains(member) {
                self.learnt.push(member.clone());
            }
        }

        let last = self.last.as_deref().unwrap_or_default();
        self.has_reached_directly |=
            welcome.members.iter().any(|(_, address)| is_same(address, last));
    }

    /// `what`, with the error of each address.
    pub(super) fn describe(&self, what: &str) -> String {
        let causes = self.errors.iter().map(|(address, error)| format!("; {address}: {error}"));
        std::iter::once(what.to_owned()).chain(causes).collect()
    }

    fn end_choice(&mut self) {
        (self.round, self.rounds, self.leader, self.errors) = Default::default();
    }
}

/// Adds the host of each member to its address, because the address alone may lead to any host.
pub(super) fn name_hosts(welcome: &mut Welcome) {
    for (member, address) in &mut welcome.members {
        *address = format!("{address}{HOST_PREFIX}{})", *member % HOST_IDS);
    }
}

/// The address, and the host that [`name_hosts`] has added to it.
pub(super) fn split_host(text: &str) -> (&str, Option<u64>) {
    let split = || {
        let (address, host) = text.strip_suffix(')')?.rsplit_once(HOST_PREFIX)?;
        Some((address, Some(host.parse().ok()?)))
    };
    split().unwrap_or((text, None))
}

fn is_same(one: &str, other: &str) -> bool {
    without_scheme(split_host(one).0) == without_scheme(split_host(other).0)
}

/// A member may announce with a scheme the address that the client was given without one.
pub(super) fn without_scheme(address: &str) -> &str {
    address.split_once("://").map_or(address, |(_, rest)| rest).trim_end_matches('/')
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Leader 3 applies nothing, member 1 is cut off from it, and only member 2 can serve.
    #[test]
    fn a_member_without_a_leader_does_not_make_the_client_return_to_a_failed_leader() {
        let members: Vec<(u64, String)> = (1..=3).map(|id| (id, id.to_string())).collect();
        let mut route = Route::new(["3", "1", "2"].map(str::to_owned).into());

        let mut used = Vec::new();
        while used.len() < 3 {
            let member = route.next().unwrap().0.parse().unwrap();
            let leader = (member != 1).then_some(3);
            let welcome =
                Welcome { member, leader, members: members.clone(), ..Welcome::default() };
            if route.accepts(&welcome) {
                used.push(member);
            }
        }
        assert_eq!(used, [3, 1, 2]);
    }

    /// Members 1 and 2 are cut off from the leader, and only member 1 has learnt that member 3 was added.
    #[test]
    fn a_member_without_a_leader_does_not_make_the_client_forget_an_address() {
        let mut route = Route::new(["1", "2"].map(str::to_owned).into());
        let mut tried = Vec::new();
        for _ in 0..3 {
            let member: u64 = route.next().unwrap().0.parse().unwrap();
            tried.push(member);
            let members = (1..=if member == 2 { 2 } else { 3 }).map(|id| (id, id.to_string()));
            let welcome = Welcome { member, members: members.collect(), ..Welcome::default() };
            route.learn(&welcome);
            assert!(route.accepts(&welcome));
        }
        assert_eq!(tried, [1, 2, 3]);
    }

    /// Host 1 has had two members of the group, and the application has given an address twice. No member has a leader.
    #[test]
    fn an_address_that_occurs_twice_does_not_hold_the_client() {
        for given in [&["1"][..], &["1", "1", "2"]] {
            let mut route = Route::new(given.iter().map(|it| (*it).to_owned()).collect());
            let mut tried = BTreeSet::new();
            for _ in 0..5 {
                tried.insert(split_host(&route.next().unwrap().0).0.to_owned());
                let members = [1, HOST_IDS + 1, 2, 3].map(|id| (id, (id % HOST_IDS).to_string()));
                let mut welcome = Welcome { members: members.into(), ..Welcome::default() };
                name_hosts(&mut welcome);
                route.learn(&welcome);
                assert!(route.accepts(&welcome));
            }
            assert_eq!(tried.len(), 3, "{given:?}");
        }
    }

    /// All members name one leader, which applies nothing, and up to three followers cannot serve either.
    #[test]
    fn no_follower_sends_the_client_to_a_member_that_has_failed_since_its_last_result() {
        let members: Vec<(u64, String)> = (1..=5).map(|id| (id, id.to_string())).collect();
        for leader in 1..=5 {
            let mut route = Route::new(vec!["1".to_owned()]);
            let use_next = |route: &mut Route| {
                let mut is_referred = false;
                loop {
                    let member = route.next().unwrap().0.parse().unwrap();
                    let (leader, members) = (Some(leader), members.clone());
                    let welcome = Welcome { member, leader, members, ..Welcome::default() };
                    route.learn(&welcome);
                    if route.accepts(&welcome) {
                        return (member, is_referred);
                    }
                    is_referred = true;
                }
            };

            assert_eq!(use_next(&mut route).0, leader);
            let mut last = leader;
            for attempt in 0..10 {
                let (member, is_referred) = use_next(&mut route);
                assert!(!is_referred, "leader {leader}, attempt {attempt}");
                last = member;
            }

            // After a result, the leader may work again, and followers would forward each request.
            while last == leader {
                last = use_next(&mut route).0;
            }
            route.served_by(last);
            assert_eq!(use_next(&mut route).0, leader);
        }
    }

    /// The members keep their views for ever, in each combination, and none of them can serve.
    #[test]
    fn a_client_uses_each_member_whichever_leaders_they_name() {
        const COUNT: u64 = 5;
        let members: Vec<(u64, String)> = (1..=COUNT).map(|id| (id, id.to_string())).collect();
        for views in 0..(COUNT + 1).pow(COUNT as u32) {
            let leader_of = |member: u64| views / (COUNT + 1).pow(member as u32 - 1) % (COUNT + 1);
            let mut route = Route::new(vec!["1".to_owned()]);

            // Each member may send the client to its leader once.
            let mut used = Vec::new();
            while used.len() < 2 * COUNT as usize {
                let member = route.next().unwrap().0.parse().unwrap();
                let leader = Some(leader_of(member)).filter(|id| *id != 0);
                let welcome =
                    Welcome { member, leader, members: members.clone(), ..Welcome::default() };
                route.learn(&welcome);
                if route.accepts(&welcome) {
                    used.push(member);
                }
            }
            let leaders: Vec<u64> = (1..=COUNT).map(leader_of).collect();
            assert!((1..=COUNT).all(|it| used.contains(&it)), "leaders {leaders:?}: {used:?}");
        }
    }

    #[test]
    fn a_client_behind_a_load_balancer_returns_to_it_after_each_silent_address() {
        let members: Vec<(u64, String)> = (1..=3).map(|id| (id, id.to_string())).collect();
        for (given, expected) in [("lb", ["2", "lb", "3", "lb"]), ("1", ["2", "3", "1", "2"])] {
            let mut route = Route::new(vec![given.to_owned()]);
            route.next();
            route.learn(&Welcome { members: members.clone(), ..Welcome::default() });
            assert_eq!([(); 4].map(|()| route.next().unwrap().0), expected);
        }
    }

    /// Each member accepts the client, and then cannot serve. The others have advertised addresses that do not work.
    #[test]
    fn a_client_with_other_addresses_than_the_advertised_ones_uses_each_member_in_turn() {
        let members: Vec<(u64, String)> = (1..=3).map(|id| (id, format!("hidden-{id}"))).collect();
        let mut route = Route::new(["1", "2", "3"].map(str::to_owned).into());
        let used = [(); 4].map(|()| {
            let member = route.next().unwrap().0.parse().unwrap();
            let welcome = Welcome { member, members: members.clone(), ..Welcome::default() };
            route.learn(&welcome);
            assert!(route.accepts(&welcome));
            member
        });
        assert_eq!(used, [1, 2, 3, 1]);
    }

    /// Host 4 lacks the group, and only one of the members on the hosts 1 to 3 can serve.
    #[test]
    fn a_client_that_is_redirected_reaches_each_member_in_turn() {
        let members: Vec<(u64, String)> = (1..=3).map(|id| (id, id.to_string())).collect();
        let redirection = Welcome { members: members.clone(), ..Welcome::default() };
        let mut route = Route::new(vec!["4".to_owned()]);

        let mut used = Vec::new();
        while used.len() < 6 {
            let (address, _) = route.next().unwrap();
            route.learn(&redirection);
            if address == "4" {
                route.redirect(&redirection);
            } else {
                let member = address.parse().unwrap();
                assert!(route.accepts(&Welcome { member, ..Welcome::default() }));
                used.push(member);
            }
        }
        assert!((1..=3).all(|member| used.contains(&member)), "{used:?}");
    }
}
