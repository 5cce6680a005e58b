//! SQLite's mathematical functions. The C libraries of two members can round differently, so these use `libm`, which gives
//! the same bits on all platforms.

use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Result};
use std::f64::consts::PI;

type Unary = fn(f64) -> f64;
type Binary = fn(f64, f64) -> f64;

/// These return an integer unchanged.
const ROUNDING: &[(&str, Unary)] = &[
    ("ceil", libm::ceil),
    ("ceiling", libm::ceil),
    ("floor", libm::floor),
    ("trunc", libm::trunc),
];

/// SQLite turns a result that is no number into `NULL`.
const UNARY: &[(&str, Unary)] = &[
    ("acos", libm::acos),
    ("acosh", libm::acosh),
    ("asin", libm::asin),
    ("asinh", libm::asinh),
    ("atan", libm::atan),
    ("atanh", libm::atanh),
    ("cos", libm::cos),
    ("cosh", libm::cosh),
    ("degrees", |x| x * (180.0 / PI)),
    ("exp", libm::exp),
    ("ln", |x| libm::log(positive(x))),
    ("log", |x| libm::log10(positive(x))),
    ("log10", |x| libm::log10(positive(x))),
    ("log2", |x| libm::log2(positive(x))),
    ("radians", |x| x * (PI / 180.0)),
    ("sin", libm::sin),
    ("sinh", libm::sinh),
    ("sqrt", libm::sqrt),
    ("tan", libm::tan),
    ("tanh", libm::tanh),
];

const BINARY: &[(&str, Binary)] = &[
    ("atan2", libm::atan2),
    ("log", |base, x| libm::log(positive(x)) / positive(libm::log(base))),
    ("mod", libm::fmod),
    ("pow", libm::pow),
    ("power", libm::pow),
];

/// All libraries give the same results for these.
const EXACT: &[&str] = &["degrees", "mod", "radians", "sqrt"];

/// Fails if an index has values that another build of SQLite computes differently. In an export, that build would miss rows.
pub(crate) fn check_indexes(connection: &Connection) -> crate::error::Result<()> {
    // A database from before the cluster may need a collation of another program for this.
    let Ok(mut reindex) = connection.prepare("EXPLAIN REINDEX") else { return Ok(()) };
    let names = UNARY.iter().map(|it| it.0).chain(BINARY.iter().map(|it| it.0));
    let inexact: Vec<&str> = names.filter(|name| !EXACT.contains(name)).collect();

    let mut instructions = reindex.query([])?;
    while let Some(row) = instructions.next()? {
        if row.get::<_, String>("opcode")? == "PureFunc"
            && let Some((name, _)) = row.get::<_, String>("p4")?.split_once('(')
            && inexact.contains(&name)
        {
            return Err(format!(
                "an index uses {name}(), whose last bit differs between the builds of SQLite: drop it, and index a \
                 STORED column with that value"
            )
            .into());
        }
    }
    Ok(())
}

pub(crate) fn add(connection: &Connection) -> Result<()> {
    let flags = FunctionFlags::SQLITE_UTF8
        | FunctionFlags::SQLITE_INNOCUOUS
        | FunctionFlags::SQLITE_DETERMINISTIC;
    connection.create_scalar_function("pi", 0, flags, |_| Ok(PI))?;
    for (name, round) in ROUNDING {
        connection.create_scalar_function(*name, 1, flags, |context| {
            Ok(match number(context, 0) {
                Value::Real(x) => Value::Real(round(x)),
                other => other,
            })
        })?;
    }
    for (name, function) in UNARY {
        connection.create_scalar_function(*name, 1, flags, |context| {
            Ok(real(context, 0).map(*function))
        })?;
    }
    for (name, function) in BINARY {
        connection.create_scalar_function(*name, 2, flags, |context| {
            Ok(real(context, 0).zip(real(context, 1)).map(|(x, y)| function(x, y)))
        })?;
    }
    Ok(())
}

fn positive(x: f64) -> f64 {
    if x > 0.0 { x } else { f64::NAN }
}

/// An argument as a number, or `NULL`. As in SQLite, a text counts if all of it is a number.
fn number(context: &Context<'_>, argument: usize) -> Value {
    match context.get_raw(argument) {
        ValueRef::Integer(integer) => Value::Integer(integer),
        ValueRef::Real(real) => Value::Real(real),
        // Rust would also read the words for infinity.
        ValueRef::Text(text) if text.iter().any(u8::is_ascii_digit) => {
            let text = str::from_utf8(text.trim_ascii()).unwrap_or_default();
            text.parse()
                .map(Value::Integer)
                .or_else(|_| text.parse().map(Value::Real))
                .unwrap_or(Value::Null)
        }
        ValueRef::Text(_) | ValueRef::Blob(_) | ValueRef::Null => Value::Null,
    }
}

fn real(context: &Context<'_>, argument: usize) -> Option<f64> {
    match number(context, argument) {
        Value::Integer(integer) => Some(integer as f64),
        Value::Real(real) => Some(real),
        _ => None,
    }
}
