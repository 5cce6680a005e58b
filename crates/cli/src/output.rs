//! The output of commands: tables for people, JSON for programs.

use crate::failure::{Failure, output_failed};
use crate::write_out::{is_stderr_json, print_stderr};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use driftless_etcd_api::escape::{escape_controls, escape_within_lines};
use serde::Serialize;
use serde_json::{Serializer, Value, json};
use std::borrow::Cow;
use std::io::{self, BufWriter, Write};

pub(crate) use driftless_etcd_api::escape::readable;

/// Writes a message to stderr, after which the command continues.
pub(crate) fn notify(message: &str) {
    print_notice("driftless: ", message);
}

/// Names the file that a backup has moved out of its way, if there is one.
pub(crate) fn notify_kept(kept: Option<&std::path::Path>) {
    if let Some(kept) = kept {
        notify(&driftless::internal::kept_notice(kept));
    }
}

/// Writes a message to stderr, after `prefix` unless the format is JSON.
pub(crate) fn print_notice(prefix: &str, message: &str) {
    if is_stderr_json() {
        print_stderr(&json!({ "notice": message }).to_string());
    } else {
        print_stderr(&format!("{prefix}{message}"));
    }
}

/// Writes to stdout and flushes it, so that a pipe gets each line at once. Control characters other than
/// line breaks are escaped.
pub(crate) fn print(text: &str) -> Result<(), Failure> {
    try_print(text).map_err(|error| output_failed(&error))
}

/// Writes to stdout like [`print()`], but returns the I/O error, for the callbacks of other packages.
pub(crate) fn try_print(text: &str) -> io::Result<()> {
    write_stdout(escape_within_lines(text).as_bytes())
}

/// One line for each item, whatever it contains.
pub(crate) fn join_lines(items: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let lines = items.into_iter().map(|item| escape_controls(item.as_ref()).into_owned());
    lines.collect::<Vec<_>>().join("\n")
}

/// Like [`print()`], for any bytes, which are written as they are.
pub(crate) fn print_bytes(bytes: &[u8]) -> Result<(), Failure> {
    write_stdout(bytes).map_err(|error| output_failed(&error))
}

fn write_stdout(bytes: &[u8]) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(bytes).and_then(|()| stdout.flush())
}

/// Like [`print_bytes`] for each item, with few system calls.
pub(crate) fn print_each<T>(
    items: impl IntoIterator<Item = T>,
    mut bytes_of: impl FnMut(T) -> Vec<u8>,
) -> Result<(), Failure> {
    print_buffered(|out| items.into_iter().try_for_each(|item| out.write_all(&bytes_of(item))))
}

/// One line of JSON, which is written while it is encoded.
pub(crate) fn print_json(value: &impl Serialize) -> Result<(), Failure> {
    print_json_lines([value])
}

/// Like [`print_json`] for each value.
pub(crate) fn print_json_lines(
    values: impl IntoIterator<Item = impl Serialize>,
) -> Result<(), Failure> {
    print_buffered(|out| {
        values.into_iter().try_for_each(|value| {
            value.serialize(&mut Serializer::with_formatter(&mut *out, SafeForTerminals))?;
            out.write_all(b"\n")
        })
    })
}

/// The JSON that [`print_json`] prints, without the newline.
pub(crate) fn json_bytes(value: &Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut serializer = Serializer::with_formatter(&mut bytes, SafeForTerminals);
    value.serialize(&mut serializer).expect("a value can be written to memory");
    bytes
}

/// Compact JSON that also escapes the control characters which JSON allows.
struct SafeForTerminals;

impl serde_json::ser::Formatter for SafeForTerminals {
    fn write_string_fragment<W: ?Sized + Write>(
        &mut self,
        out: &mut W,
        text: &str,
    ) -> io::Result<()> {
        out.write_all(escape_controls(text).as_bytes())
    }
}

fn print_buffered(
    write: impl FnOnce(&mut BufWriter<io::StdoutLock<'_>>) -> io::Result<()>,
) -> Result<(), Failure> {
    let mut out = BufWriter::with_capacity(64 << 10, io::stdout().lock());
    write(&mut out).and_then(|()| out.flush()).map_err(|error| output_failed(&error))
}

/// Longer cells do not widen their column.
const COLUMN_WIDTH_MAX: usize = 60;

/// Columns padded to their widest cell, two spaces apart.
pub(crate) struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    /// A table with these headings.
    pub(crate) fn new<const COLUMNS: usize>(headings: [&str; COLUMNS]) -> Self {
        Self { rows: vec![headings.iter().map(|heading| (*heading).to_owned()).collect()] }
    }

    /// A table without headings.
    pub(crate) fn without_headings() -> Self {
        Self { rows: Vec::new() }
    }

    /// Adds a row.
    pub(crate) fn row<const COLUMNS: usize>(&mut self, cells: [String; COLUMNS]) {
        self.rows.push(cells.map(escaped).into());
    }

    /// The table as lines, each after `indent`.
    pub(crate) fn render(&self, indent: &str) -> String {
        let mut widths = Widths::default();
        self.rows.iter().for_each(|row| widths.fit(row));
        self.rows.iter().map(|row| widths.line(indent, row)).collect()
    }
}

