//! Locks and elections: one course of events at both servers, with clients that wait for each other.
//!
//! Three cases are omitted, because the servers differ: `repeated-lock`, `expired-candidate` and
//! `proclaim-without-lease`.

use super::{Pair, assert_same};
use crate::support::eventually;
use etcd_client::{
    Client, Error, GetOptions, LeaderKey, LeaseGrantOptions, LockOptions, ProclaimOptions,
    ResignOptions, ResponseHeader,
};
use std::fmt::Debug;

/// The answers of a server as text.
struct Course {
    client: Client,
    answers: Vec<String>,
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn revision(header: Option<&ResponseHeader>) -> i64 {
    header.expect("a header").revision()
}

impl Course {
    fn note(&mut self, what: &str, answer: Result<impl Debug, Error>) {
        self.answers.push(match answer {
            Ok(answer) => format!("{what}: {answer:?}"),
            Err(Error::GRpcStatus(status)) => {
                format!("{what}: {:?}: {}", status.code(), status.message())
            }
            Err(error) => panic!("{what}: {error}"),
        });
    }

    /// The key of the lock `l`, and the revision of the response.
    async fn lock(mut client: Client, lease: i64) -> Result<(String, i64), Error> {
        let answer = client.lock("l", Some(LockOptions::new().with_lease(lease))).await?;
        Ok((text(answer.key()), revision(answer.header())))
    }

    async fn unlock(&mut self, key: &str) {
        let answer = self.client.unlock(key).await;
        self.note("unlock", answer.map(|answer| revision(answer.header())));
    }

    async fn leader(&mut self) {
        let answer = self.client.leader("e").await;
        let answer = answer.map(|answer| {
            let kv = answer.kv().expect("a leader");
            (text(kv.key()), text(kv.value()), revision(answer.header()))
        });
        self.note("leader", answer);
    }

    async fn campaign(&mut self, lease: i64) -> LeaderKey {
        let answer = self.client.campaign("e", "one", lease).await;
        let leader = answer.as_ref().ok().and_then(|answer| answer.leader().cloned());
        let leader = leader.unwrap_or_else(LeaderKey::new);
        let key = (text(leader.name()), text(leader.key()), leader.rev(), leader.lease());
        self.note("campaign", answer.map(|answer| (key, revision(answer.header()))));
        leader
    }

    async fn proclaim(&mut self, leader: &LeaderKey, value: &str) {
        let options = ProclaimOptions::new().with_leader(leader.clone());
        let answer = self.client.proclaim(value, Some(options)).await;
        self.note("proclaim", answer.map(|answer| revision(answer.header())));
    }

    async fn resign(&mut self, leader: &LeaderKey) {
        let options = ResignOptions::new().with_leader(leader.clone());
        let answer = self.client.resign(Some(options)).await;
        self.note("resign", answer.map(|answer| revision(answer.header())));
    }

    async fn wait_for_keys(&self, count: i64) {
        eventually("all clients wait", async || {
            let all = GetOptions::new().with_prefix().with_count_only();
            let found = self.client.kv_client().get("l/", Some(all)).await.unwrap().count();
            (found == count).then_some(())
        })
        .await;
    }

    async fn run(url: &str) -> Vec<String> {
        let client = Client::connect([url], None).await.unwrap();
        let mut course = Self { client: client.clone(), answers: Vec::new() };
        for lease in 1..=3 {
            let options = LeaseGrantOptions::new().with_id(lease);
            course.client.lease_grant(600, Some(options)).await.unwrap();
        }
        let first = Self::lock(client.clone(), 1).await;
        course.note("lock", first);
        let second = tokio::spawn(Self::lock(client.clone(), 2));
        course.wait_for_keys(2).await;
        let third = tokio::spawn(Self::lock(client.clone(), 3));
        course.wait_for_keys(3).await;
        course.client.lease_revoke(1).await.unwrap();
        course.note("the second client", second.await.unwrap());
        course.unlock("l/2").await;
        course.note("the third client", third.await.unwrap());
        course.unlock("l/3").await;
        course.unlock("l/3").await;
        course.unlock("").await;
        let unknown = Self::lock(client.clone(), 1).await;
        course.note("lock without a lease", unknown);

        course.leader().await;
        course.campaign(1).await;
        let leader = course.campaign(2).await;
        course.leader().await;
        course.proclaim(&leader, "two").await;
        course.leader().await;
        let former = leader.clone().with_rev(1);
        course.proclaim(&former, "three").await;
        course.resign(&former).await;
        course.resign(&leader).await;
        course.leader().await;
        course.proclaim(&leader, "four").await;
        course.answers
    }
}

#[tokio::test]
async fn locks_and_elections_have_the_same_responses_as_in_etcd() {
    let Some(pair) = Pair::start_since((3, 7)).await else { return };
    let ours = Course::run(&pair.driftless.url).await;
    assert_same(&ours, &Course::run(&pair.etcd.url).await, &"locks and elections");
    println!("{} answers", ours.len());
}
