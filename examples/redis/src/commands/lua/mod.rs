//! Scripts in Lua 5.1, with the same result on every member.
//!
//! Each call gets a new interpreter that never collects garbage. So its memory and its instructions
//! depend only on the script and its input, and not on what the member has run since its start.
//! `sandbox.lua` builds what a script can see, and `guard.rs` hides addresses.
//!
//! A replay must reach each limit at the same instruction. So what version 0 runs never changes, not even
//! by a variable in `sandbox.lua`. Version 1 adds `extensions.lua` and `operands.rs` on top of it.

mod binary;
mod convert;
mod guard;
mod operands;
mod pattern;

use crate::commands::{self, Run};
use crate::reply::{Error, Reply, Result};
use crate::store::{Work, Writer, digest};
use bytes::Bytes;
use mlua::chunk::ChunkMode;
use mlua::{
    Function, HookTriggers, IntoLuaMulti, Lua, LuaOptions, LuaString, StdLib, Table, Value, VmState,
};
use std::rc::Rc;
use std::sync::LazyLock;

// Logs are replayed, so the limits and what counts against them can change only with `App::VERSION`.
const INSTRUCTIONS_MAX: u64 = 10_000_000;
const MEMORY_BYTES_MAX: usize = 64 << 20;
const SOURCE_BYTES_MAX: usize = 64 << 10;
/// The instructions between two checks of the limit.
const HOOK_INSTRUCTIONS: u32 = 1000;
/// The costs of starting an interpreter, and of calling a command.
const START_INSTRUCTIONS: usize = 10_000;
const COMMAND_INSTRUCTIONS: usize = 100;

/// One call of a script.
pub(crate) struct Call<'a> {
    pub(crate) source: &'a [u8],
    pub(crate) digest: &'a str,
    pub(crate) keys: &'a [Bytes],
    pub(crate) values: &'a [Bytes],
    pub(crate) is_read_only: bool,
}

/// Counts the instructions of a script.
#[derive(Clone)]
struct Meter {
    work: Rc<Work>,
    version: u32,
}

impl Meter {
    /// Fails beyond the limit. Scripts cannot catch errors of Rust.
    fn charge(&self, instructions: usize) -> mlua::Result<()> {
        self.work.add(instructions.min(INSTRUCTIONS_MAX as usize + 1));
        if self.work.get() > INSTRUCTIONS_MAX {
            return Err(mlua::Error::runtime(format!(
                "the script has exceeded its {INSTRUCTIONS_MAX} instructions"
            )));
        }
        Ok(())
    }
}

/// Checks that a script can be compiled.
pub(crate) fn check(source: &[u8], version: u32) -> Result<()> {
    if source.len() > SOURCE_BYTES_MAX {
        return Err(format!("ERR the script has more than {SOURCE_BYTES_MAX} bytes").into());
    }
    // The guards could make wrong code right, so the script is also compiled without them.
    let (lua, (code, _)) = (interpreter(), without_shebang(source, version)?);
    let compiled = compile(&lua, code).and_then(|_| compile_guarded(&lua, code, version));
    compiled.map(drop).map_err(|error| {
        format!("ERR Error compiling script (new function): {}", describe(&error)).into()
    })
}

/// The cause of an error, without the trace that mlua adds.
fn describe(error: &mlua::Error) -> String {
    let message = match error {
        mlua::Error::CallbackError { cause, .. } => return describe(cause),
        mlua::Error::SyntaxError { message, .. }
        | mlua::Error::RuntimeError(message)
        | mlua::Error::MemoryError(message) => message,
        mlua::Error::StackError => "not enough memory",
        other => &other.to_string(),
    };
    match message.lines().next().unwrap_or_default() {
        "not enough memory" => {
            format!("the script has exceeded its {MEMORY_BYTES_MAX} bytes of memory")
        }
        line => line.to_owned(),
    }
}

/// Runs a script that has passed [`check`]. As in Redis, an error does not undo its writes.
pub(crate) fn run(writer: &mut Writer, call: &Call) -> Result {
    let (code, has_no_writes) = without_shebang(call.source, writer.context.version())?;
    let meter = Meter { work: Rc::default(), version: writer.context.version() };
    let call = &Call { source: code, is_read_only: call.is_read_only || has_no_writes, ..*call };
    // A `SELECT` lasts until the end of the script.
    let result = writer.within(writer.database, |it| execute(&interpreter(), it, call, &meter));
    let result = result.unwrap_or_else(|error| Err(format!("ERR {}", describe(&error)).into()));
    writer.work.add(START_INSTRUCTIONS + meter.work.get() as usize);
    result.map_err(|Error(text)| {
        Error([&text, &b" script: "[..], call.digest.as_bytes()].concat().into())
    })
}

