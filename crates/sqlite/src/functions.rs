//! Replaces the functions of SQLite whose results would differ between the members.
//!
//! Random numbers and the time come from the log. SQLite's own functions for dates still do the arithmetic, on a second
//! connection, after `'now'` has been replaced.

use driftless_typed::{Conditions, next_random};
use parking_lot::Mutex;
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Error, Result, params_from_iter};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

/// The inputs of the SQL functions that this crate replaces.
#[derive(Default)]
pub(crate) struct Inputs {
    /// Those of the command or migration that is running. Queries have none.
    pub(crate) conditions: Option<Conditions>,
    /// The functions in indexes and generated columns. SQLite would refuse the current time there, but does not tell a
    /// replacement who calls it. So these functions refuse it everywhere.
    pub(crate) in_schema: BTreeSet<String>,
    /// The functions that have got the current time.
    pub(crate) with_current_time: BTreeSet<&'static str>,
}

/// Why `function` does not get the current time.
pub(crate) fn refuse_current_time(function: &str) -> String {
    format!(
        "an index or a generated column uses {function}(), so it cannot read the current time: pass \
         CURRENT_TIMESTAMP instead of 'now', and use neither in an index or a generated column"
    )
}

/// SQLite's own limit for a value.
const BLOB_BYTES_MAX: i64 = 1_000_000_000;

/// Each function for dates, the one that does its work, and its arguments that are times. Modifiers follow them.
const DATE_FUNCTIONS: &[(&str, &str, Range<usize>)] = &[
    ("date", "date", 0..1),
    ("time", "time", 0..1),
    ("datetime", "datetime", 0..1),
    ("julianday", "julianday", 0..1),
    ("unixepoch", "unixepoch", 0..1),
    ("strftime", "strftime", 1..2),
    ("timediff", "timediff", 0..2),
    ("current_date", "date", 0..1),
    ("current_time", "time", 0..1),
    ("current_timestamp", "datetime", 0..1),
];

/// The functions that depend on the process, with the remedy.
const REFUSED_FUNCTIONS: &[(&str, &str)] = &[
    ("last_insert_rowid", "use RETURNING"),
    ("changes", "use the result of `execute`"),
    ("total_changes", "use the result of `execute`"),
    ("sqlite_version", "do not use it"),
    ("sqlite_source_id", "do not use it"),
    ("sqlite_compileoption_get", "do not use it"),
    ("sqlite_compileoption_used", "do not use it"),
];

/// Replaces the functions of the connection that applies commands.
pub(crate) fn replace(connection: &Connection, inputs: &Arc<Mutex<Inputs>>) -> Result<()> {
    let varying = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_INNOCUOUS;
    let original = Arc::new(Mutex::new(Connection::open_in_memory()?));

    for (name, remedy) in REFUSED_FUNCTIONS {
        connection.create_scalar_function(*name, -1, varying, move |_| {
            Err::<Value, _>(refusal(format!("{name}() can differ between the members: {remedy}")))
        })?;
    }

    let (own, builtin) = (inputs.clone(), original.clone());
    connection.create_scalar_function("random", 0, varying, move |_| {
        match &mut own.lock().conditions {
            // As in SQLite, the result has an absolute value.
            Some(conditions) => {
                Ok(Value::Integer((next_random(&mut conditions.seed) as i64).max(-i64::MAX)))
            }
            None => call(&builtin.lock(), "random", Vec::new()),
        }
    })?;
    let (own, builtin) = (inputs.clone(), original.clone());
    connection.create_scalar_function("randomblob", 1, varying, move |context| {
        let length = context.get::<Option<f64>>(0)?.map_or(1, |length| length as i64).max(1);
        match &mut own.lock().conditions {
            Some(conditions) if length <= BLOB_BYTES_MAX => {
                let bytes =
                    (0..).flat_map(|_: u64| next_random(&mut conditions.seed).to_le_bytes());
                Ok(Value::Blob(bytes.take(length as usize).collect()))
            }
            _ => call(&builtin.lock(), "randomblob", vec![length.into()]),
        }
    })?;

    for (name, worker, times) in DATE_FUNCTIONS {
        let (own, builtin) = (inputs.clone(), original.clone());
        // Indexes and generated columns accept only functions with this flag. SQLite's own `current_*` lack it.
        let flags =
            if name == worker { varying | FunctionFlags::SQLITE_DETERMINISTIC } else { varying };
        connection.create_scalar_function(*name, -1, flags, move |context| {
            let (builtin, mut arguments) = (builtin.lock(), arguments(context));
            let mut inputs = own.lock();
            if let Some(conditions) = inputs.conditions
                && use_agreed_time(&builtin, &mut arguments, times.clone(), &conditions)?
            {
                if inputs.in_schema.contains(*name) {
                    return Err(refusal(refuse_current_time(name)));
                }
                inputs.with_current_time.insert(name);
            }
            call(&builtin, worker, arguments)
        })?;
    }
    Ok(())
}

fn arguments(context: &Context<'_>) -> Vec<Value> {
    let owned = |argument| match argument {
        ValueRef::Null => Value::Null,
        ValueRef::Integer(number) => Value::Integer(number),
        ValueRef::Real(number) => Value::Real(number),
        // SQLite reads both as a text that ends at the first zero.
        ValueRef::Text(bytes) | ValueRef::Blob(bytes) => {
            let text = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
            Value::Text(String::from_utf8_lossy(text).into_owned())
        }
    };
    (0..context.len()).map(|number| owned(context.get_raw(number))).collect()
}

/// Replaces each of the arguments `times` that means the current time. Returns whether there was one.
fn use_agreed_time(
    builtin: &Connection,
    arguments: &mut Vec<Value>,
    times: Range<usize>,
    conditions: &Conditions,
) -> Result<bool> {
    let is = |argument: &Value, word| matches!(argument, Value::Text(text) if text.eq_ignore_ascii_case(word));

    // Both a missing time and a modifier in its place mean the current time.
    if times.len() == 1
        && arguments.len() >= times.start
        && arguments.get(times.start).is_none_or(|time| is(time, "subsec") || is(time, "subsecond"))
    {
        arguments.insert(times.start, Value::Text("now".into()));
    }

    let is_now = arguments.get(times.start).is_some_and(|time| is(time, "now"));
    if arguments.iter().skip(times.end).any(|it| is(it, "localtime") || is(it, "utc") && !is_now) {
        let why = "the members may have different time zones: store UTC, and convert it in a query";
        return Err(refusal(why.into()));
    }

    let mut has_replaced = false;
    for time in arguments.iter_mut().take(times.end).skip(times.start).filter(|it| is(it, "now")) {
        has_replaced = true;
        let seconds = conditions.since_epoch.as_millis() as f64 / 1000.0;
        let text = |text: &str| Value::Text(text.into());
        *time = call(
            builtin,
            "strftime",
            vec![text("%Y-%m-%dT%H:%M:%fZ"), seconds.into(), text("unixepoch")],
        )?;
    }
    Ok(has_replaced)
}

fn call(builtin: &Connection, function: &str, arguments: Vec<Value>) -> Result<Value> {
    let statement = format!("SELECT {function}({})", vec!["?"; arguments.len()].join(","));
    builtin.prepare_cached(&statement)?.query_row(params_from_iter(arguments), |row| row.get(0))
}

fn refusal(why: String) -> Error {
    Error::UserFunctionError(why.into())
}
