//! Checks that the code implements the paper: every numbered rule of Figures 2 and 13, and of the
//! used chapters of the thesis, is cited once in the code, and has a test and a mutation that this
//! test detects.
//!
//! `docs/learners/paper.tsv` lists the rules. `// Rule AE.3: …` cites one in the code.
//! `xtask/rule_mutations.toml` contains the mutations (see `rule_mutations`).

use crate::rule_mutation_table::{self, Mutation};
use crate::source;
use crate::workspace::Workspace;
use crate::{Failure, Findings};
use std::collections::BTreeMap;
use std::fmt::Write as _;

const RULES: &str = "docs/learners/paper.tsv";
const DOCUMENT: &str = "docs/learners/paper.md";
/// The rules and their lines of code, for the page "Watch Raft decide".
const PAGE_RULES: &str = "crates/simulator/play/src/rules/generated.rs";

/// The packages that cite and test rules.
const PACKAGES: [(&str, &str); 2] =
    [("crates/raft", "driftless-raft"), ("crates/library/node", "driftless-node")];

/// A rule of the paper.
pub(crate) struct Rule {
    /// Its ID, for example `AE.3`.
    pub(crate) id: String,
    /// The part of the figure that contains it, for example `AppendEntries RPC`.
    figure: String,
    /// Its content, in our own words.
    content: String,
    /// The name of the test that fails if the rule is broken.
    pub(crate) test: String,
}

/// A place in the sources.
#[derive(Clone)]
pub(crate) struct Place {
    /// The file, relative to the root.
    pub(crate) file: String,
    /// The line, counted from 0.
    pub(crate) line: usize,
    /// The function around it.
    item: String,
}

/// The rules, and their citations, tests and mutations.
pub(crate) struct Paper {
    pub(crate) rules: Vec<Rule>,
    code: BTreeMap<String, Vec<Place>>,
    tests: BTreeMap<String, Vec<Place>>,
    pub(crate) mutations: Vec<Mutation>,
}

/// Checks that nothing is missing and that the generated files are up to date.
pub(crate) fn check(workspace: &Workspace) -> Result<Findings, Failure> {
    let paper = Paper::read(workspace)?;
    let mut findings = paper.incomplete(workspace)?;
    if findings.is_empty() {
        for (file, text) in paper.generated(workspace)? {
            if workspace.read(file).ok() != Some(text) {
                findings
                    .push(format!("{file}: is not up to date: run `cargo xtask paper --write`"));
            }
        }
    }
    Ok(findings)
}

/// Checks that nothing is missing and writes the generated files.
pub(crate) fn write(workspace: &Workspace) -> Result<Findings, Failure> {
    let paper = Paper::read(workspace)?;
    let findings = paper.incomplete(workspace)?;
    if findings.is_empty() {
        for (file, text) in paper.generated(workspace)? {
            workspace.write(file, &text)?;
        }
    }
    Ok(findings)
}

impl Paper {
    pub(crate) fn read(workspace: &Workspace) -> Result<Self, Failure> {
        let mut code: BTreeMap<String, Vec<Place>> = BTreeMap::new();
        let mut tests: BTreeMap<String, Vec<Place>> = BTreeMap::new();
        for (folder, _) in PACKAGES {
            for file in workspace.files(folder, "rs")? {
                let text = workspace.read(&file)?;
                if file.contains("/src/") && !source::is_test_file(&file) {
                    citations(&file, &text, &mut code);
                }
                named_tests(&file, &text, &mut tests);
            }
        }
        let rules = parse_rules(&workspace.read(RULES)?)?;
        Ok(Self { rules, code, tests, mutations: rule_mutation_table::read(workspace)? })
    }

    /// The place of the rule's test, and the folder and the name of its package.
    pub(crate) fn test_of(&self, rule: &Rule) -> Option<(&Place, &'static str, &'static str)> {
        let place = self.tests.get(&rule.test)?.first()?;
        let (folder, package) =
            PACKAGES.iter().find(|(folder, _)| place.file.starts_with(&format!("{folder}/")))?;
        Some((place, folder, package))
    }

    /// Where the rule is cited.
    pub(crate) fn code_of(&self, id: &str) -> Option<&Place> {
        self.code.get(id)?.first()
    }

