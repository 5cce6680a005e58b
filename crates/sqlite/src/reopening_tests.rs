//! Generated schemas and statements have the same results on a connection that lives on, and on one that is opened again at
//! random moments, with other batches.

use crate::contents::fingerprint;
use crate::files::{Durability, Files};
use crate::program::Program;
use crate::schema::{CREATE_OWN_TABLES, record_migration};
use crate::sql::Sql;
use crate::writer::Writer;
use driftless_typed::{Behaviour, Conditions};
use fastrand::Rng;
use rusqlite::types::Value;
use rusqlite::{OpenFlags, OptionalExtension};
use std::sync::Arc;
use std::time::{Duration, Instant};

const STEPS: u64 = 120;
const SECONDS_PER_STEP: u64 = 10;

/// The database from which both members start. In the statements below, each `#` becomes a small number.
const START: &str = "
    CREATE TABLE jobs (id INTEGER PRIMARY KEY, due INTEGER, priority INTEGER, text TEXT);
    CREATE INDEX by_due ON jobs (due);
    CREATE INDEX by_priority ON jobs (priority);
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 300)
        INSERT INTO jobs SELECT i, i * 37 % 300 * 4, i * 61 % 100, 'word' || i % 7 FROM n;
    CREATE TABLE log (note)";

const JOBS: &[&str] = &[
    "DELETE FROM jobs WHERE id = (SELECT id FROM jobs WHERE due <= unixepoch() AND priority > 70 LIMIT 1) RETURNING id",
    "SELECT id FROM jobs WHERE due <= unixepoch() AND priority > 70 LIMIT 1",
    "SELECT id FROM jobs WHERE due > # AND priority < #0 LIMIT 3",
    "INSERT INTO jobs (due, priority, text) VALUES (unixepoch(), abs(random() % 100), 'word#') RETURNING id",
    "REPLACE INTO jobs VALUES (#, #00, #, 'other word#')",
    "INSERT OR ROLLBACK INTO jobs (id) VALUES (#)",
    "UPDATE jobs SET text = 'word# again' WHERE id = #",
    "DELETE FROM jobs WHERE id = #",
    "INSERT INTO log VALUES (hex(randomblob(#)) || datetime()) RETURNING rowid",
    "SELECT note FROM log WHERE 0",
    "SELECT name, rootpage FROM sqlite_schema WHERE name = 'log'",
    "PRAGMA main.data_version",
    "DROP TABLE IF EXISTS missing",
    "SELECT * FROM pragma_index_list('jobs')",
];

/// A part of a schema, and the statements that use it.
struct Feature {
    name: &'static str,
    migration: &'static str,
    statements: &'static [&'static str],
}

const LARGEST_ROW_ID: &str = "the largest row ID";

