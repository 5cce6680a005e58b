//! Every mutation of the algorithm is found in its scene. Each test prints a line for
//! `cargo xtask mutations`.

use super::expect::{STATES_MAX, has_reached, print};
use crate::situations::INSTALLED;
use crate::{Invariant, Limits, Mutation, State, search};
use std::collections::BTreeMap;
use std::env;
use std::sync::{Mutex, PoisonError};

/// Prints the fields of a line of `cargo xtask mutations`, separated by tabs: number and
/// mutation, the check that detected it, the bounds, the effort, and the result without the
/// mutation.
pub(crate) fn print_row(mutation: &str, noticed: &str, bounds: &str, after: &str, right: &str) {
    println!("mutation\t{mutation}\t{noticed}\t{bounds}\t{after}\t{right}");
}

macro_rules! found {
    ($($name:ident: $mutation:ident, $invariant:ident;)*) => {
        $(#[test]
        fn $name() {
            is_found(Mutation::$mutation, Invariant::$invariant);
        })*

        #[test]
        fn every_mutation_has_a_test() {
            let tested = [$(Mutation::$mutation,)* Mutation::NeverSendsSnapshot, Mutation::NeverProbesAgain];
            let mut untested = Mutation::ALL.to_vec();
            untested.retain(|mutation| !tested.contains(mutation));
            assert_eq!(untested, []);
        }
    };
}

found! {
    mutation_1_old_term_committed: CommitsOldTerm, LeaderCompleteness;
    mutation_2_vote_not_durable: VoteNotDurable, PromiseSurvivesCrash;
    mutation_3_term_not_durable: TermNotDurable, PromiseSurvivesCrash;
    mutation_4_acknowledged_too_early: AcknowledgesVolatile, AcknowledgedIsDurable;
    mutation_5_own_copy_counted_too_early: CountsItselfVolatile, CommittedIsDurable;
    mutation_6_empty_append_acknowledged_too_early: EmptyAcknowledgesVolatile, AcknowledgedIsDurable;
    mutation_7_truncation_without_conflict: CutsWithoutConflict, AcknowledgedIsDurable;
    mutation_8_own_last_index_acknowledged: AcknowledgesOwnLast, AcknowledgedIsDurable;
    mutation_9_rejection_advances_match_index: RejectionMatches, AcknowledgedIsDurable;
    mutation_10_commit_index_unbounded: CommitsWithoutMin, StateMachineSafety;
    mutation_11_logs_compared_by_length: ComparesLengths, LeaderCompleteness;
    mutation_12_two_votes: VotesTwice, HardStateMonotonic;
    mutation_13_joint_quorum_over_the_union: JointOverUnion, CommittedIsDurable;
    mutation_14_change_before_own_term: ChangesBeforeOwnTerm, LeaderCompleteness;
    mutation_15_two_open_changes: ChangesTwice, OneMembershipOpen;
    mutation_16_membership_not_reverted: KeepsCutMembership, MembershipInForce;
    mutation_17_learner_counted: CountsLearners, CommittedIsDurable;
    mutation_18_removed_leader_counted: CountsRemovedLeader, CommittedIsDurable;
    mutation_19_read_without_quorum: ReadsAlone, ReadIsFresh;
    mutation_19_read_while_quiesced: ReadsWhileQuiesced, ReadIsFresh;
    mutation_20_read_before_own_term: ReadsBeforeOwnTerm, ReadIsFresh;
    mutation_21_read_id_reused: ReusesReadId, ReadIsFresh;
    mutation_22_lease_without_drift_bound: LeaseWithoutBound, OneLease;
    mutation_22_lease_over_transfer: LeaseOverTransfer, OneLease;
    mutation_22_lease_over_pause: LeaseOverPause, OneLease;
    mutation_22_lease_promise_lost: PromiseLostInRestart, OneLease;
    mutation_22_snapshot_sender_promised: DelegateLeads, OneLease;
    mutation_23_snapshot_over_newer_state: SnapshotOverNewer, AcknowledgedIsDurable;
    mutation_24_compaction_too_early: PurgesEarly, CompactedIsInSnapshot;
    mutation_25_snapshot_with_old_membership: SnapshotOldMembership, MembershipInForce;
    mutation_26_completion_by_index: CompletesByIndex, AppliedIsDurable;
    mutation_27_completion_out_of_order: CompletesOutOfOrder, AcknowledgedIsDurable;
    mutation_28_acknowledgement_of_a_lost_disk: KeepsOldLinks, AcknowledgedIsDurable;
    mutation_29_median_unsorted: MedianUnsorted, CommittedIsDurable;
    mutation_37_votes_requested_too_early: AsksBeforeDurable, PromiseSurvivesCrash;
    mutation_38_applied_too_early: AppliesVolatile, AppliedIsDurable;
    mutation_witness_sent_unsynced_entry: WitnessGetsUnsynced, WitnessHoldsNothingAlone;
    mutation_witness_sent_unshared_entry: WitnessGetsUnshared, WitnessInSync;
    mutation_witness_sent_entry_of_removed_leader: WitnessGetsLeaving, WitnessHoldsNothingAlone;
    mutation_vote_without_disk: VotesWithoutMemory, LeaderCompleteness;
}

