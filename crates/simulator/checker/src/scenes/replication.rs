//! Three voters with different logs.

use crate::action::Action;
use crate::bounds::Bounds;
use crate::rules::Rules;
use crate::setup::disk;
use crate::state::State;
use driftless_raft::{Membership, NodeId, TermRange};

type Disk<'a> = (u64, Option<u64>, &'a [TermRange]);

fn of_three(disks: [Disk<'_>; 3], bounds: Bounds) -> State {
    let membership = Membership::of([1, 2, 3].map(NodeId));
    let disks = disks.map(|(term, vote, log)| disk(&membership, term, vote, log));
    State::new(disks.into(), bounds, Rules::default())
}

/// All disks are empty.
pub(crate) fn empty_disks(bounds: Bounds) -> State {
    of_three([(0, None, &[]); 3], bounds)
}

/// Figure 8 with three members. S1 led term 2 and S3 led term 3; each wrote its first entry,
/// which no other member has. S1 has seen term 3.
pub(crate) fn figure_8(bounds: Bounds) -> State {
    let (one, three) = ([TermRange::new(2, 1, 1)], [TermRange::new(3, 1, 1)]);
    of_three([(3, None, &one), (3, Some(3), &[]), (3, Some(3), &three)], bounds)
}

/// S1 led term 1 and wrote two entries that no other member has. S2 led term 2 and wrote one entry.
pub(crate) fn diverged_logs(bounds: Bounds) -> State {
    let (one, two) = ([TermRange::new(1, 1, 2)], [TermRange::new(2, 1, 1)]);
    of_three([(1, Some(1), &one), (2, Some(2), &two), (2, Some(2), &[])], bounds)
}

/// The logs are those of [`diverged_logs`], and S2 leads term 3 with the vote of S3. S1 does not know of
/// that term.
pub(crate) fn leader_unknown(bounds: Bounds) -> State {
    let before = Bounds { term_max: 3, elections: 1, ..Bounds::NOTHING };
    let state = diverged_logs(before).with_rules(Rules { links: vec![(1, 2)], ..Rules::default() });
    let state = state.after(Action::Campaign(1)).settled();
    state.with_rules(Rules::default()).with_bounds(bounds)
}