/// The code after a first line such as `#!lua flags=no-writes`, and whether it has that flag.
fn without_shebang(source: &[u8], version: u32) -> Result<(&[u8], bool)> {
    const WORDS: &str =
        "lua flags no-writes allow-oom allow-stale no-cluster allow-cross-slot-keys ";
    let Some(rest) = source.strip_prefix(b"#!") else { return Ok((source, false)) };
    let (line, code) = rest.split_at(rest.iter().take_while(|byte| **byte != b'\n').count());
    let words = || line.split(|byte| b" ,=\r".contains(byte));
    if words().next() != Some(b"lua") {
        return Err(Error::quoting("ERR Unexpected engine in script shebang: #!", line, ""));
    }
    let is_unknown = |word: &&[u8]| WORDS.split(' ').all(|known| known.as_bytes() != *word);
    if let Some(word) = words().find(is_unknown).filter(|_| version >= 1) {
        return Err(Error::quoting("ERR Unexpected flag in script shebang: ", word, ""));
    }
    Ok((code, words().any(|word| word == b"no-writes")))
}

fn interpreter() -> Lua {
    let libraries = StdLib::STRING | StdLib::TABLE | StdLib::MATH;
    let lua = Lua::new_with(libraries, LuaOptions::new()).expect("these libraries are safe");
    lua.gc_stop();
    lua.set_memory_limit(MEMORY_BYTES_MAX).expect("mlua has its own allocator");
    lua
}

/// Lua does not check bytecode, so clients can send only text.
fn compile(lua: &Lua, source: &[u8]) -> mlua::Result<Function> {
    lua.load(source).set_name("@user_script").set_mode(ChunkMode::Text).into_function()
}

fn compile_guarded(lua: &Lua, source: &[u8], version: u32) -> mlua::Result<Function> {
    let guarded = guard::guarded(source)?;
    compile(lua, &if version == 0 { guarded } else { operands::metered(&guarded) })
}

fn precompiled(name: &str, source: &str) -> Vec<u8> {
    let lua = interpreter();
    lua.load(source).set_name(name).into_function().expect("the tests run it").dump(false)
}

/// The outer error is an exceeded limit, and the inner one is an error of the script.
fn execute(lua: &Lua, writer: &mut Writer, call: &Call, meter: &Meter) -> mlua::Result<Result> {
    static SANDBOX: LazyLock<Vec<u8>> =
        LazyLock::new(|| precompiled("@sandbox", include_str!("sandbox.lua")));
    let sandbox = lua.load(&SANDBOX[..]).set_mode(ChunkMode::Binary).into_function()?;
    let mut script = compile_guarded(lua, call.source, writer.context.version())?;
    if writer.context.version() >= 1 {
        script = extended(lua, script, meter)?;
    }
    let (keys, values) = (convert::strings(lua, call.keys)?, convert::strings(lua, call.values)?);
    let (native, seed) = (native_functions(lua, meter)?, writer.context.random() as u32);

    let hook_meter = meter.clone();
    lua.set_hook(HookTriggers::new().every_nth_instruction(HOOK_INSTRUCTIONS), move |lua, _| {
        // One instruction can take longer in a large table.
        let weight = 1 + (lua.used_memory() >> 20);
        hook_meter.charge(HOOK_INSTRUCTIONS as usize * weight).and(Ok(VmState::Continue))
    })?;
    let (is_done, value): (bool, Value) = lua.scope(|scope| {
        let command = scope.create_function_mut(|lua, (words, count): (Table, usize)| {
            let request = convert::request(&words, count, meter)?;
            let work_before = writer.work.get();
            let reply =
                request.and_then(|request| run_command(writer, &request, call.is_read_only));
            meter.charge(COMMAND_INSTRUCTIONS + (writer.work.get() - work_before) as usize)?;
            convert::to_lua(lua, &reply.into(), meter)
        })?;
        sandbox.call((native, command, script, keys, values, seed))
    })?;
    Ok(match convert::to_reply(&value, meter, 0)? {
        Reply::Error(error) if !is_done => Err(error),
        reply => Ok(reply),
    })
}

