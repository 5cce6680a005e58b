//! The inputs that a typed state machine and its clients decode: requests, entries, results and snapshots.

use bytes::Bytes;
use driftless_codec::{Version, Versions};
use driftless_machine::{Batch, BatchContext, Snapshot, StateMachine, Tick};
use driftless_raft::Time;
use driftless_typed::wire::{self, Request};
use driftless_typed::{
    App, CallError, Caller, Context, Entry, Origin, Typed, Wish, admit, encode_request, failed,
    value_in,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Keeps its commands, so that each one must survive a snapshot.
#[derive(Default, Serialize, Deserialize)]
struct Keeper(Vec<Command>);

/// Nests in every way that serde has.
#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Unit,
    Leaves(i128, f32, char, String, Vec<u8>),
    Later { delay: Duration, command: Box<Command> },
    Optional(Option<Box<Command>>),
    List(Vec<Command>),
    Map(BTreeMap<u8, Command>),
}

impl App for Keeper {
    type Command = Command;
    type Reply = Command;

    fn apply(&mut self, command: Command, context: &mut Context<Self>) -> Command {
        if let Command::Later { delay, command } = &command {
            context.after(*delay, Command::clone(command));
        }
        self.0.push(command.clone());
        command
    }
}

/// Gives the input to each parser. None may panic, and the short ones must encode what they decoded.
pub fn parsers(input: &[u8]) {
    if let Some(cluster) = wire::cluster_in(input) {
        assert_eq!(wire::hello(cluster), input);
    }
    if let Some((request, timeout)) = Request::decode(input) {
        let mut encoded = Vec::new();
        request.put(timeout, &mut encoded);
        assert_eq!(encoded, input);
    }
    if let Some(entry) = Entry::decode(input) {
        assert_eq!(Entry::decode(&entry.encode()), Some(entry));
    }
    let _ = value_in(&Bytes::copy_from_slice(input));
    let mut caller = Caller::new(1, vec!["member".into()]);
    caller.submit(Time(0), 0, Wish::Call(Bytes::new()), Time(10));
    for piece in std::iter::once(&[][..]).chain(input.chunks(16)) {
        caller.received(Time(0), piece);
        caller.advance(Time(0));
    }
    let mut machine = Typed::<Keeper>::new();
    assert_eq!(machine.restore(&mut &*input).is_err(), machine.failure().is_some());
    if let Ok(entry) = admitted(input) {
        survives(entry);
    }
}

fn admitted(command: &[u8]) -> Result<Bytes, CallError> {
    admit::<Keeper>(command, None)?.entry(Versions { protocol: Version::NEWEST, machine: 0 })
}

/// A command that was admitted stops no member, and neither do its timer and the snapshots around that.
fn survives(entry: Bytes) {
    let mut machine = Typed::<Keeper>::new();
    value_in(&apply(&mut machine, &[entry])[0]).expect("the reply can be encoded");
    let mut restored = Typed::<Keeper>::new();
    restored.restore(&mut &*read(machine.snapshot())).expect("the snapshot can be loaded");
    let digests = [machine, restored].map(|mut machine| {
        let tick = Some(Tick { passed: Duration::from_secs(1), ..Tick::default() });
        let context = BatchContext { tick, ..BatchContext::default() };
        machine.apply(&Batch { context: &context, ..Batch::new(&[]) });
        machine.state_to_compare().map(read)
    });
    assert_eq!(digests[0], digests[1]);
}

fn apply(machine: &mut Typed<Keeper>, commands: &[Bytes]) -> Vec<Bytes> {
    let replies = machine.apply(&Batch::new(commands));
    assert_eq!(machine.failure(), None);
    replies
}

fn read(mut frozen: Box<dyn Snapshot>) -> Vec<u8> {
    let mut bytes = Vec::new();
    frozen.read_chunk(usize::MAX, &mut bytes).expect("the state can be stored");
    bytes
}

/// Two commands, one of them nested nearly to the limit, and an input for each other parser.
pub fn parser_seeds() -> Vec<Vec<u8>> {
    let leaves = Command::Leaves(-1, 0.5, 'x', "text".into(), vec![1, 2]);
    let list = Command::List(vec![Command::Unit, Command::Map([(1, leaves)].into())]);
    let later = Command::Later { delay: Duration::from_millis(5), command: list.into() };
    let deep = (0..48).fold(Command::Unit, |inner, _| Command::Optional(Some(inner.into())));
    let [later, deep] = [later, deep].map(|command| {
        let mut encoded = Vec::new();
        encode_request(&command, &mut encoded).expect("the command can be encoded");
        encoded
    });
    let origin = Origin { session: 1, sequence: 2, done_below: 1 };
    let mut request = Vec::new();
    Request::Call(origin, &later).put(Duration::from_secs(1), &mut request);
    let entry = admitted(&later).expect("the command is valid");
    let open =
        Entry::Open { timeout_us: 1_000_000, sessions_max: 1, makes_room: true, is_plain: false }
            .encode();
    let mut machine = Typed::<Keeper>::new();
    apply(&mut machine, &[open, entry.clone()]);
    let result = failed(&CallError::TooLarge { bytes: 2, bytes_max: 1 });
    vec![
        later,
        deep,
        wire::hello(1),
        request,
        entry.into(),
        result.into(),
        read(machine.snapshot()),
    ]
}