    /// The rules without code, test or mutation, and the citations and mutations without a rule.
    pub(crate) fn incomplete(&self, workspace: &Workspace) -> Result<Findings, Failure> {
        let mut findings = self.incomplete_in_code();
        for rule in &self.rules {
            if !self.mutations.iter().any(|mutation| mutation.rule == rule.id) {
                findings.push(format!(
                    "{}: rule {} has no mutation, which would show that its test can fail",
                    rule_mutation_table::TABLE,
                    rule.id
                ));
            }
        }
        for mutation in &self.mutations {
            if !self.rules.iter().any(|rule| rule.id == mutation.rule) {
                findings.push(format!(
                    "{}: there is no rule {}",
                    rule_mutation_table::TABLE,
                    mutation.rule
                ));
            } else if let Some(place) = self.code_of(&mutation.rule) {
                findings.extend(
                    mutation.mismatch((&place.file, place.line), &workspace.read(&place.file)?),
                );
            }
        }
        Ok(findings)
    }

    fn incomplete_in_code(&self) -> Findings {
        let mut findings = Findings::new();
        for rule in &self.rules {
            let id = &rule.id;
            match self.code.get(id).map_or(&[][..], Vec::as_slice) {
                [] => findings.push(format!("{RULES}: no code cites `// Rule {id}:`")),
                [_] => {}
                places => findings.push(format!(
                    "{RULES}: rule {id} is cited {} times instead of once: {}",
                    places.len(),
                    places.iter().map(Place::to_string).collect::<Vec<_>>().join(", ")
                )),
            }
            match self.tests.get(&rule.test).map_or(&[][..], Vec::as_slice) {
                [] => findings.push(format!("{RULES}: rule {id}: no test `{}`", rule.test)),
                [_] => {}
                places => findings.push(format!(
                    "{RULES}: rule {id}: the name `{}` is not unique: {}",
                    rule.test,
                    places.iter().map(Place::to_string).collect::<Vec<_>>().join(", ")
                )),
            }
        }
        for (id, places) in &self.code {
            if !self.rules.iter().any(|rule| rule.id == *id) {
                findings.push(format!("{}: cites rule {id}, which {RULES} lacks", places[0]));
            }
        }
        findings
    }

    /// The generated files, and their texts.
    fn generated(&self, workspace: &Workspace) -> Result<[(&'static str, String); 2], Failure> {
        let mut table = String::from(
            "//! Generated by `cargo xtask paper --write`. Do not edit.\n\nuse super::Rule;\n\n\
             #[rustfmt::skip]\npub(crate) const RULES: &[Rule] = &[\n",
        );
        for Rule { id, figure, content, .. } in &self.rules {
            let Place { file, line, .. } = self.code_of(id).ok_or("a rule is not cited")?;
            let text = workspace.read(file)?;
            let mut lines = (1..).zip(text.lines().map(str::trim)).skip(*line);
            let code = lines.find(|(_, line)| !line.starts_with("//"));
            let (line, code) = code.ok_or_else(|| format!("{file}: no code follows rule {id}"))?;
            // A statement or a condition may continue on the next lines.
            let mut code = code.to_owned();
            for (_, next) in lines.take_while(|(_, next)| !next.starts_with('}')) {
                if code.ends_with([';', '{', ',']) {
                    break;
                }
                code.extend([if next.starts_with('.') { "" } else { " " }, next]);
            }
            writeln!(
                table,
                "    Rule {{ id: {id:?}, part: {figure:?}, text: {content:?}, file: {file:?}, \
                 line: {line}, code: {code:?} }},"
            )?;
        }
        Ok([(DOCUMENT, self.document()), (PAGE_RULES, table + "];\n")])
    }

    fn document(&self) -> String {
        let mut text = String::from(
            "# The paper, the code, the tests\n\n\
             Every numbered rule of Figures 2 and 13 of *In Search of an Understandable Consensus\n\
             Algorithm (Extended Version)*, and the used ones of *Consensus: Bridging Theory and\n\
             Practice*: the function that implements it, its test, and the mutations with which this\n\
             test fails (`cargo xtask paper --mutate`).\n\n\
             `cargo xtask paper --write` writes this file from [paper.tsv](paper.tsv), the citations\n\
             `// Rule …:` in the code and [rule_mutations.toml](../../xtask/rule_mutations.toml). Edit those.\n",
        );
        let mut figure = "";
        for rule in &self.rules {
            if rule.figure != figure {
                figure = &rule.figure;
                let _ = write!(
                    text,
                    "\n## {figure}\n\n| rule | says | code | test | altered |\n|---|---|---|---|---|\n"
                );
            }
            let altered = self.mutations.iter().filter(|mutation| mutation.rule == rule.id);
            let altered: Vec<&str> = altered.map(|mutation| mutation.what.as_str()).collect();
            let _ = writeln!(
                text,
                "| {} | {} | {} | {} | {} |",
                rule.id,
                rule.content,
                self.code_of(&rule.id).map_or_default(Place::link),
                self.test_of(rule).map_or_default(|(place, ..)| place.link()),
                altered.join("; "),
            );
        }
        text
    }
}

impl Place {
    /// A link to the file, with the name of the function. A line number would change too often.
    fn link(&self) -> String {
        let short = self.file.trim_start_matches("crates/").replacen("/src/", "/", 1);
        format!("[`{}`](../../{}) in {short}", self.item, self.file)
    }
}

impl std::fmt::Display for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.file, self.line + 1)
    }
}

