//! Any frames are handled without a panic, and within the window of their stream.

use super::{Frame, Incoming, Streams, WINDOW_BYTES};
use std::sync::Arc;

#[test]
fn random_frames_never_exceed_the_window_of_a_stream() {
    let (mut random, mut refused, mut filled) = (fastrand::Rng::with_seed(1), 0, 0);
    for _ in 0..20 {
        let (streams, mut open) = (Arc::new(Streams::default()), Vec::new());
        for _ in 0..300 {
            let mut body = vec![random.u8(..2); random.choice([0, 1, 5, 17, 100_000]).unwrap()];
            body.iter_mut().take(1).for_each(|kind| *kind = random.u8(..7));
            match streams.receive(Frame::Whole(random.u32(..4), body.into())) {
                Some(Some(Incoming::Open(stream, ..))) => open.push(stream),
                Some(_) => open.truncate(random.usize(..100)),
                None => refused += 1,
            }
            let fullest = streams.state.lock().open.values().map(|it| it.input.len()).max();
            filled = filled.max(fullest.unwrap_or(0));
        }
    }
    assert!(refused > 0);
    assert!((WINDOW_BYTES / 2..=WINDOW_BYTES).contains(&filled), "{filled}");
}