/// A [`Table`] that may be too large to copy, and is printed in parts. A later part can widen the columns.
pub(crate) struct LongTable<const COLUMNS: usize> {
    indent: &'static str,
    headings: [&'static str; COLUMNS],
    widths: Widths,
    rows: usize,
}

impl<const COLUMNS: usize> LongTable<COLUMNS> {
    pub(crate) fn new(indent: &'static str, headings: [&'static str; COLUMNS]) -> Self {
        Self { indent, headings, widths: Widths::default(), rows: 0 }
    }

    /// The headings are printed with the first row. `cells_of` is called twice for each item.
    pub(crate) fn print<T>(
        &mut self,
        items: &[T],
        cells_of: impl Fn(&T) -> [String; COLUMNS],
    ) -> Result<(), Failure> {
        let headings = (self.rows == 0 && !items.is_empty()).then_some(self.headings);
        let rows = || {
            let rest = items.iter().map(|item| cells_of(item).map(escaped));
            headings.map(|it| it.map(str::to_owned)).into_iter().chain(rest)
        };
        self.rows += items.len();

        rows().for_each(|row| self.widths.fit(&row));
        print_each(rows(), |row| self.widths.line(self.indent, &row).into_bytes())
    }

    /// The number of printed rows, without the headings.
    pub(crate) fn rows(&self) -> usize {
        self.rows
    }
}

fn escaped(cell: String) -> String {
    match escape_controls(&cell) {
        Cow::Owned(escaped) => escaped,
        Cow::Borrowed(_) => cell,
    }
}

/// The widths of the columns of a table, in characters.
#[derive(Default)]
struct Widths(Vec<usize>);

impl Widths {
    fn fit(&mut self, row: &[String]) {
        self.0.resize(self.0.len().max(row.len()), 0);
        for (cell, width) in row.iter().zip(&mut self.0) {
            let length = cell.chars().count();
            if length <= COLUMN_WIDTH_MAX {
                *width = length.max(*width);
            }
        }
    }

    fn line(&self, indent: &str, row: &[String]) -> String {
        let mut line = indent.to_owned();
        for (cell, width) in row.iter().zip(&self.0) {
            line.push_str(cell);
            line.extend(std::iter::repeat_n(' ', width.saturating_sub(cell.chars().count()) + 2));
        }
        line.truncate(line.trim_end().len());
        line + "\n"
    }
}

/// Adds `name` to a JSON object as text. If `bytes` are not text, adds `name_base64`.
pub(crate) fn insert_bytes(object: &mut serde_json::Map<String, Value>, name: &str, bytes: &[u8]) {
    match std::str::from_utf8(bytes) {
        Ok(text) => object.insert(name.to_owned(), Value::from(text)),
        Err(_) => object.insert(format!("{name}_base64"), Value::from(STANDARD.encode(bytes))),
    };
}

/// A size with its unit.
pub(crate) fn human_bytes(bytes: u64) -> String {
    const UNITS: [&str; 4] = ["KiB", "MiB", "GiB", "TiB"];
    if bytes < 1024 {
        return format!("{bytes} B");
    }
    let mut amount = bytes as f64 / 1024.0;
    let mut unit = 0;
    while amount >= 1024.0 && unit + 1 < UNITS.len() {
        amount /= 1024.0;
        unit += 1;
    }
    format!("{amount:.1} {}", UNITS[unit])
}

#[cfg(test)]
mod tests {
    use super::{Table, human_bytes, insert_bytes, readable};

    #[test]
    fn table_columns_fit_their_cells() {
        let mut table = Table::new(["KEY", "VALUE"]);
        table.row(["a".to_owned(), "1".to_owned()]);
        table.row(["longer".to_owned(), String::new()]);
        assert_eq!(table.render("  "), "  KEY     VALUE\n  a       1\n  longer\n");
    }

    #[test]
    fn a_very_long_cell_does_not_widen_its_column() {
        let mut table = Table::new(["VALUE", "VERSION"]);
        table.row(["x".repeat(100_000), "1".to_owned()]);
        table.row(["y".to_owned(), "2".to_owned()]);
        let giant = "x".repeat(100_000);
        assert_eq!(table.render(""), format!("VALUE  VERSION\n{giant}  1\ny      2\n"));
    }

    #[test]
    fn non_text_bytes_are_escaped() {
        assert_eq!(readable("grüß".as_bytes()), "grüß");
        assert_eq!(readable(b"a\nb"), "a\\nb");
        assert_eq!(readable(&[0xff, b'a']), "\\xffa");
        let mut object = serde_json::Map::new();
        insert_bytes(&mut object, "key", b"k");
        insert_bytes(&mut object, "value", &[0xff]);
        assert_eq!(
            serde_json::Value::from(object),
            serde_json::json!({ "key": "k", "value_base64": "/w==" })
        );
    }

    #[test]
    fn sizes_have_a_unit() {
        assert_eq!(human_bytes(1023), "1023 B");
        assert_eq!(human_bytes(1536), "1.5 KiB");
        assert_eq!(human_bytes(5 << 40), "5.0 TiB");
        assert_eq!(human_bytes(u64::MAX), "16777216.0 TiB");
    }
}
