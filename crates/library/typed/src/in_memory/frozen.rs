//! The state at one position of the log, for a snapshot or a comparison (ADR 10).
//!
//! The consensus thread only notes the request. The state is *captured* by the thread that needs it
//! first: the reader of the snapshot, or the thread that applies the next batch. Only this step delays
//! commands.

use super::snapshots::unstorable;
use crate::app::App;
use crate::backend::Purpose;
use crate::encoding::{Summary, summarize};
use crate::failures::EncodingError;
use crate::panics::catching;
use crate::replica::Replica;
use crate::state::State;
use bytes::Bytes;
use driftless_machine::Snapshot;
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use std::thread;

/// The second state of a smaller snapshot is not worth a thread.
const OWN_THREAD_FROM_BYTES: usize = 1 << 20;
/// glibc shrinks a heap only when a block of at least 64 KiB is freed. Blocks of 128 KiB may be outside the heap.
const LARGE_BLOCK_BYTES: usize = 96 << 10;

/// Makes a frozen copy.
pub(crate) type MakeCopy<A> = fn(&Replica<A>) -> Replica<A>;

/// The request for the current state.
pub(crate) struct Freeze<A: App> {
    state: Arc<State<A>>,
    purpose: Purpose,
    stage: Mutex<Stage<A>>,
}

enum Stage<A: App> {
    Requested(Option<MakeCopy<A>>),
    Copied(Box<Replica<A>>),
    Encoded(Result<(Bytes, Summary), EncodingError>),
    Read,
}

impl<A: App> Freeze<A> {
    pub(crate) fn new(
        state: Arc<State<A>>,
        purpose: Purpose,
        copy: Option<MakeCopy<A>>,
    ) -> Arc<Self> {
        Arc::new(Self { state, purpose, stage: Mutex::new(Stage::Requested(copy)) })
    }

    pub(crate) fn into_snapshot(self: Arc<Self>) -> Box<dyn Snapshot> {
        Box::new(Frozen { freeze: Some(self), unread: Ok(Bytes::new()) })
    }

    /// When this returns, the state may change.
    pub(crate) fn capture(&self) {
        let mut stage = self.stage.lock();
        let Stage::Requested(copy) = *stage else { return };
        let captured = self.state.read(|replica| {
            catching(|| match copy {
                Some(copy) => Stage::Copied(Box::new(copy(replica))),
                None => Stage::Encoded(self.encode(replica)),
            })
        });
        *stage = match captured {
            Ok(Ok(captured)) => captured,
            Ok(Err(panic)) => Stage::Encoded(Err(panic.into())),
            Err(has_failed) => Stage::Encoded(Err(EncodingError(has_failed.to_string()))),
        };
    }

    fn encode(&self, replica: &Replica<A>) -> Result<(Bytes, Summary), EncodingError> {
        let expected_bytes = self.state.facts.lock().bytes;
        let (content, summary) = match self.purpose {
            Purpose::Snapshot => replica.encode(expected_bytes)?,
            Purpose::Comparison => {
                let summary = summarize(&replica.compared())?;
                (summary.fingerprint.to_le_bytes().to_vec().into(), summary)
            }
        };
        self.state.facts.lock().bytes = summary.bytes;
        Ok((content, summary))
    }

    /// A snapshot is decoded before it replaces entries of the log.
    fn content(&self) -> Result<Bytes, EncodingError> {
        self.capture();
        let stage = std::mem::replace(&mut *self.stage.lock(), Stage::Read);
        let content = catching(|| {
            let (content, summary) = match stage {
                Stage::Copied(copy) => self.encode(&copy)?,
                Stage::Encoded(encoded) => encoded?,
                Stage::Requested(_) | Stage::Read => unreachable!("it is captured, and read once"),
            };
            if self.purpose == Purpose::Snapshot {
                check::<A>(&content, summary)?;
            }
            Ok(content)
        });
        content.unwrap_or_else(|panic| Err(panic.into())).map_err(|why| unstorable::<A>(&why))
    }
}

/// Decodes a snapshot into a second state, and gives the memory of that state back to the system.
///
/// Allocators cache some freed blocks for each thread, and one such block keeps the whole heap below it. So the state
/// lives on a thread that ends, and a large block of the same heap is freed after that.
fn check<A: App>(snapshot: &[u8], summary: Summary) -> Result<(), EncodingError> {
    let decode = || catching(|| Replica::<A>::decode_again(snapshot, summary).map(drop))?;
    if snapshot.len() < OWN_THREAD_FROM_BYTES {
        return decode();
    }
    thread::scope(|scope| {
        let with_block = || (Vec::<u8>::with_capacity(LARGE_BLOCK_BYTES), decode());
        match thread::Builder::new().name("snapshot-check".into()).spawn_scoped(scope, with_block) {
            Ok(checking) => checking.join().expect("it catches panics").1,
            // WebAssembly has no threads.
            Err(_) => decode(),
        }
    })
}

struct Frozen<A: App> {
    /// `None` after the first read.
    freeze: Option<Arc<Freeze<A>>>,
    unread: Result<Bytes, EncodingError>,
}

impl<A: App> Snapshot for Frozen<A> {
    fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> io::Result<()> {
        if let Some(freeze) = self.freeze.take() {
            self.unread = freeze.content();
        }
        let unread = self.unread.as_mut().map_err(|why| io::Error::other(why.clone()))?;
        out.extend_from_slice(&unread.split_to(bytes_max.min(unread.len())));
        Ok(())
    }
}
