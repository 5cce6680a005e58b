//! Generated deployments, in which processes ask each other in any order, crash and lose their disks.

use super::decision::{Applicant, Start, Step};
use crate::admin::marks::Intent;
use crate::net::inquiry::{Answer, MemberView, Standing};
use fastrand::Rng;
use std::collections::{BTreeMap, BTreeSet};

const INITIAL: usize = 3;
const PODS: usize = 6;

#[derive(Default)]
struct Pod {
    is_up: bool,
    intent: Option<Intent>,
    is_marked_as_replacement: bool,
    /// The ID in its log.
    member: Option<u64>,
    /// The answers of its current round. They may be old by now.
    answers: BTreeMap<String, Answer>,
    /// Whether it has lost the disk of a member that is still listed.
    has_lost_disk: bool,
}

#[derive(Default)]
struct Deployment {
    pods: [Pod; PODS],
    /// Empty before the bootstrap.
    members: BTreeMap<u64, String>,
    removed: BTreeSet<u64>,
    /// The IDs under which a log was created, other than as a replacement.
    used: BTreeSet<u64>,
}

fn address(pod: usize) -> String {
    format!("app-{pod}:7000")
}

impl Deployment {
    fn applicant(&self, pod: usize) -> Applicant {
        Applicant {
            address: address(pod),
            initial: (1..).zip((0..INITIAL).map(address)).collect(),
            intent: self.pods[pod].intent,
            is_marked_as_replacement: self.pods[pod].is_marked_as_replacement,
            ..Applicant::default()
        }
    }

    fn running(&self) -> impl Iterator<Item = u64> {
        self.pods.iter().filter(|pod| pod.is_up).filter_map(|pod| pod.member)
    }

    fn leader(&self) -> Option<u64> {
        self.running().next().filter(|_| 2 * self.running().count() > self.members.len().min(3))
    }

    fn answer(&self, pod: usize) -> Answer {
        match self.pods[pod].member {
            _ if !self.pods[pod].is_up => Err("it is silent".into()),
            None => Ok(self.applicant(pod).standing()),
            Some(id) => Ok(Standing::Member(MemberView {
                id,
                leader: self.leader(),
                is_current: self.leader().is_some(),
                members: self.members.clone(),
                removed: self.removed.clone(),
                ..MemberView::default()
            })),
        }
    }

    /// The process gets one further answer, and acts on those that it has.
    fn step(&mut self, pod: usize, asked: usize) {
        if !self.pods[pod].is_up || self.pods[pod].member.is_some() || asked == pod {
            return;
        }
        let answer = self.answer(asked);
        self.pods[pod].answers.insert(address(asked), answer);
        match self.applicant(pod).decide(&self.pods[pod].answers) {
            Step::Wait(_)
                if self.pods[pod].answers.len() < INITIAL - usize::from(pod < INITIAL) =>
            {
                return;
            }
            Step::Wait(_) => {}
            Step::Store(intent) => {
                self.pods[pod].intent = Some(intent);
                self.pods[pod].is_marked_as_replacement = false;
            }
            Step::Apply { id, .. } => {
                let is_listed = self.members.values().any(|it| *it == address(pod));
                if !is_listed && !self.removed.contains(&id) {
                    self.members.entry(id).or_insert(address(pod));
                }
            }
            Step::Start(id, start) => self.start(pod, id, &start),
        }
        self.pods[pod].answers.clear();
    }

    fn start(&mut self, pod: usize, id: u64, start: &Start) {
        if *start == Start::Bootstrap && self.used.is_empty() {
            self.members = self.applicant(pod).initial;
        }
        if matches!(start, Start::ReplaceDisk { .. }) {
            assert!(self.pods[pod].is_marked_as_replacement, "no operator has allowed that");
        } else {
            assert!(self.used.insert(id), "ID {id} is used twice");
        }
        assert_eq!(self.members.get(&id), Some(&address(pod)));
        self.pods[pod] = Pod { is_up: true, member: Some(id), ..Pod::default() };
    }

    /// A member loses its disk, or is removed and returns empty. Only one at a time is missing.
    fn lose_disk(&mut self, pod: usize, is_removed: bool) {
        let Some(id) = self.pods[pod].member else { return };
        if self.pods[..INITIAL].iter().any(|pod| pod.member.is_none()) {
            return;
        }
        if is_removed {
            self.members.remove(&id);
            self.removed.insert(id);
        }
        self.pods[pod] = Pod { has_lost_disk: !is_removed, ..Pod::default() };
    }

    fn run_quietly(&mut self, random: &mut Rng) {
        self.pods.iter_mut().for_each(|pod| pod.is_up = true);
        for _ in 0..1_000 {
            self.step(random.usize(..PODS), random.usize(..INITIAL));
        }
    }
}

#[test]
fn each_process_enters_the_one_cluster_under_an_id_of_its_own() {
    let (mut removals, mut replacements) = (0, 0);
    for seed in 0..300 {
        let mut random = Rng::with_seed(seed);
        let mut deployment = Deployment::default();
        for _ in 0..random.usize(..1_000) {
            let pod = random.usize(..PODS);
            match random.u8(..40) {
                0..6 => deployment.pods[pod].is_up = true,
                6 | 7 => {
                    deployment.pods[pod].is_up = false;
                    deployment.pods[pod].answers.clear();
                }
                8 => deployment.lose_disk(pod, random.bool()),
                _ => deployment.step(pod, random.usize(..INITIAL)),
            }
        }

        // Only a lost disk needs the operator.
        deployment.run_quietly(&mut random);
        for pod in &mut deployment.pods {
            assert_eq!(pod.member.is_none(), pod.has_lost_disk, "seed {seed}");
            pod.is_marked_as_replacement = pod.has_lost_disk;
            replacements += usize::from(pod.has_lost_disk);
        }
        deployment.run_quietly(&mut random);
        assert_eq!(deployment.running().count(), PODS, "seed {seed}");
        assert_eq!(deployment.members.len(), PODS, "seed {seed}");
        removals += deployment.removed.len();
    }
    assert!(removals > 50 && replacements > 50, "{removals} {replacements}");
}

#[test]
fn a_bootstrap_needs_the_consent_of_each_initial_member() {
    let mut deployment = Deployment::default();
    deployment.pods.iter_mut().for_each(|pod| pod.is_up = true);
    let decide = |third: Answer| {
        let answers = [(address(1), deployment.answer(1)), (address(2), third)].into();
        deployment.applicant(0).decide(&answers)
    };
    assert_eq!(decide(deployment.answer(2)), Step::Store(Intent::Bootstrap));

    let third = || deployment.applicant(2);
    for refusal in [
        Err("it is silent".into()),
        Ok(Standing::OtherCluster),
        Ok(Standing::Member(MemberView::default())),
        // Its name still leads to the address that another process has now.
        deployment.answer(1),
        Ok(Applicant { is_marked_as_replacement: true, ..third() }.standing()),
        Ok(Applicant { has_met_cluster: true, ..third() }.standing()),
        Ok(Applicant { is_marked_for_restore: true, ..third() }.standing()),
        Ok(Applicant { intent: Some(Intent::Join(4)), ..third() }.standing()),
        Ok(Applicant { initial: (1..).zip((0..4).map(address)).collect(), ..third() }.standing()),
    ] {
        assert!(matches!(decide(refusal.clone()), Step::Wait(_)), "{refusal:?}");
    }
}
