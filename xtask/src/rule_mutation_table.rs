//! The table with a mutation for each rule of the paper.

use crate::Failure;
use crate::workspace::Workspace;

/// The mutations.
pub(crate) const TABLE: &str = "xtask/rule_mutations.toml";

/// The maximum distance of a mutation from the citation of its rule, in lines. A mutation may
/// change the condition above the citation, or the code below it.
const ABOVE_LINES: usize = 2;
const BELOW_LINES: usize = 30;

/// A mutation of a rule.
pub(crate) struct Mutation {
    /// The rule that it breaks.
    pub(crate) rule: String,
    /// The file, relative to the root.
    pub(crate) file: String,
    /// Text that occurs there exactly once.
    pub(crate) find: String,
    /// The replacement.
    pub(crate) replace: String,
    /// A description of the altered behaviour.
    pub(crate) what: String,
}

/// Reads the table of mutations.
pub(crate) fn read(workspace: &Workspace) -> Result<Vec<Mutation>, Failure> {
    let table = workspace.manifest(TABLE)?;
    let entries = table.get("mutation").and_then(toml::Value::as_array);
    let mut mutations = Vec::new();
    for (number, entry) in entries.into_iter().flatten().enumerate() {
        let field = |name: &str| -> Result<String, Failure> {
            let value = entry.get(name).and_then(toml::Value::as_str);
            let missing = || format!("{TABLE}: mutation {} has no `{name}`", number + 1);
            Ok(value.ok_or_else(missing)?.to_owned())
        };
        mutations.push(Mutation {
            rule: field("rule")?,
            file: field("file")?,
            find: field("find")?,
            replace: field("replace")?,
            what: field("what")?,
        });
    }
    Ok(mutations)
}

impl Mutation {
    /// Returns a finding if this mutation does not change the code at the file and line that cite its rule.
    pub(crate) fn mismatch(&self, (file, cited): (&str, usize), text: &str) -> Option<String> {
        let rule = &self.rule;
        if file != self.file {
            return Some(format!("{TABLE}: rule {rule} is cited in {file}, not here"));
        }
        if self.find == self.replace {
            return Some(format!("{TABLE}: the mutation of {rule} changes nothing"));
        }
        match text.match_indices(&self.find).map(|(at, _)| at).collect::<Vec<_>>()[..] {
            [] => Some(format!("{TABLE}: {rule}: {} does not contain the text", self.file)),
            [at] => {
                let line = text[..at].matches('\n').count();
                let near = line + ABOVE_LINES >= cited && line <= cited + BELOW_LINES;
                (!near).then(|| {
                    format!(
                        "{TABLE}: {rule}: changes line {}, but is cited in line {}: put the \
                         citation directly above the line that implements the rule",
                        line + 1,
                        cited + 1
                    )
                })
            }
            _ => Some(format!("{TABLE}: {rule}: the text is not unique in {}", self.file)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Mutation;

    #[test]
    fn a_mutation_must_change_the_code_at_its_citation() {
        let mutation = |find: &str, replace: &str| Mutation {
            rule: "AE.1".to_owned(),
            file: "a.rs".to_owned(),
            find: find.to_owned(),
            replace: replace.to_owned(),
            what: String::new(),
        };
        let text =
            "x < y\n\n\n// Rule AE.1: so\na < b\nc\nc\n".to_owned() + &"\n".repeat(40) + "far";
        let cited = ("a.rs", 3);
        assert_eq!(mutation("a < b", "a > b").mismatch(cited, &text), None);
        for (find, replace, says) in [
            ("a < b", "a < b", "changes nothing"),
            ("gone", "", "does not contain"),
            ("c", "", "is not unique"),
            ("x < y", "x > y", "changes line 1"),
            ("far", "", "changes line 48"),
        ] {
            let mismatch = mutation(find, replace).mismatch(cited, &text).unwrap();
            assert!(mismatch.contains(says), "{mismatch}");
        }
        let elsewhere = ("b.rs", 3);
        let mismatch = mutation("a < b", "").mismatch(elsewhere, &text).unwrap();
        assert!(mismatch.contains("cited in b.rs"), "{mismatch}");
    }
}
