//! Mutations of the rules of the paper: the test of a rule must fail with each of its mutations,
//! and pass without them.
//!
//! The mutations are made one at a time, in a copy of the packages in the target directory. Only
//! the test of the rule is run.

use crate::paper::{Paper, Rule};
use crate::rule_mutation_table::{Mutation, TABLE};
use crate::workspace::Workspace;
use crate::{Failure, Findings};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The packages in the copy: those that cite rules or have mutations, and the packages that their tests need.
const COPIED: [&str; 17] = [
    "crates/raft",
    "crates/library/codec",
    "crates/library/machine",
    "crates/library/log",
    "crates/library/node",
    "crates/library/host",
    "crates/library/typed",
    "crates/library/url",
    "crates/library/tls",
    "crates/development/harness",
    "crates/driftless",
    "crates/server/kv",
    "crates/simulator/checker",
    "crates/simulator/play",
    WORKLOAD,
    SQLITE,
    SIMULATOR,
];

/// The simulator, which is too slow without optimisation.
const SIMULATOR: &str = "crates/sim";
/// Its mutations are tested in the simulator too.
const SQLITE: &str = "crates/sqlite";
/// It runs the store in the simulator.
const WORKLOAD: &str = "crates/simulator/workload";

/// The maximum time of a test. A test that hangs does not count as failed.
const TEST_SECONDS_MAX: u64 = 180;

/// The result of a test.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Passed,
    Failed,
    /// It did not end in time.
    Hung,
    DoesNotCompile,
    /// No test of that name ran.
    NotRun,
}

/// Tests the mutations of all rules, or only of those in `only`, and prints a table.
pub(crate) fn run(workspace: &Workspace, only: &[&str]) -> Result<Findings, Failure> {
    let paper = Paper::read(workspace)?;
    let mut findings = if only.is_empty() { paper.incomplete(workspace)? } else { Findings::new() };
    if let Some(id) = only.iter().find(|id| !paper.rules.iter().any(|rule| rule.id == **id)) {
        return Err(format!("there is no rule {id}").into());
    }
    let copy = Copy::new(workspace)?;
    println!("{:6} {:62} {:10} mutated", "rule", "test", "unmutated");
    let (mut detected, mut tried) = (0, 0);
    // The unmutated tests run first, because they can share one build.
    let mut chosen = Vec::new();
    for rule in paper.rules.iter().filter(|it| only.is_empty() || only.contains(&it.id.as_str())) {
        let Some(test) = NamedTest::of(&paper, rule) else { continue };
        chosen.push((rule, copy.test(&test)?, test));
    }
    for (rule, unmutated, test) in chosen {
        let mut row = format!("{:6} {:62} {:10}", rule.id, rule.test, unmutated.word());
        if unmutated != Verdict::Passed {
            findings.push(format!("rule {}: `{}` must pass unmutated", rule.id, rule.test));
        }
        for mutation in paper.mutations.iter().filter(|mutation| mutation.rule == rule.id) {
            let started = Instant::now();
            let verdict = copy.with_mutation(mutation, || copy.test(&test))?;
            let seconds = started.elapsed().as_secs_f32();
            let first = if row.ends_with(')') { ';' } else { ' ' };
            let _ = write!(row, "{first} {}: {} ({seconds:.1} s)", verdict.word(), mutation.what);
            tried += 1;
            match verdict {
                Verdict::Failed => detected += 1,
                Verdict::Passed => findings.push(format!(
                    "rule {}: `{}` passes although {}",
                    rule.id, rule.test, mutation.what
                )),
                Verdict::Hung | Verdict::DoesNotCompile | Verdict::NotRun => findings.push(
                    format!("{TABLE}: rule {}: mutated, the test {}", rule.id, verdict.word()),
                ),
            }
        }
        println!("{row}");
    }
    println!("{detected} of {tried} mutations detected by the test of their rule");
    Ok(findings)
}

impl Verdict {
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Passed => "passes",
            Self::Failed => "fails",
            Self::Hung => "hangs",
            Self::DoesNotCompile => "does not compile",
            Self::NotRun => "does not run",
        }
    }
}

/// How to run one test.
pub(crate) struct NamedTest<'a> {
    pub(crate) name: &'a str,
    pub(crate) package: &'static str,
    pub(crate) folder: &'static str,
    /// `--lib`, or `--test FILE`.
    pub(crate) target: Vec<String>,
}

impl<'a> NamedTest<'a> {
    fn of(paper: &Paper, rule: &'a Rule) -> Option<Self> {
        let (place, folder, package) = paper.test_of(rule)?;
        let target = match place.file.split_once("/tests/") {
            Some((above, below)) if !above.contains("/src") => {
                let name = below.split('/').next().unwrap_or(below).trim_end_matches(".rs");
                vec!["--test".to_owned(), name.to_owned()]
            }
            _ => vec!["--lib".to_owned()],
        };
        Some(Self { name: &rule.test, package, folder, target })
    }
}

/// A copy of the packages, in which mutations are made.
pub(crate) struct Copy {
    root: PathBuf,
    target: PathBuf,
}

