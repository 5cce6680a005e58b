//! The rules that a visitor can break, by the names of the model checker's mutations.

use driftless_checker::Mutation;

/// The mutations that the page offers, and the rule that each breaks. The others are faults of the
/// driver, or need a situation that is hard to reach by hand.
pub(crate) const OFFERED: [(Mutation, &str); 11] = [
    (Mutation::VoteNotDurable, "ST.1"),
    (Mutation::AcknowledgesVolatile, "ST.1"),
    (Mutation::CountsItselfVolatile, "PW.2"),
    (Mutation::CommitsOldTerm, "SL.7"),
    (Mutation::ComparesLengths, "RV.2"),
    (Mutation::VotesTwice, "RV.2"),
    (Mutation::CutsWithoutConflict, "AE.3"),
    (Mutation::CommitsWithoutMin, "AE.5"),
    (Mutation::JointOverUnion, "MC.6"),
    (Mutation::CountsLearners, "SL.7"),
    (Mutation::ReadsAlone, "RI.2"),
];

/// The name of a mutation in runs.
pub(crate) fn name_of(mutation: Mutation) -> String {
    format!("{mutation:?}")
}

/// The mutation with this name, if the page offers it.
pub(crate) fn named(name: &str) -> Option<Mutation> {
    OFFERED.iter().map(|(mutation, _)| *mutation).find(|mutation| name_of(*mutation) == name)
}

/// Reads and writes a mutation as its name.
pub(crate) mod name {
    use super::{name_of, named};
    use driftless_checker::Mutation;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
    pub(crate) fn serialize<S: Serializer>(mutation: &Mutation, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&name_of(*mutation))
    }

    pub(crate) fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<Mutation, D::Error> {
        let name = String::deserialize(from)?;
        named(&name).ok_or_else(|| D::Error::custom(format!("there is no mutation {name}")))
    }
}