const FEATURES: &[Feature] = &[
    Feature { name: "statistics", migration: "ANALYZE", statements: &[] },
    Feature {
        name: "columns of one name",
        migration: "CREATE TABLE wide AS SELECT id, id, id, id, id, id, id FROM jobs WHERE id < #",
        statements: &["SELECT name FROM pragma_table_info('wide')"],
    },
    Feature { name: LARGEST_ROW_ID, migration: "", statements: &["DELETE FROM log WHERE rowid > 1000 AND # = 0"] },
    Feature {
        name: "upkeep",
        migration: "ANALYZE log",
        statements: &["ANALYZE", "ANALYZE by_due", "VACUUM", "UPDATE sqlite_stat1 SET stat = '#00000 #0000' WHERE idx = 'by_due'"],
    },
    Feature {
        name: "an index after statistics",
        migration: "ANALYZE jobs; UPDATE jobs SET priority = 99 WHERE id % 9 = #; CREATE INDEX by_text ON jobs (text, due) WHERE priority > 70",
        statements: &["SELECT id FROM jobs WHERE text = 'word#' AND priority > 70 AND due > 5 LIMIT 2"],
    },
    Feature {
        name: "a vocabulary",
        migration: "CREATE VIRTUAL TABLE notes USING fts5 (body); CREATE VIRTUAL TABLE terms USING fts5vocab (notes, row)",
        statements: &[
            "INSERT INTO notes VALUES ('word# and word#') RETURNING 1",
            "DELETE FROM notes WHERE rowid = #",
            "SELECT term, cnt FROM terms ORDER BY term",
            "SELECT rowid, rank FROM notes('word#') ORDER BY rank",
            "INSERT INTO notes (notes, rank) VALUES ('rank', 'bm25(#.5)')",
            "INSERT INTO notes (notes, rank) VALUES ('secure-delete', # % 2)",
            "INSERT INTO notes (notes, rank) VALUES ('merge', #)",
        ],
    },
    Feature {
        name: "a stale full-text index",
        migration: "CREATE VIRTUAL TABLE search USING fts5 (text, content = jobs, content_rowid = id);
            CREATE TRIGGER indexed AFTER INSERT ON jobs BEGIN INSERT INTO search (rowid, text) VALUES (new.id, new.text); END;
            CREATE TRIGGER unindexed AFTER DELETE ON jobs BEGIN
                INSERT INTO search (search, rowid, text) VALUES ('delete', old.id, old.text);
            END",
        statements: &[
            "SELECT rowid, text, rank FROM search('word#') LIMIT 5",
            "INSERT INTO search (search, rowid, text) VALUES ('delete', #, 'word# that never was')",
            "INSERT INTO search (search) VALUES ('rebuild')",
            "INSERT INTO search (search) VALUES ('optimize')",
            "INSERT INTO search (search, rank) VALUES ('integrity-check', 1)",
        ],
    },
    Feature {
        name: "FTS4",
        migration: "CREATE VIRTUAL TABLE older USING fts4 (text, content=jobs)",
        statements: &[
            "INSERT INTO older (docid, text) VALUES (#, 'word#')",
            "DELETE FROM older WHERE docid = #",
            "SELECT docid, hex(matchinfo(older)) FROM older WHERE older MATCH 'word#'",
            "INSERT INTO older (older) VALUES ('integrity-check')",
        ],
    },
    Feature {
        name: "an R-tree",
        migration: "CREATE VIRTUAL TABLE places USING rtree (id, west, east)",
        statements: &[
            "INSERT INTO places SELECT NULL, due, due + # FROM jobs WHERE id % 10 = #",
            "INSERT INTO places VALUES (#, #, #)",
            "DELETE FROM places WHERE west < #0",
            "UPDATE places SET east = east + 1 WHERE west IN (SELECT east FROM places)",
            "SELECT places.id, jobs.id FROM places, jobs WHERE west < due AND east > due AND priority = #0 LIMIT 2",
        ],
    },
    Feature {
        name: "a sequence",
        migration: "CREATE TABLE tickets (id INTEGER PRIMARY KEY AUTOINCREMENT, name UNIQUE)",
        statements: &[
            "INSERT INTO tickets (name) VALUES (#) RETURNING id",
            "INSERT INTO tickets (name) SELECT id FROM jobs WHERE id % 100 = #",
            "INSERT INTO tickets VALUES (9223372036854775807, #) ON CONFLICT DO NOTHING",
            "UPDATE sqlite_sequence SET seq = #",
        ],
    },
    Feature {
        name: "deferred keys",
        migration: "CREATE TABLE owners (name PRIMARY KEY) WITHOUT ROWID;
            CREATE TABLE tags (job REFERENCES jobs ON DELETE CASCADE, owner REFERENCES owners DEFERRABLE INITIALLY DEFERRED);
            CREATE TRIGGER logged AFTER INSERT ON log BEGIN DELETE FROM owners WHERE name = abs(random() % 10); END",
        statements: &["INSERT INTO owners VALUES (#)", "INSERT INTO tags VALUES (#0, #)", "DELETE FROM owners WHERE name = #"],
    },
    Feature {
        name: "a virtual column that fails",
        migration: "CREATE TABLE documents (text); INSERT INTO documents VALUES ('{}'), ('no JSON');
            ALTER TABLE documents ADD COLUMN title AS (text ->> 'title')",
        statements: &["INSERT INTO documents VALUES ('{\"title\": #}')", "SELECT title FROM documents WHERE rowid = #"],
    },
];

enum Step {
    Migrate(u32),
    /// The statements, each with whether its error is ignored.
    Command(Vec<(String, bool)>),
}

struct Case {
    program: Program,
    has_largest_row_id: bool,
    steps: Vec<Step>,
}

fn with_numbers(text: &str, random: &mut Rng) -> String {
    text.chars().map(|it| if it == '#' { random.digit(10) } else { it }).collect()
}

fn generate(mut features: Vec<&Feature>, random: &mut Rng) -> Case {
    random.shuffle(&mut features);
    let migrations = features.iter().map(|it| &*with_numbers(it.migration, random).leak());
    let schema = [START].into_iter().chain(migrations).collect::<Vec<_>>().leak();

    let mut statements = JOBS.to_vec();
    let mut pending = features.iter().zip(1..);
    let mut steps = Vec::new();
    for _ in 0..STEPS {
        if random.u8(..5) == 0
            && let Some((feature, version)) = pending.next()
        {
            statements.extend(feature.statements.repeat(2));
            steps.push(Step::Migrate(version));
            continue;
        }
        let command = (0..random.usize(1..4)).map(|_| {
            let statement = statements[random.usize(..statements.len())];
            (with_numbers(statement, random), random.bool())
        });
        steps.push(Step::Command(command.collect()));
    }
    let has_largest_row_id = features.iter().any(|it| it.name == LARGEST_ROW_ID);
    Case { program: Program { schema, functions: &[] }, has_largest_row_id, steps }
}

/// Describes the rows and the errors of the statements, as an application sees them.
fn run_command(sql: &Sql, statements: &[(String, bool)]) -> crate::error::Result<String> {
    let mut output = Vec::new();
    for (statement, ignores_error) in statements {
        let values = |row: &rusqlite::Row<'_>| {
            (0..row.as_ref().column_count())
                .map(|column| row.get(column))
                .collect::<Result<Vec<Value>, _>>()
        };
        match sql.query_all(statement, [], values) {
            Err(error) if !ignores_error => return Err(error.into()),
            result => output.push(format!("{result:?}")),
        }
        sql.query_row("SELECT 1 WHERE 0", [], |_| Ok(())).optional()?;
    }
    Ok(output.concat())
}

