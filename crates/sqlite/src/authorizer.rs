//! Decides which statements an application may prepare. The others would make the members differ, or separate a command
//! from the position of its batch.

use driftless_typed::Behaviour;
use rusqlite::hooks::AuthAction::{
    AlterTable, Analyze, Attach, CreateIndex, CreateTable, CreateTempIndex, CreateTempTable,
    CreateTempTrigger, CreateTempView, CreateTrigger, CreateView, CreateVtable, Delete, Detach,
    DropTable, Function, Insert, Pragma, Read, Recursive, Savepoint, Select, Transaction, Update,
};
use rusqlite::hooks::Authorization::{Allow, Ignore};
use rusqlite::hooks::{AuthAction, AuthContext, Authorization, TransactionOperation};

/// Begins the names of the library's tables.
const OWN_TABLES: &str = "_driftless";

/// Pragmas that describe the schema.
const DESCRIBING_PRAGMAS: &[&str] =
    &["foreign_key_list", "index_info", "index_list", "index_xinfo", "table_info", "table_xinfo"];
/// Full-text search and R-trees read these, and name the database when they do.
const PRAGMAS_OF_MODULES: &[&str] = &["data_version", "page_size"];
/// These are stored in the database, so they reach all members.
const STORED_PRAGMAS: &[&str] = &["application_id", "user_version"];
/// Files with a schema often set these, which the member chooses itself.
const IGNORED_PRAGMAS: &[&str] = &[
    "busy_timeout",
    "defer_foreign_keys",
    "foreign_key_check",
    "foreign_keys",
    "journal_mode",
    "synchronous",
];

/// These return an address or random bytes of the process.
const VARYING_FUNCTIONS: &[&str] = &["fts3_tokenizer", "fts5_locale", "fts5_source_id"];

/// The author of the statement that is running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Author {
    #[default]
    Query,
    Command,
    Migration,
    Library,
}

/// Judges a part of a statement. The error tells the programmer why it is refused.
pub(crate) fn judge(
    author: Author,
    behaviour: Behaviour,
    context: &AuthContext<'_>,
) -> Result<Authorization, &'static str> {
    let is_migration = author == Author::Migration;
    let is_new = behaviour == Behaviour::Release03;
    let is_strict = is_new && !is_migration;
    match context.action {
        _ if author == Author::Library => Ok(Allow),
        Analyze { table_name } if is_own(table_name) => Ok(Ignore),
        action if table_of(action).is_some_and(is_own) => {
            Err("the tables whose names begin with _driftless belong to the library")
        }
        Read { table_name: name, .. } | CreateVtable { module_name: name, .. }
            if name.eq_ignore_ascii_case("dbstat") =>
        {
            Err("dbstat differs between the members")
        }
        Insert { table_name } | Update { table_name, .. } | Delete { table_name }
            if is_strict && table_name.starts_with("sqlite_stat") =>
        {
            Err("only a restarted member would use these statistics: run ANALYZE")
        }
        // The result is NULL.
        Read { table_name: "sqlite_master", column_name: "rootpage" } if is_strict => Ok(Ignore),
        Function { function_name } if is_strict && VARYING_FUNCTIONS.contains(&function_name) => {
            Err("the result of this function differs between the members")
        }
        Select
        | Read { .. }
        | Insert { .. }
        | Update { .. }
        | Delete { .. }
        | Function { .. }
        | Recursive => Ok(Allow),

        Transaction { operation }
            if is_migration && operation != TransactionOperation::Rollback =>
        {
            Ok(Ignore)
        }
        Transaction { .. } | Savepoint { .. } => {
            Err("the member controls the transaction: return an error to undo the command")
        }
        Attach { .. } | Detach { .. } => {
            Err("only the member's own database is replicated, and only a command can run VACUUM")
        }
        Pragma { pragma_name, pragma_value } => {
            let is_in =
                |names: &[&str]| names.iter().any(|name| name.eq_ignore_ascii_case(pragma_name));
            let is_read = pragma_value.is_none();
            let names_database = context.database_name.is_some();
            match () {
                () if is_in(DESCRIBING_PRAGMAS) => Ok(Allow),
                () if is_in(PRAGMAS_OF_MODULES) && is_read && names_database => Ok(Allow),
                () if is_in(STORED_PRAGMAS) && (is_read || is_migration) => Ok(Allow),
                // `fts5vocab` reads it when it is first used.
                () if is_new && is_in(&["encoding"]) && is_read => Ok(Allow),
                // `ALTER TABLE` checks the rows with it.
                () if is_migration && is_in(&["quick_check"]) => Ok(Allow),
                () if is_migration && is_in(IGNORED_PRAGMAS) => Ok(Ignore),
                () => Err(
                    "this PRAGMA could differ between the members: leave it out, or run it on an export",
                ),
            }
        }

        CreateTempTable { .. }
        | CreateTempIndex { .. }
        | CreateTempTrigger { .. }
        | CreateTempView { .. } => Err(TEMPORARY),
        CreateTable { .. } | CreateView { .. } | CreateTrigger { .. } | CreateVtable { .. }
            if context.database_name == Some("temp") =>
        {
            Err(TEMPORARY)
        }
        _ if is_migration => Ok(Allow),
        _ => Err(
            "only the entries of SCHEMA may change the schema, and only they and commands may run ANALYZE",
        ),
    }
}

const TEMPORARY: &str = "a restart would lose what is temporary: use WITH, or an ordinary table";

fn is_own(table: &str) -> bool {
    table.get(..OWN_TABLES.len()).is_some_and(|start| start.eq_ignore_ascii_case(OWN_TABLES))
}

fn table_of(action: AuthAction<'_>) -> Option<&str> {
    match action {
        Read { table_name, .. }
        | Insert { table_name }
        | Update { table_name, .. }
        | Delete { table_name }
        | CreateTable { table_name }
        | CreateIndex { table_name, .. }
        | CreateTrigger { table_name, .. }
        | AlterTable { table_name, .. }
        | DropTable { table_name } => Some(table_name),
        _ => None,
    }
}
