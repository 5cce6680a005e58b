//! The sources of the state after a restart: the initial state, the newest snapshot, and the log after it.

use super::{Command, Counter, Members, until};
use driftless::{App, Context, LocalCluster, Queries, Typed};
use serde::{Deserialize, Serialize};

/// A stock whose initial size depends on the program. `is_open` is not serialized, and only version 2
/// rebuilds it.
#[derive(Serialize, Deserialize)]
struct Stock<const VERSION: u32> {
    left: u64,
    #[serde(skip)]
    is_open: bool,
    chain: Option<Box<Link>>,
}

#[derive(Serialize, Deserialize)]
struct Link(Option<Box<Link>>);

#[derive(Serialize, Deserialize)]
enum Order {
    Open,
    Sell,
    SellQuietly,
    Chain(u32),
}

impl<const VERSION: u32> Default for Stock<VERSION> {
    fn default() -> Self {
        Self { left: 100 + u64::from(VERSION), is_open: false, chain: None }
    }
}

impl<const VERSION: u32> App for Stock<VERSION> {
    type Command = Order;
    type Reply = u64;
    const VERSION: u32 = VERSION;

    fn apply(&mut self, order: Order, _: &mut Context<Self>) -> u64 {
        match order {
            Order::Open => self.is_open = true,
            Order::Sell => self.left -= u64::from(self.is_open),
            Order::SellQuietly => {
                self.left -= u64::from(self.is_open);
                return 0;
            }
            Order::Chain(links) => {
                while let Some(link) = self.chain.take() {
                    self.chain = link.0;
                }
                (0..links).for_each(|_| self.chain = Some(Box::new(Link(self.chain.take()))));
            }
        }
        self.left
    }

    fn after_restore(&mut self) {
        self.is_open = VERSION >= 2;
    }
}

impl<const VERSION: u32> Queries for Stock<VERSION> {
    type Query = ();
    type Answer = ();

    fn query(&self, (): ()) {}
}

#[tokio::test]
async fn members_with_different_defaults_begin_with_one_state_and_keep_it() {
    let members = Members::new(3);
    let old = members.builder::<Stock<0>>(1).start().unwrap();
    let new = members.builder::<Stock<1>>(2).start().unwrap();
    let (old_handle, new_handle) = (old.handle(), new.handle());
    let (first, second) =
        tokio::join!(old_handle.read(|it| it.left), new_handle.read(|it| it.left));
    assert_eq!(first, second);
    old.stop().await;
    new.stop().await;
    for member in [1, 2, 3].map(|id| members.builder::<Stock<7>>(id).start().unwrap()) {
        assert_eq!(member.handle().read(|it| it.left).await, first);
    }
}

#[tokio::test]
async fn a_restart_begins_at_the_first_snapshot() {
    let members = Members::new(1);
    let member = members.builder::<Counter>(1).start().unwrap();
    for _ in 0..50 {
        member.handle().call(Command::Add(1)).await.unwrap();
    }
    member.handle().snapshot().await.unwrap();
    member.handle().call(Command::Add(1)).await.unwrap();
    member.stop().await;
    let handle = members.builder::<Counter>(1).start().unwrap().handle();
    assert_eq!(handle.read(|it| it.count).await, Ok(51));
    assert!(handle.metrics().applied < 10);
}

#[tokio::test]
async fn a_local_cluster_names_a_field_that_is_not_rebuilt() {
    driftless_harness::limit_test_time();
    for order in [Order::Sell, Order::SellQuietly] {
        let cluster = LocalCluster::start(1, |_| Typed::<Stock<0>>::new()).unwrap();
        let leader = cluster.leader().await;
        leader.call(Order::Open).await.unwrap();
        let error = leader.call(order).await.unwrap_err().to_string();
        assert!(error.contains("`App::after_restore` does not rebuild"), "{error}");
    }
}

#[tokio::test]
async fn a_state_that_is_too_deep_is_named_and_stops_no_member() {
    let members = Members::new(1);
    let every = std::time::Duration::from_millis(10);
    let handle = members.builder::<Stock<2>>(1).compare_every(every).start().unwrap().handle();
    handle.call(Order::Chain(500_000)).await.unwrap();
    let error = handle.snapshot().await.unwrap_err().to_string();
    assert!(error.contains("Link") && error.contains("nested more than 250"), "{error}");
    handle.call(Order::Chain(3)).await.unwrap();
    until("a snapshot is saved", async || handle.snapshot().await.is_ok()).await;
}
