//! The input of `txn`, in the format of `etcdctl txn`.

use super::key_requests::{Del, Get, Put};
use crate::failure::{Context as _, Failure, usage_error};
use crate::flags::resolve_flags;
use clap::{CommandFactory as _, Parser};
use driftless_etcd_api as pb;
use driftless_etcd_api::compare::TargetUnion;
use driftless_etcd_api::request_op::Request;
use std::ffi::OsString;
use std::io::BufRead;
use std::os::unix::ffi::OsStringExt as _;

pub(super) struct Transaction {
    conditions: Vec<pb::Compare>,
    pub(super) success: Vec<Operation>,
    pub(super) failure: Vec<Operation>,
}

#[derive(Parser)]
#[command(no_binary_name = true, disable_help_flag = true, disable_help_subcommand = true)]
#[command(args_override_self = true)]
pub(super) enum Operation {
    Get(Get),
    Put(Put),
    Del(Del),
}

impl Transaction {
    /// Reads the three parts. Interactive input gets a heading for each, and ends with the third.
    pub(super) fn read(input: impl BufRead, is_interactive: bool) -> Result<Self, Failure> {
        let prompt = if is_interactive { crate::write_out::print_stderr } else { |_: &str| {} };
        let mut lines = (1..).zip(input.split(b'\n'));
        prompt("compares:");
        let conditions = read_part(&mut lines, parse_condition)?;
        prompt("success requests (get, put, del):");
        let success = read_part(&mut lines, parse_operation)?;
        prompt("failure requests (get, put, del):");
        let failure = read_part(&mut lines, parse_operation)?;
        // An empty line too many has moved requests to the wrong part.
        let is_text = |line: &Vec<u8>| !line.trim_ascii().is_empty();
        if !is_interactive
            && let Some((number, _)) = lines.find(|(_, line)| line.as_ref().map_or(true, is_text))
        {
            return Err(Failure::usage(format!(
                "txn: nothing was sent: line {number} follows the third part; each empty line ends one"
            )));
        }
        Ok(Self { conditions, success, failure })
    }

    pub(super) fn request(&self) -> pb::TxnRequest {
        let request = |operation: &Operation| pb::RequestOp {
            request: Some(match operation {
                Operation::Get(get) => Request::RequestRange(get.request()),
                Operation::Put(put) => Request::RequestPut(put.request()),
                Operation::Del(del) => Request::RequestDeleteRange(del.request()),
            }),
        };
        pb::TxnRequest {
            compare: self.conditions.clone(),
            success: self.success.iter().map(request).collect(),
            failure: self.failure.iter().map(request).collect(),
        }
    }
}

/// Parses the lines before the next empty one. Without that, the input may have been cut off.
fn read_part<T>(
    lines: &mut impl Iterator<Item = (u64, std::io::Result<Vec<u8>>)>,
    parse: fn(&[u8]) -> Result<T, String>,
) -> Result<Vec<T>, Failure> {
    let mut items = Vec::new();
    for (number, line) in lines {
        match line.context("cannot read standard input")?.trim_ascii() {
            [] => return Ok(items),
            line => items.push(parse(line).map_err(|reason| {
                Failure::usage(format!("txn: nothing was sent: line {number}: {reason}"))
            })?),
        }
    }
    Err(Failure::usage(
        "txn: nothing was sent, because the input is incomplete: the conditions, the requests for success \
         and those for failure must each end with an empty line",
    ))
}

/// Parses `mod("key") > "0"`.
fn parse_condition(line: &[u8]) -> Result<pb::Compare, String> {
    let form = || r#"a condition has the form value("key") = "text""#.to_owned();
    let (field, mut rest) = split_before(line, |byte| byte == b'(');
    rest = rest.strip_prefix(b"(").ok_or_else(form)?;
    let key = take_quoted(&mut rest).ok_or_else(form)?;
    rest = rest.strip_prefix(b")").ok_or_else(form)?;
    let (operator, mut rest) = split_before(rest, |byte| b"\"`'".contains(&byte));
    let value = take_quoted(&mut rest).filter(|_| rest.is_empty()).ok_or_else(form)?;
    let result = match operator.trim_ascii() {
        b"=" => pb::CompareResult::Equal,
        b"!=" => pb::CompareResult::NotEqual,
        b"<" => pb::CompareResult::Less,
        b">" => pb::CompareResult::Greater,
        _ => return Err("the operator must be =, !=, < or >".to_owned()),
    };
    let text = String::from_utf8_lossy(&value).into_owned();
    let number = || text.parse().map_err(|_| format!("{text:?} is not a number"));
    let (target, compared) = match field {
        b"ver" | b"version" => (pb::CompareTarget::Version, TargetUnion::Version(number()?)),
        b"c" | b"create" => (pb::CompareTarget::Create, TargetUnion::CreateRevision(number()?)),
        b"m" | b"mod" => (pb::CompareTarget::Mod, TargetUnion::ModRevision(number()?)),
        b"val" | b"value" => (pb::CompareTarget::Value, TargetUnion::Value(value.into())),
        b"lease" => {
            let id = u64::from_str_radix(&text, 16);
            let id = id.map_err(|_| format!("{text:?} is not the hexadecimal ID of a lease"))?;
            (pb::CompareTarget::Lease, TargetUnion::Lease(id.cast_signed()))
        }
        _ => return Err("a condition compares value, version, create, mod or lease".to_owned()),
    };
    Ok(pb::Compare {
        result: result.into(),
        target: target.into(),
        key: key.into(),
        target_union: Some(compared),
        ..Default::default()
    })
}