fn parse_rules(text: &str) -> Result<Vec<Rule>, Failure> {
    let mut rules: Vec<Rule> = Vec::new();
    for (number, line) in text.lines().enumerate() {
        if line.trim().is_empty() || line.starts_with('#') || line.starts_with("id\t") {
            continue;
        }
        let fields: Vec<&str> = line.split('\t').map(str::trim).collect();
        let [id, figure, content, test] = fields[..] else {
            return Err(format!(
                "{RULES}:{}: has {} fields; needs four, separated by tabs: id, figure, rule, test",
                number + 1,
                fields.len()
            )
            .into());
        };
        if fields.iter().any(|field| field.is_empty()) {
            return Err(format!("{RULES}:{}: a field is empty", number + 1).into());
        }
        if rules.iter().any(|rule| rule.id == id) {
            return Err(format!("{RULES}:{}: rule {id} is listed twice", number + 1).into());
        }
        let [id, figure, content, test] = [id, figure, content, test].map(str::to_owned);
        rules.push(Rule { id, figure, content, test });
    }
    if rules.is_empty() {
        return Err(format!("{RULES} lists no rules").into());
    }
    Ok(rules)
}

/// Collects `// Rule ID: …` from the code of one file.
fn citations(file: &str, text: &str, code: &mut BTreeMap<String, Vec<Place>>) {
    let lines = source::code_lines(text);
    for (number, line) in lines.iter().enumerate() {
        let Some(comment) = line.trim_start().strip_prefix("//") else { continue };
        let comment = comment.trim_start_matches(['/', '!', ' ']);
        let Some((id, _)) = comment.strip_prefix("Rule ").and_then(|it| it.split_once(':')) else {
            continue;
        };
        let item = source::item_around(&lines, number).unwrap_or("?").to_owned();
        let place = Place { file: file.to_owned(), line: number, item };
        code.entry(id.to_owned()).or_default().push(place);
    }
}

/// Collects the test functions of one file by name.
fn named_tests(file: &str, text: &str, tests: &mut BTreeMap<String, Vec<Place>>) {
    let lines: Vec<&str> = text.lines().collect();
    for (number, line) in lines.iter().enumerate() {
        if let Some(name) = source::function_name(line)
            && source::is_test(&lines, number)
        {
            let place = Place { file: file.to_owned(), line: number, item: name.to_owned() };
            tests.entry(name.to_owned()).or_default().push(place);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Paper, citations, named_tests, parse_rules};
    use std::collections::BTreeMap;

    const TSV: &str = "id\tfigure\trule\ttest\nAE.1\tAppendEntries\tRefuse an old term\trefuses\n";
    const CODE: &str = "fn append() {\n    // Rule AE.1: an old leader is refused.\n    x();\n}\n";
    const TEST: &str = "#[test]\nfn refuses() {}\n";

    fn findings_of(code: &str, test: &str) -> Vec<String> {
        let mut paper = Paper {
            rules: parse_rules(TSV).unwrap(),
            code: BTreeMap::new(),
            tests: BTreeMap::new(),
            mutations: Vec::new(),
        };
        citations("crates/raft/src/a.rs", code, &mut paper.code);
        named_tests("crates/raft/tests/a.rs", test, &mut paper.tests);
        paper.incomplete_in_code()
    }

    #[test]
    fn a_complete_rule_has_no_findings() {
        assert_eq!(findings_of(CODE, TEST), Vec::<String>::new());
    }

    #[test]
    fn incomplete_rules_are_found() {
        assert!(findings_of("", TEST)[0].contains("no code cites"));
        assert!(findings_of(&CODE.repeat(2), TEST)[0].contains("cited 2 times"));
        assert!(findings_of(CODE, "fn refuses() {}")[0].contains("no test"));
        assert!(findings_of(CODE, &TEST.repeat(2))[0].contains("not unique"));
        let stray = CODE.to_owned() + "// Rule AE.9: what is this?\nfn other() {}\n";
        assert!(findings_of(&stray, TEST)[0].contains("cites rule AE.9"));
    }

    #[test]
    fn a_malformed_list_is_refused() {
        assert!(parse_rules("AE.1\tbox\trule").is_err());
        assert!(parse_rules("AE.1\tbox\trule\t").is_err());
        assert!(parse_rules("AE.1\tb\tr\tt\nAE.1\tb\tr\tt").is_err());
        assert!(parse_rules("# nothing\n").is_err());
    }
}