/// A function that adds the parts of version 1 to the sandbox, and then takes the place of `script`.
fn extended(lua: &Lua, script: Function, meter: &Meter) -> mlua::Result<Function> {
    static EXTENSIONS: LazyLock<Vec<u8>> =
        LazyLock::new(|| precompiled("@extensions", include_str!("extensions.lua")));
    let [for_size, for_memory, for_struct] = [(); 3].map(|()| meter.clone());
    let size = lua.create_function(move |_, value: Value| {
        let bytes = value.as_string().map_or(0, |string| string.as_bytes().len());
        for_size.charge(bytes / 8).and(Ok(value))
    })?;
    let charge = lua.create_function(move |lua, (instructions, per_mib): (usize, usize)| {
        for_memory.charge(instructions + ((lua.used_memory() * per_mib) >> 20))
    })?;
    let bit = lua.create_function(|_, (name, one, other): (LuaString, f64, f64)| {
        Ok(binary::bit(&name.as_bytes(), one, other))
    })?;
    let structure = lua.create_function(move |lua, (name, arguments): (LuaString, Table)| {
        binary::structure(lua, &name.as_bytes(), &arguments, &for_struct)
    })?;
    let extensions = lua.load(&EXTENSIONS[..]).set_mode(ChunkMode::Binary);
    extensions.call((script, size, charge, bit, structure))
}

fn run_command(writer: &mut Writer, request: &[Bytes], is_read_only: bool) -> Result {
    const UNKNOWN: &str = "ERR Unknown Redis command called from script";
    let version = writer.context.version();
    let is_known = || commands::row(&request[0]).is_some_and(|(_, since)| *since <= version);
    match commands::find(request, version) {
        Err(_) if is_known() => {
            Err(Error::new("ERR Wrong number of args calling Redis command from script"))
        }
        Err(_) if version == 0 => Err(Error::new(UNKNOWN)),
        Err(_) => Err(Error::quoting(&format!("{UNKNOWN}: '"), &request[0], "'")),
        Ok(Run::Script(_)) => Err(Error::new("ERR This Redis command is not allowed from script")),
        Ok(Run::Add(_) | Run::Delete(_) | Run::Blocking(_)) if is_read_only => {
            Err(Error::new("ERR Write commands are not allowed from read-only scripts."))
        }
        Ok(run) => run.write(writer, &request[1..]),
    }
}

/// The functions that the sandbox needs from Rust. They return `false` and a message for an error that a
/// script may catch.
fn native_functions(lua: &Lua, meter: &Meter) -> mlua::Result<Table> {
    let native = lua.create_table_with_capacity(0, 5)?;
    native.raw_set("null", Value::NULL)?;

    let charge = meter.clone();
    let charge = move |_: &Lua, instructions: f64| charge.charge(instructions as usize);
    native.raw_set("charge", lua.create_function(charge)?)?;

    let sha1 = |_: &Lua, text: LuaString| Ok(digest(&text.as_bytes()));
    native.raw_set("sha1", lua.create_function(sha1)?)?;

    let json = meter.clone();
    let decode = move |lua: &Lua, text: LuaString| {
        // The tree of `serde_json` is outside of Lua's memory, and a node is far larger than its text.
        let cost = |byte: &u8| match byte {
            b'{' | b'[' => 100,
            b',' => 10,
            _ => 1,
        };
        json.charge(text.as_bytes().iter().map(cost).sum())?;
        match serde_json::from_slice(&text.as_bytes()) {
            Ok(value) => (true, convert::from_json(lua, value)?).into_lua_multi(lua),
            Err(error) => (false, format!("invalid JSON: {error}")).into_lua_multi(lua),
        }
    };
    native.raw_set("decode", lua.create_function(decode)?)?;

    let meter = meter.clone();
    let find =
        move |lua: &Lua,
              (subject, pattern, from, is_plain): (LuaString, LuaString, usize, bool)| {
            pattern::find(lua, &subject.as_bytes(), &pattern.as_bytes(), from, is_plain, &meter)
        };
    native.raw_set("find", lua.create_function(find)?)?;
    Ok(native)
}
