//! An application without a cluster.

use driftless_typed::{App, CallError, Context, Events, Queries, Tester, TimerId};
use serde::{Deserialize, Serialize};
use std::time::{Duration, UNIX_EPOCH};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Default, Serialize, Deserialize)]
struct Alarms {
    last: Option<TimerId>,
    /// The mistake: `after_restore` does not rebuild it.
    #[serde(skip)]
    counted: u64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Command {
    /// Rings after this many seconds, and then sets itself again as often as the second number says.
    Set(u32, u32),
    Ring(u32, u32),
    Cancel,
    Divide(u64),
    Count,
    Random,
    Date,
}

impl App for Alarms {
    type Command = Command;
    type Reply = u64;
    const VERSION: u32 = 2;

    fn check(command: &Command) -> Result<(), String> {
        if matches!(command, Command::Set(0, _)) { Err("too early".into()) } else { Ok(()) }
    }

    fn since(command: &Command) -> u32 {
        2 * u32::from(*command == Command::Cancel)
    }

    fn apply(&mut self, command: Command, context: &mut Context<Self>) -> u64 {
        match command {
            Command::Set(seconds, repeats) => {
                self.last = Some(context.after(SECOND * seconds, Command::Ring(seconds, repeats)));
            }
            Command::Ring(seconds, repeats) => {
                context.emit(format!("every {seconds}"), &context.elapsed().as_secs());
                if repeats > 0 {
                    context.after(SECOND * seconds, Command::Ring(seconds, repeats - 1));
                }
            }
            Command::Cancel => _ = self.last.map(|timer| context.cancel(timer)),
            Command::Divide(by) => return 100 / by,
            Command::Count => {
                self.counted += 1;
                return self.counted;
            }
            Command::Random => return context.random(),
            Command::Date => return context.now().duration_since(UNIX_EPOCH).unwrap().as_secs(),
        }
        context.version().into()
    }
}

impl Events for Alarms {
    type Event = u64;
}

impl Queries for Alarms {
    type Query = ();
    type Answer = bool;

    fn query(&self, (): ()) -> bool {
        self.last.is_some()
    }
}

#[test]
fn each_timer_fires_at_its_own_moment() {
    let mut alarms = Tester::<Alarms>::new();
    assert_eq!(alarms.query(()), Ok(false));
    alarms.call(Command::Set(60, 0)).unwrap();
    alarms.call(Command::Set(7, 2)).unwrap();
    assert_eq!(alarms.query(()), Ok(true));

    alarms.advance(SECOND * 6).unwrap();
    assert_eq!(
        alarms.timers(),
        [(SECOND, Command::Ring(7, 2)), (SECOND * 54, Command::Ring(60, 0))]
    );
    assert_eq!(alarms.events("every 7"), [0; 0]);

    alarms.advance(SECOND * 54).unwrap();
    assert_eq!(alarms.events("every 60"), [60]);
    assert_eq!(alarms.events("every 7"), [7, 14, 21]);
    assert_eq!(alarms.events("every 7"), [0; 0]);
    assert_eq!(alarms.timers(), []);
    assert_eq!(alarms.call(Command::Date), Ok(1_893_456_060));
}

#[test]
fn a_command_is_checked_and_waits_for_its_version() {
    let mut alarms = Tester::<Alarms>::at_version(1);
    assert_eq!(alarms.call(Command::Set(0, 0)), Err(CallError::Invalid("too early".into())));
    assert_eq!(alarms.call(Command::Set(5, 0)), Ok(1));
    assert_eq!(alarms.call(Command::Cancel), Err(CallError::NotAgreed { needed: 2, agreed: 1 }));

    alarms.upgrade().unwrap();
    assert_eq!(alarms.call(Command::Cancel), Ok(2));
    assert_eq!(alarms.timers(), []);
}

#[test]
fn each_run_has_the_same_random_numbers() {
    let numbers = || {
        let mut alarms = Tester::<Alarms>::new();
        [(); 2].map(|()| alarms.call(Command::Random).unwrap())
    };
    let first = numbers();
    assert_ne!(first[0], first[1]);
    assert_eq!(numbers(), first);
}

#[test]
fn a_mistake_that_would_stop_a_member_fails_all_further_calls() {
    for (commands, cause) in [
        (vec![Command::Divide(0)], "divide by zero"),
        (vec![Command::Count, Command::Count], "not deterministic"),
    ] {
        let mut alarms = Tester::<Alarms>::new();
        let last = commands.into_iter().map(|command| alarms.call(command)).last().unwrap();
        for error in [last.unwrap_err(), alarms.advance(SECOND).unwrap_err()] {
            assert!(error.to_string().contains(cause), "{error}");
        }
    }
}

#[test]
fn another_program_continues_from_the_stored_state_or_says_why_it_cannot() {
    #[derive(Default, Serialize, Deserialize)]
    struct Forgetful {}

    impl App for Forgetful {
        type Command = Command;
        type Reply = ();
        const VERSION: u32 = 3;

        fn apply(&mut self, _: Command, _: &mut Context<Self>) {}
    }

    let mut alarms = Tester::<Alarms>::new();
    alarms.call(Command::Set(10, 0)).unwrap();
    alarms.advance(SECOND * 4).unwrap();

    let error = alarms.restart_as::<Forgetful>().err().unwrap();
    assert!(error.to_string().contains("Forgetful.last"), "{error}");

    let mut restarted = alarms.restart_as::<Alarms>().unwrap();
    restarted.advance(SECOND * 6).unwrap();
    assert_eq!(restarted.events("every 10"), [10]);
}