impl Copy {
    pub(crate) fn new(workspace: &Workspace) -> Result<Self, Failure> {
        let target = std::env::var_os("CARGO_TARGET_DIR")
            .map_or_else(|| workspace.path("target"), PathBuf::from);
        let copy = Self { root: target.join("paper/copy"), target: target.join("paper/build") };
        if copy.root.exists() {
            fs::remove_dir_all(&copy.root)?;
        }
        for folder in COPIED {
            copy_folder(&workspace.path(folder), &copy.root.join(folder))?;
        }
        let mut manifest = workspace.manifest("Cargo.toml")?;
        // The tests are short. Most of the time is needed for compiling.
        manifest.remove("profile");
        let members = COPIED.iter().map(|&folder| folder.into()).collect();
        if let Some(root) = manifest.get_mut("workspace").and_then(toml::Value::as_table_mut) {
            root.insert("members".to_owned(), toml::Value::Array(members));
            root.remove("default-members");
        }
        fs::write(copy.root.join("Cargo.toml"), toml::to_string(&manifest)?)?;
        fs::copy(workspace.path("Cargo.lock"), copy.root.join("Cargo.lock"))?;
        Ok(copy)
    }

    fn with_mutation<T>(
        &self,
        mutation: &Mutation,
        action: impl FnOnce() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        self.with_replacement(&mutation.file, &mutation.find, &mutation.replace, action)
    }

    /// Runs `action` while `find` is replaced by `replace` in the copy.
    pub(crate) fn with_replacement<T>(
        &self,
        file: &str,
        find: &str,
        replace: &str,
        action: impl FnOnce() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let path = self.root.join(file);
        let text = fs::read_to_string(&path)?;
        fs::write(&path, text.replacen(find, replace, 1))?;
        let outcome = action();
        fs::write(&path, text)?;
        outcome
    }

    pub(crate) fn test(&self, test: &NamedTest<'_>) -> Result<Verdict, Failure> {
        let opt_level =
            if [SIMULATOR, SQLITE, WORKLOAD].contains(&test.folder) { "2" } else { "0" };
        let built = Command::new(std::env::var("CARGO").unwrap_or("cargo".to_owned()))
            .args(["test", "--quiet", "--no-run", "--message-format=json-render-diagnostics"])
            .args(["--package", test.package])
            .args(&test.target)
            .current_dir(&self.root)
            .env("CARGO_TARGET_DIR", &self.target)
            .env("CARGO_PROFILE_TEST_OPT_LEVEL", opt_level)
            .env("CARGO_PROFILE_DEV_OPT_LEVEL", opt_level)
            .env("CARGO_PROFILE_DEV_DEBUG", "false")
            .env("CARGO_INCREMENTAL", "1")
            // A mutation may leave code unused.
            .env("RUSTFLAGS", "-Awarnings")
            .stderr(Stdio::inherit())
            .output()?;
        if !built.status.success() {
            return Ok(Verdict::DoesNotCompile);
        }
        let messages = String::from_utf8_lossy(&built.stdout);
        let binary = executable(&messages).ok_or("cargo built no test")?;
        // To a file, because a test that prints much would block on a full pipe.
        let printed = self.root.join("printed.txt");
        let mut child = Command::new(binary)
            .args([test.name, "--include-ignored", "--format", "pretty", "--test-threads", "1"])
            .current_dir(self.root.join(test.folder))
            .stdout(fs::File::create(&printed)?)
            .stderr(Stdio::null())
            .spawn()?;
        let deadline = Instant::now() + Duration::from_secs(TEST_SECONDS_MAX);
        while child.try_wait()?.is_none() {
            if Instant::now() > deadline {
                child.kill()?;
                child.wait()?;
                return Ok(Verdict::Hung);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(verdict(test.name, &String::from_utf8_lossy(&fs::read(&printed)?)))
    }
}

/// The last executable that cargo's messages name.
fn executable(messages: &str) -> Option<&str> {
    let (_, after) = messages.rsplit_once("\"executable\":\"")?;
    after.split('"').next()
}

/// The result that the test harness has printed for the test `name`, in any module.
fn verdict(name: &str, printed: &str) -> Verdict {
    let outcomes = printed.lines().filter_map(|line| {
        let (path, outcome) = line.strip_prefix("test ")?.split_once(" ... ")?;
        let path = path.trim_end_matches(" - should panic");
        (path.rsplit("::").next() == Some(name)).then_some(outcome)
    });
    match outcomes.collect::<Vec<_>>()[..] {
        ["ok"] => Verdict::Passed,
        ["FAILED"] => Verdict::Failed,
        _ => Verdict::NotRun,
    }
}

fn copy_folder(from: &Path, to: &Path) -> Result<(), Failure> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            copy_folder(&entry.path(), &to.join(entry.file_name()))?;
        } else {
            fs::copy(entry.path(), to.join(entry.file_name()))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{Verdict, executable, verdict};

    #[test]
    fn the_test_binary_is_found_in_the_output_of_cargo() {
        let messages = "{\"reason\":\"compiler-artifact\",\"executable\":null}\n\
                        {\"executable\":\"/t/debug/deps/a-1\",\"fresh\":false}\n\
                        {\"reason\":\"build-finished\",\"success\":true}\n";
        assert_eq!(executable(messages), Some("/t/debug/deps/a-1"));
        assert_eq!(executable("{}"), None);
    }

    #[test]
    fn test_results_are_parsed() {
        let printed = "\nrunning 2 tests\ntest rpc::tests::one ... ok\n\
                       test rpc::tests::one_more ... FAILED\n\nfailures:\n";
        assert!(verdict("one", printed) == Verdict::Passed);
        assert!(verdict("one_more", printed) == Verdict::Failed);
        assert!(verdict("two", printed) == Verdict::NotRun);
        assert!(verdict("one", "test one ... ignored\n") == Verdict::NotRun);
    }
}
