//! Scripts have limits, see nothing of their member, and leave all members with the same state.

use crate::support::Cluster;
use driftless::NodeId;

/// Runs each script, and requires a reply that contains the text.
fn check(cases: &[(&str, &str)]) {
    let cluster = Cluster::start();
    let mut client = cluster.client(1);
    for (script, expected) in cases {
        let reply = client.call(&["EVAL", script, "0"]);
        assert!(reply.contains(expected), "{script}: {reply}");
    }
    let states = [1, 2, 3].map(|id| {
        assert_eq!(cluster.client(id).ask("EXISTS missing"), ":0");
        cluster.members.handle(NodeId(id)).reader().read(|store| format!("{store:?}")).unwrap()
    });
    assert!(states[0] == states[1] && states[0] == states[2], "the members differ");
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_script_cannot_outlast_its_instructions() {
    let scripts = [
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "while true do xpcall(error, function() while true do end end) end",
        "local big = ('x'):rep(1e5) while true do redis.call('append', 'a', 'x') redis.call('set', 'b', big) end",
        "return (('a'):rep(50)):find(('a*'):rep(20) .. 'b')",
        "local big = ('x'):rep(1e6) while true do big:upper() end",
        "local t = {} for i = 1, 1e5 do t[i] = i end while true do table.insert(t, 1, table.remove(t, 1)) end",
        "table.insert({}, -1e9, 1)",
        "local s = ('x'):rep(7000) for i = 1, 2000 do s:byte(1, -1) end",
        "return #cjson.decode('[' .. ('{},'):rep(1e5) .. '0]')",
        "local t = {} for i = 1, 60 do t = {t, t} end return t",
    ];
    check(
        &scripts.map(|script| (script, "-ERR the script has exceeded its 10000000 instructions")),
    );
}

/// Each statement would take about a millisecond, and its loop hours, if it counted as a few instructions.
#[test]
#[ignore = "long: .ci/run runs it"]
fn the_limit_counts_the_sizes_of_operands() {
    let statements = "
        local x = s < z | local x = s >= z | local x = s + 1 | local x = 1 ^ s | local x = -s
        local x = 'a' .. s | for i = s, 0 do end | for i = 1, 0, s do end | local x = t + 1 < t + 2
        math.floor(s) | math.max(1, 2, 3, s) | select(s) | ('a'):sub(s) | ('a'):byte(1, s) | string.char(s)
        tonumber(s) | unpack({}, s) | table.sort(pair) | table.remove(pair, s) | bit.bor(1, s) | struct.pack('b', s)
        struct.unpack('b', 'a', s) | pcall(struct.unpack, 's', s) | pcall(error, s) | pcall(assert, false, s)
        pcall(string.format, bad) | pcall(table.concat, {s, z, {}}) | ('a'):gsub('a', function() return s end)
        redis.call('lpos', 'l', s) | redis.call('sinter', 'e', 'e')";
    let scripts = statements.trim().split(['|', '\n']).map(|statement| {
        format!(
            "local s = ('0'):rep(5e5) .. '1' local z, bad = s .. '0', s .. '%' local pair = {{s, z}}
             local t = setmetatable({{}}, {{__add = function(_, n) return pair[n] end}})
             redis.call('del', 'l') redis.call('rpush', 'l', s) redis.call('sadd', 'e', s)
             for i = 1, 1000 do {statement} end"
        )
    });
    let mut scripts: Vec<String> = scripts.collect();
    scripts.push(
        "(function(...) for i = 1, 2000 do type(...) end end)(('a'):rep(7000):byte(1, -1))".into(),
    );
    scripts.push(
        "local t = {} for i = 1, 3e4 do t[i] = 1 end for i = 1, 3e4 do t[i] = nil end
         local big, step = ('x'):rep(2e7), pairs(t) for i = 1, 1e4 do step(t) end"
            .into(),
    );
    let cases = scripts.iter().map(|script| (script.as_str(), "-ERR the script has exceeded its"));
    check(&cases.collect::<Vec<_>>());
}

#[test]
fn the_scripts_of_a_transaction_have_a_common_limit() {
    let cluster = Cluster::start();
    let mut client = cluster.client(1);
    assert_eq!(client.ask("MULTI"), "+OK");
    for _ in 0..1000 {
        assert_eq!(client.ask("EVAL 'table.insert({}, -1e9, 1)' 0"), "+QUEUED");
    }
    assert_eq!(client.ask("EXEC").matches("the transaction has exceeded").count(), 995);
}

#[test]
fn a_script_runs_out_of_memory_at_the_same_point_on_all_members() {
    let scripts = [
        "local s = 'x' while true do pcall(function() s = s .. s end) end",
        "local s = ('x'):rep(5e4) while true do local t = s .. redis.call('incr', 'a') end",
        "redis.call('set', 'b', ('x'):rep(5e4)) local s = ('y'):rep(1e6)
         for i = 1, 55 do local t = s .. i end
         while true do redis.call('append', 'b', 'x') pcall(redis.call, 'get', 'b') end",
    ];
    check(&scripts.map(|script| (script, "-ERR the script has exceeded its 67108864 bytes")));
}

#[test]
fn a_script_cannot_overflow_a_stack() {
    check(&[
        ("local function f() return 1 + f() end return f()", "stack overflow"),
        ("local function f() table.sort({1, 2}, f) end f()", "stack overflow"),
        ("local function f() ('a'):gsub('.', f) end f()", "stack overflow"),
        ("local t = {} t[1] = t return cjson.encode(t)", "stack overflow"),
        ("local t = {} t[1] = t return t", "reached lua stack limit"),
        ("return cjson.decode(('['):rep(1e4))", "recursion limit"),
        ("return ('a'):rep(1e4):find(('a?'):rep(1e4))", "pattern too complex"),
        ("return unpack({}, -2^31, 2^31 - 1)", "bad argument"),
        ("return unpack({}, 1, 1e8)", "too many results"),
        (&format!("return {}", "(".repeat(10_000)), "too many syntax levels"),
        (&" ".repeat(70_000), "the script has more than 65536 bytes"),
        (
            "local t = {} for i = 1, 7000 do t[i] = 'k' .. i end return #redis.call('mget', unpack(t))",
            ":7000",
        ),
    ]);
}

#[test]
fn a_script_reaches_no_file_and_no_address() {
    let names = "io os require dofile loadfile load loadstring debug getfenv setfenv collectgarbage gcinfo \
                 newproxy coroutine print package";
    let scripts: Vec<_> = names.split(' ').map(|name| format!("return {name}")).collect();
    let mut cases: Vec<_> =
        scripts.iter().map(|it| (it.as_str(), "nonexistent global variable")).collect();
    cases.extend([
        (
            "return {tostring({}), tostring(pcall), tostring(cjson.null)}",
            "*[$table $function $userdata]",
        ),
        ("return string.format('%s', {})", "string expected"),
        ("return type(('').dump)", "$nil"),
        ("getmetatable('').__tostring = error", "attempt to index"),
        ("string.byte = error", "Attempt to modify a readonly table"),
        ("\x1bLua", "binary chunk"),
        ("local t = {} t[{}] = 1", "a table cannot be the key"),
        ("return {[pcall] = 1}", "a function cannot be the key"),
        ("rawset({}, {}, 1)", "a table cannot be the key"),
        ("local __guard__ = 1", "is reserved"),
        ("rawset(string, 'rep', error) return 1", ":1"),
        ("return string.rep('a', 2)", "$aa"),
        ("local __guard__size = 1", "is reserved"),
        ("#!lua flags=no-write\nreturn 1", "Unexpected flag in script shebang: no-write"),
        ("return redis.call('xadd', 'a')", "Unknown Redis command called from script: 'xadd'"),
        ("#!lua flags=no-writes\nreturn redis.call('del', 'a')", "Write commands are not allowed"),
    ]);
    check(&cases);
}

#[test]
fn time_and_random_numbers_come_from_the_log() {
    let script = "return redis.call('hset', 'h', math.random(1e9), redis.call('time')[2])";
    check(&[(script, ":1"), (script, ":1"), (script, ":1")]);
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn only_loaded_scripts_are_kept_for_ever() {
    let cluster = Cluster::start();
    let mut client = cluster.client(1);
    let loaded = client.ask("SCRIPT LOAD 'return 0'");
    for number in 1..=501 {
        assert_eq!(client.ask(&format!("EVAL 'return {number}' 0")), format!(":{number}"));
    }
    let first = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
    assert_eq!(
        cluster.client(2).ask(&format!("SCRIPT EXISTS {} {first}", &loaded[1..])),
        "*[:1 :0]"
    );
}