/// Parses `put key "some value" --lease 7c9f`.
fn parse_operation(mut line: &[u8]) -> Result<Operation, String> {
    let mut words = Vec::new();
    while let [first, ..] = line {
        let word = if b"\"'".contains(first) {
            take_quoted(&mut line).ok_or("a quote is not closed, or an escape is invalid")?
        } else {
            let (word, rest) = split_before(line, |byte| byte.is_ascii_whitespace());
            line = rest;
            word.to_vec()
        };
        // Otherwise `del 'it''s'` would delete a range.
        if line.first().is_some_and(|next| !next.is_ascii_whitespace()) {
            return Err("a space must follow a closing quote".to_owned());
        }
        words.push(OsString::from_vec(word));
        line = line.trim_ascii_start();
    }
    if let Some(command) = Operation::command().find_subcommand(&words[0]) {
        words = resolve_flags(command, words.into_iter());
    }
    match Operation::try_parse_from(words).map_err(|error| usage_error(&error))? {
        Operation::Put(put) if put.lacks_value() => Err("put needs a value".to_owned()),
        operation => Ok(operation),
    }
}

fn split_before(text: &[u8], is_end: impl Fn(u8) -> bool) -> (&[u8], &[u8]) {
    text.split_at(text.iter().position(|byte| is_end(*byte)).unwrap_or(text.len()))
}

/// Removes a quoted string from the beginning of `text`. In double quotes, it has the escapes of Go.
fn take_quoted(text: &mut &[u8]) -> Option<Vec<u8>> {
    *text = text.trim_ascii_start();
    let quote = *text.split_off_first().filter(|quote| b"\"`'".contains(quote))?;
    let mut bytes = Vec::new();
    loop {
        match *text.split_off_first()? {
            byte if byte == quote => return Some(bytes),
            b'\\' if quote == b'"' => unescape(text, &mut bytes)?,
            byte => bytes.push(byte),
        }
    }
}

/// Moves the escape that follows a backslash from `text` to `bytes`.
fn unescape(text: &mut &[u8], bytes: &mut Vec<u8>) -> Option<()> {
    let number = |text: &mut &[u8], digits: usize, radix: u32| {
        let add = |sum: u32, digit: &u8| Some(sum * radix + char::from(*digit).to_digit(radix)?);
        text.split_off(..digits)?.iter().try_fold(0, add)
    };
    if text.first()?.is_ascii_digit() {
        bytes.push(number(text, 3, 8)?.try_into().ok()?);
        return Some(());
    }
    match *text.split_off_first()? {
        b'x' => bytes.push(number(text, 2, 16)?.try_into().ok()?),
        kind @ (b'u' | b'U') => {
            let character = char::from_u32(number(text, if kind == b'u' { 4 } else { 8 }, 16)?)?;
            bytes.extend(character.encode_utf8(&mut [0; 4]).bytes());
        }
        letter => {
            let position = b"abfnrtv\\\"".iter().position(|known| *known == letter)?;
            bytes.push(b"\x07\x08\x0c\n\r\t\x0b\\\""[position]);
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::{Transaction, take_quoted};

    #[test]
    fn double_quotes_have_escapes() {
        let unquoted = |text: &str| take_quoted(&mut text.as_bytes());
        let expected = [b"a \"\\\n\xff\x41", "ü😀".as_bytes()].concat();
        assert_eq!(unquoted(r#""a \"\\\n\xff\101\u00fc\U0001F600""#), Some(expected));
        assert_eq!(unquoted(r"'a\n'"), Some(br"a\n".to_vec()));
        for wrong in ["a", r#""a"#, r#""\q""#, r#""\x4""#, r#""\400""#, r#""\UFFFFFFFF""#, r#""\"#]
        {
            assert_eq!(unquoted(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn damaged_input_is_parsed_or_refused() {
        let valid = b"mod(\"a\\x41\") > \"0\"\nlease(`k`) = '7f'\n\nput \"\\u00fc\\101\" 'v' --prev-kv=true\n\ndel a --prefix\n\n";
        let mut accepted = 0;
        for seed in 0..2_000 {
            let (random, mut input) = (&mut fastrand::Rng::with_seed(seed), valid.to_vec());
            for _ in 0..random.usize(1..4) {
                let at = random.usize(..input.len());
                match random.u8(..3) {
                    0 => drop(input.remove(at)),
                    1 => input.insert(at, valid[random.usize(..valid.len())]),
                    _ => input[at] = random.u8(..),
                }
            }
            accepted +=
                Transaction::read(&input[..], false).map_or(0, |it| it.request().compare.len());
        }
        assert!(accepted > 50, "{accepted}");
    }

    #[test]
    fn an_error_names_its_line() {
        for (input, expected) in [
            ("", "incomplete"),
            ("\nput a b\n\n", "incomplete"),
            ("put a b\n\n\n\n", "line 1: a condition has the form"),
            ("mod(\"a\") > \"0\" or so\n\n\n\n", "line 1: a condition has the form"),
            ("mod(\"a\") >= \"0\"\n\n\n\n", "line 1: the operator"),
            ("mod(\"a\") > \"x\"\n\n\n\n", "line 1: \"x\" is not a number"),
            ("size(\"a\") > \"0\"\n\n\n\n", "line 1: a condition compares"),
            ("\nput a\n\n\n", "line 2: put needs a value"),
            ("\nput a \"b\n\n\n", "line 2: a quote"),
            ("\n\nwatch a\n\n", "line 3: unrecognized"),
            ("\ndel 'it''s'\n\n\n", "line 2: a space"),
            ("\nput a 1\n\nput b 1\n\nget a\n\n", "line 6 follows"),
        ] {
            let error = Transaction::read(input.as_bytes(), false).err().unwrap().to_string();
            assert!(error.contains(expected), "{input:?}: {error}");
        }
    }
}