fn starting_database(case: &Case) -> Arc<Files> {
    let files = Files::temporary(Durability::None).unwrap();
    let connection =
        files.connect(OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_CREATE).unwrap();
    connection
        .execute_batch(&format!("PRAGMA auto_vacuum = INCREMENTAL; {START}; {CREATE_OWN_TABLES}"))
        .unwrap();
    record_migration(&connection, 0, START).unwrap();
    if case.has_largest_row_id {
        connection.execute("INSERT INTO log (rowid) VALUES (?)", [i64::MAX]).unwrap();
    }
    files
}

fn apply(
    writer: &mut Writer,
    behaviour: Behaviour,
    first: usize,
    steps: &[Step],
) -> Result<Vec<String>, driftless_typed::MemberError> {
    writer.begin(behaviour)?;
    let mut outcomes = Vec::new();
    for (number, step) in (first as u64..).zip(steps) {
        let since_epoch = Duration::from_secs(number * SECONDS_PER_STEP);
        let conditions = Conditions { step: number, seed: number, since_epoch };
        outcomes.push(match step {
            Step::Migrate(version) => {
                writer.migrate(*version, conditions).map(|()| String::new())?
            }
            Step::Command(statements) => {
                let outcome =
                    writer.execute(conditions, |sql| run_command(sql, statements), |_| false)?;
                let outcome = outcome.map(|output| (output, writer.hash_of_changes));
                format!("{statements:?}: {outcome:?}")
            }
        });
    }
    writer.commit().map(|()| outcomes)
}

/// The outcome of each step, and then a hash of the rows.
fn run_member(case: &Case, behaviour: Behaviour, restarts: bool, random: &mut Rng) -> Vec<String> {
    let files = starting_database(case);
    let mut writer = Writer::open(&files, case.program).unwrap();
    let mut outcomes = Vec::new();
    while outcomes.len() < case.steps.len() {
        if restarts && random.bool() {
            drop(writer);
            writer = Writer::open(&files, case.program).unwrap();
        }

        // As in a member, a migration begins its batch.
        let rest = &case.steps[outcomes.len()..];
        let commands = rest[1..].iter().take_while(|step| matches!(step, Step::Command(_))).count();
        let batch = &rest[..=random.usize(..8).min(commands)];
        loop {
            match apply(&mut writer, behaviour, outcomes.len(), batch) {
                Ok(more) => break outcomes.extend(more),
                Err(why) => {
                    writer.abort(why).unwrap_or_else(|why| {
                        panic!(
                            "the member has stopped after {:#?}: {why}",
                            &outcomes[outcomes.len().saturating_sub(20)..]
                        )
                    });
                }
            }
        }
    }
    outcomes.push(format!("the rows have the hash {}", writer.sql.own(fingerprint).unwrap()));
    outcomes
}

/// The first step with two outcomes.
fn difference(case: &Case, behaviour: Behaviour, random: &mut Rng) -> Option<(String, String)> {
    let living = run_member(case, behaviour, false, random);
    let restarted = run_member(case, behaviour, true, random);
    living.into_iter().zip(restarted).find(|(living, restarted)| living != restarted)
}

fn check(seed: u64) {
    println!("seed {seed}");
    let random = &mut Rng::with_seed(seed);
    let features = FEATURES.iter().filter(|_| random.bool()).collect();
    let case = generate(features, random);
    assert_eq!(
        difference(&case, Behaviour::Release03, random),
        None,
        "seed {seed}: {:#?}",
        case.program.schema
    );
}

#[test]
fn a_member_computes_the_same_whenever_it_has_started() {
    (0..25).for_each(check);
}

/// `SEED` and `MINUTES` choose the first seed and the duration.
#[test]
#[ignore = "takes minutes"]
fn a_member_computes_the_same_with_many_seeds() {
    let number = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let end = Instant::now() + Duration::from_mins(number("MINUTES", 1));
    (number("SEED", 25)..u64::MAX).take_while(|_| Instant::now() < end).for_each(check);
}

/// Old logs keep their behaviour, so they show that the generated cases can find a difference.
#[test]
fn the_cases_find_the_differences_of_the_last_release() {
    for name in ["statistics", "columns of one name", LARGEST_ROW_ID] {
        let finds = |seed| {
            let random = &mut Rng::with_seed(seed);
            let mut case = generate(FEATURES.iter().filter(|it| it.name == name).collect(), random);
            // These statements have differences of their own.
            for step in &mut case.steps {
                if let Step::Command(statements) = step {
                    statements
                        .retain(|(it, _)| !it.contains("data_version") && !it.contains("rootpage"));
                }
            }
            difference(&case, Behaviour::Release02, random).is_some()
        };
        assert!((0..10).any(finds), "{name}");
    }
}
