//! The code of the tutorial, `docs/library/guide.md`, and of its reference, `docs/library/typed.md`.

use driftless_harness::reserve_port;

use driftless::{App, Builder, Client, Context, Events, NodeId, Queries, Typed};
use serde::{Deserialize, Serialize};
use std::{collections::VecDeque, error::Error, time::Duration};

#[derive(Default, Serialize, Deserialize)]
struct Queue {
    jobs: VecDeque<String>,
}

#[derive(Serialize, Deserialize)]
enum Command {
    Push(String),
    PushLater(Duration, String),
    Pop,
}

impl App for Queue {
    type Command = Command;
    type Reply = Option<String>;

    fn apply(&mut self, command: Command, context: &mut Context<Self>) -> Option<String> {
        match command {
            Command::Push(job) => {
                self.jobs.push_back(job);
                context.emit("jobs", &()); // wakes the workers
            }
            Command::PushLater(delay, job) => _ = context.after(delay, Command::Push(job)),
            Command::Pop => return self.jobs.pop_front(),
        }
        None
    }
}

impl Events for Queue {
    type Event = ();
}

impl Queries for Queue {
    type Query = ();
    type Answer = usize;

    fn query(&self, (): ()) -> usize {
        self.jobs.len()
    }
}

#[tokio::test]
async fn first_command() -> Result<(), Box<dyn Error>> {
    let cluster = driftless::LocalCluster::start(3, |_| Typed::<Queue>::new())?;
    let queue = cluster.leader().await;
    queue.call(Command::Push("report".into())).await?;
    assert_eq!(queue.read(|queue| queue.jobs.len()).await?, 1);
    assert_eq!(queue.call(Command::Pop).await?, Some("report".into()));
    Ok(())
}

async fn work(queue: &Client<Queue>, mut run: impl FnMut(String)) -> Result<(), Box<dyn Error>> {
    let mut pushes = queue.subscribe("jobs").await?;
    loop {
        match queue.call(Command::Pop).await? {
            Some(job) => run(job),
            None => _ = pushes.next().await?,
        }
    }
}

#[allow(dead_code, reason = "its ports are fixed; the next test runs the same calls")]
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let peers = ["127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"];
    let clients = "127.0.0.1:8001,127.0.0.1:8002,127.0.0.1:8003";
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    if let ["serve", id] = arguments[..] {
        let (directory, machine) = (format!("queue-{id}"), Typed::<Queue>::with_queries());
        let member = Builder::new(NodeId(id.parse()?), "queue", directory, machine)
            .members(peers)
            .listen_for_clients(format!("127.0.0.1:800{id}"))
            .start()?;
        return Ok(member.run_until_signal().await?);
    }
    let queue = Client::<Queue>::connect("queue", clients).await?;
    match arguments[..] {
        ["push", job] => _ = queue.call(Command::Push(job.into())).await?,
        ["pop"] => println!("{:?}", queue.call(Command::Pop).await?),
        ["length"] => println!("{}", queue.query(()).await?),
        ["work"] => work(&queue, |job| println!("{job}")).await?,
        _ => return Err("usage: queue serve ID | push JOB | pop | length | work".into()),
    }
    Ok(())
}

#[tokio::test]
async fn processes_and_clients() -> Result<(), Box<dyn Error>> {
    let addresses = || [(); 3].map(|()| format!("127.0.0.1:{}", reserve_port()));
    driftless_harness::limit_test_time();
    let (peers, clients, temporary) = (addresses(), addresses(), tempfile::tempdir()?);
    let mut members = Vec::new();
    for (id, client_address) in (1..).zip(&clients) {
        let (directory, peers) = (temporary.path().join(id.to_string()), &peers);
        let member = Builder::new(NodeId(id), "queue", directory, Typed::<Queue>::with_queries())
            .members(peers)
            .listen_for_clients(client_address)
            .start()?;
        members.push(member);
    }
    let (addresses, file) = (clients.join(","), temporary.path().join("request"));

    let queue = Client::<Queue>::connect("queue", addresses).await?;
    queue.call(Command::Push("report".into())).await?;
    assert_eq!(queue.query(()).await?, 1);

    let id = queue.request_id().await?;
    std::fs::write(&file, id.to_string())?; // store it first
    let job = queue.call_once(id, Command::Pop).await?;

    // After an error or a restart:
    let id = std::fs::read_to_string(&file)?.parse()?;
    assert_eq!(queue.call_once(id, Command::Pop).await?, job);

    assert_eq!(job.as_deref(), Some("report"));

    let (done, mut finished) = tokio::sync::mpsc::unbounded_channel();
    queue.call(Command::PushLater(Duration::from_millis(200), "late".into())).await?;
    tokio::select! {
        ended = work(&queue, |job| done.send(job).unwrap()) => panic!("{ended:?}"),
        job = finished.recv() => assert_eq!(job.as_deref(), Some("late")),
    }
    for member in members {
        member.stop().await;
    }
    Ok(())
}

