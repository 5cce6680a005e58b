//! A member that replays the log of a single caller, which has a tick before each command.

use super::{Command, Counter, Members};
use driftless::machine::Tick;
use driftless::{App, Context, Queries};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const COMMANDS: u64 = 200;

/// The agreed time of each command and timer. A reply is larger than a command.
#[derive(Default, Serialize, Deserialize)]
struct Diary(Vec<Duration>);

impl App for Diary {
    /// The delay of a timer.
    type Command = Option<Duration>;
    type Reply = String;

    fn apply(&mut self, delay: Option<Duration>, context: &mut Context<Self>) -> String {
        self.0.push(context.elapsed());
        if let Some(delay) = delay {
            context.after(delay, None);
        }
        " ".repeat(1_000)
    }
}

impl Queries for Diary {
    type Query = ();
    type Answer = ();

    fn query(&self, (): ()) {}
}

#[tokio::test]
async fn a_replay_needs_few_batches_and_shows_the_same_times() {
    let members = Members::new(1);
    let builder = || members.builder::<Diary>(1).snapshot_every_entries(u64::MAX);
    let member = builder().start().unwrap();
    let mut pace = tokio::time::interval(2 * Tick::RESOLUTION);
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    for number in 0..COMMANDS {
        pace.tick().await;
        member.handle().call(Some(Duration::from_millis(number % 7))).await.unwrap();
    }
    let is_complete = |diary: &Diary| diary.0.len() as u64 == 2 * COMMANDS;
    super::until("all timers fire", async || member.handle().read(is_complete).await.unwrap())
        .await;
    let times = member.handle().read(|diary| diary.0.clone()).await.unwrap();
    member.stop().await;

    // With the smaller limit, the replies end most batches early.
    for (bytes_max, batches_max) in [(1 << 20, COMMANDS / 5), (3_500, COMMANDS)] {
        let member = builder().apply_bytes_max(bytes_max).start().unwrap();
        assert_eq!(member.handle().read(|diary| diary.0.clone()).await.unwrap(), times);
        let batches = member.handle().metrics().long_batches;
        assert!(batches <= batches_max, "{batches} batches of at most {bytes_max} bytes");
        member.stop().await;
    }
}

#[tokio::test]
async fn a_replay_names_the_same_entry_for_a_timer_that_panics() {
    let members = Members::new(1);
    let member = members.builder::<Counter>(1).start().unwrap();
    let handle = member.handle();
    handle.call(Command::Add(u64::MAX)).await.unwrap();
    // The timer adds 1.
    handle.call(Command::AddLater(Duration::from_millis(5))).await.unwrap();
    let failure = member.wait().await.unwrap_err();
    assert!(failure.to_string().contains("on a timer"), "{failure}");

    let again = members.builder::<Counter>(1).start().unwrap();
    assert_eq!(again.wait().await, Err(failure));
}
