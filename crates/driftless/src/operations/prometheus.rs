//! The metrics of a member in Prometheus' text format, version 0.0.4. A fact that the server reports
//! too has the same name, so the same dashboards and alerts work.

use crate::consensus::leadership::Follower;
use crate::handle::Handle;
use crate::metrics::Product;
use crate::metrics::text::MetricsText;
use driftless_node::machine::StateMachine;
use driftless_node::raft::NodeId;
use driftless_node::{Comparison, Confirmation, MemberKind, Upgrade, UpgradeWait};

impl<M: StateMachine> Handle<M> {
    /// The [`status`](Self::status), the [`metrics`](Self::metrics) and the
    /// [`followers`](Self::followers) as text for Prometheus. Serve it with the content type
    /// `text/plain; version=0.0.4`. The call does not wait for the node.
    pub fn prometheus(&self) -> String {
        let (status, metrics) = (self.status(), self.metrics());
        let kind = self.members().members.get(&status.node_id).map(|member| member.kind);
        let followers = self.followers();
        let mut text = MetricsText::default();
        text.status(&status, followers.is_some(), kind == Some(MemberKind::Learner));
        write_followers(&mut text, &followers.unwrap_or_default());
        write_comparison(&mut text, &self.watch_comparison().borrow(), status.node_id);
        if !status.is_witness {
            write_upgrade(&mut text, &self.upgrade());
        }
        metrics.write(&mut text, Product::Library);
        for (name, help, value) in (M::abilities().metrics)(self.reader()) {
            text.head(name, if name.ends_with("_total") { "counter" } else { "gauge" }, help);
            text.sample(name, "", value);
        }
        text.finish()
    }
}

/// The name of a metric, its help and its value.
type Row<T> = (&'static str, &'static str, T);

#[rustfmt::skip]
fn write_followers(text: &mut MetricsText, followers: &[Follower]) {
    type Value = fn(&Follower) -> u64;
    let rows: [Row<Value>; 2] = [
        ("driftless_follower_lag_entries", "Entries of the leader that a follower has not stored.", |it| it.lag),
        ("driftless_follower_connected", "1 if the leader is connected to a follower.", |it| it.is_connected.into()),
    ];
    for (name, help, value) in rows {
        text.head(name, "gauge", help);
        for follower in followers {
            text.sample(name, &format!("member=\"{}\"", follower.id.0), value(follower));
        }
    }
}

/// The result of the comparisons for `member`, as a value of the label `verdict`.
pub(crate) fn verdict(comparison: &Comparison, member: NodeId) -> &'static str {
    match comparison {
        Comparison { differing, .. } if differing.contains(&member) => "diverged",
        Comparison { replay_mismatch: Some(_), .. }
        | Comparison { has_other_history: true, .. } => "diverged",
        Comparison { is_undecided: true, .. } => "undecided",
        Comparison { is_confirmed: true, absent, .. } if !absent.contains(&member) => "confirmed",
        _ => "unconfirmed",
    }
}

fn write_comparison(text: &mut MetricsText, comparison: &Comparison, member: NodeId) {
    let name = "driftless_outcomes_confirmed";
    text.head(name, "gauge", "1 if replies wait until a majority has the same outcome.");
    text.sample(name, "", u8::from(comparison.confirmation == Confirmation::ByMajority));

    let current = verdict(comparison, member);
    let name = "driftless_comparison_verdict";
    text.head(name, "gauge", "1 for the result of comparing this member's state with the others.");
    for verdict in ["unconfirmed", "confirmed", "diverged", "undecided"] {
        text.sample(name, &format!("verdict=\"{verdict}\""), u8::from(verdict == current));
    }
}

fn write_upgrade(text: &mut MetricsText, upgrade: &Upgrade) {
    let name = "driftless_app_version_agreed";
    text.head(name, "gauge", "The version of the application that the members have agreed on.");
    text.sample(name, "", upgrade.agreed.machine);

    let name = "driftless_app_version";
    text.head(name, "gauge", "The version of the program of each connected member.");
    for (id, versions) in &upgrade.members {
        if let Some(versions) = versions {
            text.sample(name, &format!("member=\"{}\"", id.0), versions.machine);
        }
    }

    let current = upgrade.waits_for.as_ref().map(|wait| match wait {
        UpgradeWait::Members(_) => "members",
        UpgradeWait::OtherMigrations(_) => "other_migrations",
        UpgradeWait::Operator => "operator",
        UpgradeWait::Migration | UpgradeWait::Confirmation => "migration",
        UpgradeWait::FailedMigration { .. } => "failed_migration",
        _ => "leader",
    });
    let name = "driftless_upgrade_waiting";
    text.head(
        name,
        "gauge",
        "1 for the reason why the members have not agreed on a newer program.",
    );
    for reason in
        ["members", "other_migrations", "operator", "migration", "failed_migration", "leader"]
    {
        text.sample(name, &format!("reason=\"{reason}\""), u8::from(Some(reason) == current));
    }
}