#[test]
fn a_delayed_job_arrives_after_a_minute() -> Result<(), driftless::CallError> {
    let mut queue = driftless::Tester::<Queue>::new();
    queue.call(Command::PushLater(Duration::from_secs(60), "report".into()))?;
    assert_eq!(queue.call(Command::Pop)?, None);

    queue.advance(Duration::from_secs(60))?;
    assert_eq!(queue.events("jobs").len(), 1);
    assert_eq!(queue.read(|queue| queue.jobs.len()), 1);
    Ok(())
}

#[test]
fn jobs_are_never_empty() {
    let command = |random: &mut driftless_sim::random::Random| match random.below(3) {
        0 => Command::Push(format!("job {}", random.below(100))),
        1 => Command::PushLater(Duration::from_millis(random.below(2_000)), "late".into()),
        _ => Command::Pop,
    };
    let invariant = |queue: &Queue| queue.jobs.iter().all(|job| !job.is_empty());
    driftless_sim::simulate(0..20, command, invariant).unwrap();
}

mod upgraded {
    use super::{App, Context, Deserialize, Duration, Events};
    use super::{Serialize, Typed, VecDeque};

    #[derive(Default, Serialize, Deserialize)]
    struct Queue {
        jobs: VecDeque<String>,
        #[serde(default)] // older snapshots lack it
        duplicates: u64,
    }

    #[derive(Serialize, Deserialize)]
    enum Command {
        Push(String),
        PushLater(Duration, String),
        Pop,
        Clear,
    }

    impl App for Queue {
        type Command = Command;
        type Reply = Option<String>;
        const VERSION: u32 = 1;

        fn since(command: &Command) -> u32 {
            u32::from(matches!(command, Command::Clear))
        }

        fn apply(&mut self, command: Command, context: &mut Context<Self>) -> Option<String> {
            match command {
                Command::Push(job) if context.version() >= 1 && self.jobs.contains(&job) => {
                    self.duplicates += 1;
                }
                Command::Push(job) => {
                    self.jobs.push_back(job);
                    context.emit("jobs", &());
                }
                Command::PushLater(delay, job) => _ = context.after(delay, Command::Push(job)),
                Command::Pop => return self.jobs.pop_front(),
                Command::Clear => self.jobs.clear(),
            }
            None
        }
    }

    impl Events for Queue {
        type Event = ();
    }

    #[tokio::test]
    async fn the_new_version_drops_duplicates() {
        let cluster = driftless::LocalCluster::start(3, |_| Typed::<Queue>::new()).unwrap();
        let queue = cluster.leader().await;
        for command in [Command::Clear, Command::Push("a".into()), Command::Push("a".into())] {
            queue.call(command).await.unwrap();
        }
        assert_eq!(queue.read(|queue| (queue.jobs.len(), queue.duplicates)).await, Ok((1, 1)));
    }
}

#[test]
fn the_tutorial_shows_this_code() {
    let unindented = |text: &str| text.lines().map(str::trim).collect::<Vec<_>>().join("\n");
    let tested = unindented(include_str!("tutorial.rs"));
    let pages = concat!(
        include_str!("../../../../docs/library/guide.md"),
        include_str!("../../../../docs/library/typed.md"),
    );
    let blocks = pages.split("```rust\n").skip(1);
    let blocks: Vec<&str> = blocks.map(|rest| rest.split("```").next().unwrap()).collect();
    assert!(blocks.len() > 5);
    for block in blocks {
        assert!(tested.contains(&unindented(block)), "this code is not tested:\n{block}");
    }
}
