//! Hints for operators after certain reports of a member, with the options of `serve`.

use driftless::internal::HelloRefusal;
use driftless::{Report, Role, Status};

/// For a member whose data directory its peers do not accept.
const WAIT_FOR_READMISSION: &str = "this member has a different data directory than before. \
                                      With --replace-lost-disk it waits until the leader \
                                      re-admits it, which requires that the leader runs with \
                                      --readmit-lost-disks. If it does not, keep the others \
                                      running, stop this member, and replace it with `driftless \
                                      member replace` (docs/guides/replace-member.md)";

/// For the leader to which such a member connects.
const ENABLE_READMISSION: &str = "a member with a different data directory than before is re-admitted \
                            only by a leader with --readmit-lost-disks, and this one runs without \
                            it: stop that member, and replace it with `driftless member replace` \
                            (docs/guides/replace-member.md)";

/// For a member that is outvoted by another cluster. No other member gets a hint that discards data.
const JOIN_THEIR_CLUSTER: &str = "if that majority was handed back to etcd and migrated again, stop this member, \
                                  run `driftless hand-back` on it, and start it again. Otherwise, \
                                  to continue with the data of that majority, stop this member, and run `driftless \
                                  member replace` on their cluster. Then run `driftless data set-aside` here, \
                                  and start this member with the options that the first command prints \
                                  (docs/guides/replace-member.md)";

/// For members of two clusters, as long as it is unknown which one is wrong.
const FIND_WRONG_SIDE: &str = "members of two clusters are configured as peers: check their \
                               options. If this member has missed a restore or its undo, run that \
                               command here. A member that was added needs \
                               --initial-cluster-state existing at its first start. If some \
                               members were handed back to etcd and migrated again, stop this one, \
                               run `driftless hand-back` on it, and start it again. `driftless \
                               status` shows the side that serves; keep the data there \
                               (docs/operators/recovery.md)";

/// For an empty member whose `--initial-cluster` names a member of a running cluster.
const JOIN_INSTEAD: &str = "to join that cluster, stop this member, and run `driftless data set-aside` here. \
                            Then run `driftless member add` on the cluster, and start this member \
                            with the options that it prints. If --initial-cluster is wrong, set the data \
                            aside too, and correct the option";

/// The hint for a report, if there is one. `readmits`: whether this member runs with
/// `--readmit-lost-disks`.
pub(crate) fn operator_hint(
    readmits: bool,
    report: &Report,
    status: &Status,
) -> Option<&'static str> {
    use HelloRefusal::{Cluster, Incarnation};
    match report {
        Report::RefusedBy { refusal: Incarnation, .. } => Some(WAIT_FOR_READMISSION),
        Report::CallerRefused { refusal: Incarnation, .. } | Report::PeerLostItsDisk { .. } => {
            (status.role == Role::Leader && !readmits).then_some(ENABLE_READMISSION)
        }
        Report::ClusterExists { .. } => Some(JOIN_INSTEAD),
        Report::MajorityInOtherCluster => Some(JOIN_THEIR_CLUSTER),
        Report::FoundedSeparately { .. }
        | Report::RefusedBy { refusal: Cluster, .. }
        | Report::CallerRefused { refusal: Cluster, .. } => Some(FIND_WRONG_SIDE),
        _ => None,
    }
}
