//! Counterexamples replay: the same violation with the same mutation, and none without it.

use crate::scenes::membership::{changes, remove};
use crate::{Bounds, Limits, Mutation, ReplayError, Rules, State, replay, search};
use std::path::Path;

/// Scenes with a mutation, of all suites.
pub(crate) fn scenes() -> Vec<State> {
    let mutations = [
        Mutation::CommitsOldTerm,
        Mutation::CompletesByIndex,
        Mutation::CutsWithoutConflict,
        Mutation::TermNotDurable,
        Mutation::VoteNotDurable,
        Mutation::CountsRemovedLeader,
        Mutation::CountsLearners,
        Mutation::ChangesBeforeOwnTerm,
        Mutation::SnapshotOverNewer,
        Mutation::SnapshotOldMembership,
        Mutation::ReadsAlone,
        Mutation::ReadsWhileQuiesced,
        Mutation::LeaseOverTransfer,
        Mutation::LeaseWithoutBound,
        Mutation::KeepsOldLinks,
    ];
    mutations.into_iter().map(Mutation::scene).chain([removed_leader()]).collect()
}

/// A leader that is removed counts itself, in a cluster whose other members are equal.
fn removed_leader() -> State {
    let mutation = Some(Mutation::CountsRemovedLeader);
    let rules = Rules { changes: changes(&[&[remove(1)]]), mutation, ..Rules::default() };
    let bounds = Bounds { term_max: 2, elections: 1, changes: 1, ..Bounds::NOTHING };
    State::with_leader_by_all(3, 1, bounds, rules)
}

/// Without the mutation the story replays to its end, or the members behave differently.
fn holds_without_mutation(story: &str, scene: &State) {
    let rules = Rules { mutation: None, ..scene.rules().clone() };
    let result = replay(story, &rules);
    assert!(matches!(result, Ok(_) | Err(ReplayError::Impossible(_))), "{result:?} of:\n{story}");
}

/// The story of what a search finds, after it has replayed.
fn story(scene: &State) -> String {
    let counterexample = search(scene, Limits::states(400_000)).counterexample.unwrap();
    let story = counterexample.story();
    let again = replay(&story, scene.rules()).err();
    let violation = ReplayError::Violation(counterexample.violation);
    assert_eq!(again, Some(violation), "of this story:\n{story}");
    holds_without_mutation(&story, scene);
    story
}

#[test]
fn counterexamples_replay() {
    for scene in scenes() {
        story(&scene);
    }
}

/// Some counterexamples are also stories of the algorithm, which show its correct behaviour. Their
/// first line names the violation.
#[test]
fn kept_counterexamples_still_replay() {
    for (name, scene) in [
        ("found_old_term_counted", Mutation::CommitsOldTerm.scene()),
        ("found_removed_leader_counted", removed_leader()),
        ("found_late_snapshot", Mutation::SnapshotOverNewer.scene()),
    ] {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../raft/tests/stories");
        let path = folder.join(format!("{name}.txt"));
        if std::env::var_os("UPDATE_STORIES").is_some() {
            std::fs::write(&path, story(&scene)).unwrap();
        }
        let text = std::fs::read_to_string(&path).unwrap();
        let violation = replay(&text, scene.rules()).unwrap_err();
        assert_eq!(text.lines().next(), Some(&*format!("# {violation}")), "{name}");
        holds_without_mutation(&text, &scene);
    }
}

#[test]
fn malformed_stories_are_refused() {
    let members = "> members 3 small\n";
    for line in
        ["jump S1", "campaign 1", "campaign S0", "sync S1 two", "clock S9 1", "change S1 S2"]
    {
        let story = format!("{members}> {line}\n");
        let error = replay(&story, &Rules::default()).unwrap_err();
        assert_eq!(error, ReplayError::Malformed(line.to_owned()));
    }
    for story in ["", "> members many", "> log S1 term 1: 1"] {
        let error = replay(story, &Rules::default()).unwrap_err();
        assert!(matches!(error, ReplayError::Malformed(_)), "{error}");
    }
    let impossible = format!("{members}> deliver S1 S2 TimeoutNow term 1\n");
    let error = replay(&impossible, &Rules::default()).unwrap_err();
    assert!(matches!(error, ReplayError::Impossible(_)), "{error}");
}

#[test]
fn a_narration_gives_the_reasons() {
    let report = search(&Mutation::VotesTwice.scene(), Limits::NONE);
    let narration = report.counterexample.unwrap().narration();
    assert!(narration.contains("> campaign S1\n  S1 "), "{narration}");
    assert!(narration.contains("  S1 -> S2  RequestVote term 1"), "{narration}");
    assert!(narration.trim_end().ends_with("commit_index: Index(0) }"), "{narration}");
}