#[test]
fn mutation_36_snapshot_never_sent() {
    never_installs(Mutation::NeverSendsSnapshot);
}

#[test]
fn mutation_36_append_not_retried() {
    never_installs(Mutation::NeverProbesAgain);
}

fn is_found(mutation: Mutation, invariant: Invariant) {
    let scene = mutation.scene();
    let report = search(&scene, Limits::states(1_500_000));
    print(mutation.description(), &report);
    let counterexample = report.counterexample.as_ref().expect("the mutation is not found");
    assert_eq!(counterexample.violation.invariant, invariant, "{}", counterexample.violation);
    let after = format!("{} states, {} actions", report.states, report.depth + 1);
    print_result(mutation, &scene, &format!("{invariant:?}"), &after, None);
}

/// Asserts that the mutation violates no invariant, but that no snapshot is ever installed.
fn never_installs(mutation: Mutation) {
    let scene = mutation.scene();
    let report = search(&scene, Limits::states(STATES_MAX));
    print(mutation.description(), &report);
    assert!(report.counterexample.is_none() && report.exhausted, "it violates an invariant");
    assert!(!has_reached(&report, INSTALLED), "a snapshot is installed");
    let after = format!("{} states, {} actions", report.states, report.depth + 1);
    print_result(mutation, &scene, &format!("never: {INSTALLED}"), &after, Some(INSTALLED));
}

fn print_result(
    mutation: Mutation,
    scene: &State,
    noticed: &str,
    after: &str,
    situation: Option<&str>,
) {
    let right = match env::var_os("DRIFTLESS_EXHAUST_UNMUTATED") {
        Some(_) => without_mutation(scene, situation),
        None => String::from("-"),
    };
    let name = format!("{}\t{}", mutation.number(), mutation.description());
    print_row(&name, &format!("search: {noticed}"), &scene.bounds().to_string(), after, &right);
}

/// Searches the same scene without its mutation, once for all mutations that share it. Asserts that
/// there is no violation, and that `situation` is reached.
fn without_mutation(scene: &State, situation: Option<&str>) -> String {
    static KNOWN: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());
    let right = scene.clone().with_mutation(None);
    let key = format!("{:x} {situation:?} {:?}", right.fingerprint(), right.rules());
    // A test that panicked has not changed the map.
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(known) = known.get(&key) {
        return known.clone();
    }
    let report = search(&right, Limits::states(STATES_MAX));
    let violation = report.counterexample.as_ref().map(|found| &found.violation);
    assert_eq!(violation, None, "without a mutation");
    assert!(report.exhausted, "more than {STATES_MAX} states within {}", scene.bounds());
    assert!(situation.is_none_or(|situation| has_reached(&report, situation)), "{situation:?}");
    let text = format!("{} states, {} deep, exhausted", report.states, report.depth);
    known.insert(key, text.clone());
    text
}
