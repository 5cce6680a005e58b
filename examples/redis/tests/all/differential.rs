//! The same requests go to this server and to Redis, and every reply is compared.

use crate::generator::{self, Request, pick};
use crate::support::{Client, Cluster, RealRedis, Reply, encoded};
use driftless_sim::random::Random;

/// No key expires during a test.
const LIFETIME_MS: u64 = 1_000_000_000;

/// Two connections to each server. Ours go to different members.
struct Both {
    ours: [Client; 2],
    theirs: [Client; 2],
    _servers: (Cluster, RealRedis),
}

impl Both {
    fn start(protocol: u64) -> Option<Self> {
        let (redis, cluster) = (RealRedis::start()?, Cluster::start());
        let (mut ours, mut theirs) =
            ([1, 2].map(|id| cluster.client(id)), [(); 2].map(|()| redis.client()));
        for client in ours.iter_mut().chain(&mut theirs) {
            assert!(
                client.ask(&format!("HELLO {protocol}")).contains(&format!("$proto :{protocol}"))
            );
        }
        Some(Self { ours, theirs, _servers: (cluster, redis) })
    }

    /// Sends a pipeline. Returns our replies.
    fn compare(&mut self, connection: usize, requests: &[Request]) -> Vec<Reply> {
        let [ours, theirs] = [&mut self.ours, &mut self.theirs].map(|clients| {
            clients[connection].write(&encoded(requests));
            requests.iter().map(|_| clients[connection].reply().unwrap()).collect::<Vec<_>>()
        });
        let mut queued = Vec::new();
        for (request, (ours, theirs)) in requests.iter().zip(ours.iter().zip(&theirs)) {
            let is_equal = match (ours, theirs) {
                (Reply::Many(_, ours), Reply::Many(_, theirs)) if request[0] == "exec" => {
                    let mut replies = queued.iter().zip(ours.iter().zip(theirs));
                    ours.len() == theirs.len()
                        && replies.all(|(request, (one, other)): (&&Request, _)| {
                            is_equal(request, one, other)
                        })
                }
                _ => is_equal(request, ours, theirs),
            };
            assert!(is_equal, "{request:?}\n  ours: {ours}\n Redis: {theirs}");
            queued.extend((ours.to_string() == "+QUEUED").then_some(request));
        }
        ours
    }

    fn compare_lines(&mut self, lines: &str) {
        for line in lines.lines().map(str::trim).filter(|line| !line.is_empty()) {
            assert_eq!(self.ours[0].ask(line), self.theirs[0].ask(line), "{line}");
        }
    }
}

/// Equal, except for an order that Redis does not define, and for the time between the two requests.
fn is_equal(request: &Request, ours: &Reply, theirs: &Reply) -> bool {
    let name = request[0].to_lowercase();
    let width = match name.as_str() {
        "hscan" if request.last().unwrap() == "novalues" => 1,
        "hgetall" | "hscan" | "zscan" => 2,
        _ => 1,
    };
    let sorted = |reply: &Reply| match reply {
        Reply::Many(kind, replies) => {
            let mut groups: Vec<_> = replies.chunks(width).collect();
            groups.sort();
            Reply::Many(*kind, groups.concat())
        }
        Reply::One(..) => reply.clone(),
    };
    match (name.as_str(), ours, theirs) {
        ("keys" | "hkeys" | "hvals" | "hgetall", ..) => sorted(ours) == sorted(theirs),
        ("scan" | "hscan" | "zscan", Reply::Many(_, ours), Reply::Many(_, theirs)) => {
            ours[0] == theirs[0] && sorted(&ours[1]) == sorted(&theirs[1])
        }
        (
            "ttl" | "pttl" | "expiretime" | "pexpiretime",
            Reply::One(':', one),
            Reply::One(':', other),
        ) => {
            let [one, other] =
                [one, other].map(|it| str::from_utf8(it).unwrap().parse::<i64>().unwrap());
            let tolerance = if name.starts_with('p') { 60_000 } else { 60 };
            one == other || (one.min(other) > 0 && one.abs_diff(other) < tolerance)
        }
        // Redis also names the line.
        ("eval", Reply::One('-', ours), Reply::One('-', theirs)) => theirs.starts_with(ours),
        // The sign of a number beyond 64 bits is not defined in C.
        ("eval", ..) if ours.to_string() == format!(":{}", i64::MAX) => {
            theirs.to_string() == format!(":{}", i64::MIN) || ours == theirs
        }
        _ => ours == theirs,
    }
}

fn words(text: &str) -> Request {
    text.split(' ').map(String::from).collect()
}

fn compare_generated(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let Some(mut both) = Both::start(2 + seed % 2) else { return };
        let random = &mut Random::new(seed);
        let (mut aborted, mut committed) = (0, 0);
        for _ in 0..1000 {
            let mut requests: Vec<_> =
                (0..=random.below(8)).map(|_| generator::request(random, LIFETIME_MS)).collect();
            match random.below(100) {
                0 => requests.push(words("flushall")),
                1..30 => requests.push(vec!["watch".into(), generator::key(random)]),
                30..33 => requests.push(words(pick(random, &["unwatch", "exec", "discard"]))),
                33..60 => {
                    requests.insert(0, words("multi"));
                    if random.below(10) == 0 {
                        requests.push(words(pick(
                            random,
                            &["multi", "watch s1", "unwatch", "discard"],
                        )));
                    }
                    requests.push(words("exec"));
                }
                // The same commands through Lua, which converts arguments and replies.
                60..70 => {
                    let is_defined = |name: &str| {
                        !["keys", "scan", "vals", "all", "ttl", "time", "nonsense"]
                            .iter()
                            .any(|it| name.ends_with(it))
                    };
                    requests.retain(|request| is_defined(&request[0].to_lowercase()));
                    let function = pick(random, &["call", "pcall"]);
                    let script = format!("return redis.{function}(unpack(ARGV))");
                    for request in &mut requests {
                        request.splice(..0, ["eval".into(), script.clone(), "0".into()]);
                    }
                }
                _ => {}
            }
            let replies = both.compare(random.below(2) as usize, &requests);
            if requests.last() == Some(&words("exec")) {
                aborted += u32::from(matches!(replies.last(), Some(Reply::One('_', _))));
                committed += u32::from(matches!(replies.last(), Some(Reply::Many(..))));
            }
        }
        assert!(aborted > 10 && committed > 10, "seed {seed}: {aborted} and {committed}");
    }
}

#[test]
fn generated_commands_get_the_replies_of_redis() {
    compare_generated(0..2);
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn generated_commands_get_the_replies_of_redis_for_many_seeds() {
    compare_generated(2..10);
}

#[test]
fn commands_of_the_connection_get_the_replies_of_redis() {
    let Some(mut both) = Both::start(2) else { return };
    both.compare_lines(
        r#"
        CLIENT GETNAME
        CLIENT SETNAME worker-1
        CLIENT SETNAME "a b"
        CLIENT GETNAME
        CLIENT SETINFO LIB-NAME test
        CLIENT SETNAME
        CLIENT NONSENSE
        AUTH secret
        AUTH default secret
        AUTH other secret
        HELLO 4
        HELLO x
        HELLO 3 NONSENSE
        CONFIG GET maxmemory-pol*
        RESET
        CLIENT GETNAME
        ECHO "a\x41\n\"b"
        ECHO 'it\'s\n'
        SCAN x
        SCAN 0 COUNT 0
        SCRIPT LOAD "return 1"
        SCRIPT EXISTS E0E1F9FABFC9D4800C877A703B823AC0578FF8DB x
        EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0
        SCRIPT FLUSH
        EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0
        EVAL "return 1" 2 a
        EVAL "return 1" -1
        EVAL "return (" 0
        EVAL "return ({})[1, 2]" 0
        ECHO "open"#,
    );
}

#[test]
fn scripts_get_the_replies_of_redis() {
    let scripts = r#"
        return {1, 2.9, -2.9, 'a', true, false, {ok='fine'}, {err='BAD thing'}, {{}}, nil, 3}
        return {KEYS[1], ARGV[1], #KEYS, #ARGV, select('#', ...)}
        return {{double = 1.5}, {double = 2}, {map = {a = {1}}}}
        return redis.error_reply('plain')
        return redis.error_reply('-MY thing')
        return redis.status_reply('a\r\nb')
        return redis.sha1hex('abc')
        error('thrown')
        error({err='MY thing'})
        return missing
        leaked = 1
        return 1 + nil
        return redis.call()
        return redis.call('nonsense')
        return redis.call('get', {})
        return redis.call('eval', 'return 1', 0)
        return {pcall(redis.call, 'incr', 'a', 'b')}
        return {xpcall(function() error('a', 0) end, function(text) return text .. 'b' end)}
        return {pcall(function() return 1, 2 end)}
        return {redis.call('echo', 0.1), redis.call('echo', 1e15), redis.call('echo', 1e-9), tostring(1e15)}
        local t = {3, 1, 2} table.sort(t) table.insert(t, 1, 9) table.insert(t, 7) return {table.remove(t, 2), table.remove(t), table.concat(t, ',')}
        local t = {'b', 'a'} table.sort(t, function(a, b) return a > b end) return {unpack(t, 1, 2)}
        local t = {['a]'] = [[b[1]], [ [==[]]]==] ] = "[\"]"} --[[ t[ ]] return {t['a]'], t["]]"]} -- ]
        return {string.format('%5.2f %d %s %q', 1.234, 7, 'a', 'b'), ('ab'):rep(2):upper():sub(2, -2), ('ab'):reverse()}
        return {('a.b'):find('.', 1, true), ('abc'):find('', 9), ('abc'):find('c', -1), ('abc'):match('b', -9)}
        return {(('a b'):gsub('%w', {a = 1})), (('ab'):gsub('%w', function(c) return c == 'a' and 'x' end)), ('aaa'):gsub('a', '%%', 2)}
        return cjson.encode({1, 'a/"\n\1', {k = {}}, cjson.null, 0.5, true})
        return cjson.encode(cjson.decode('{"a": [1, 2.5, null, "\\u00e9"]}'))
        return {(pcall(cjson.decode, '{')), (pcall(cjson.encode, {[99] = 1})), cjson.encode({[2] = 1})}
        return tostring(setmetatable({}, {__tostring = function() return 'named' end}))"#;
    for protocol in [2, 3] {
        let Some(mut both) = Both::start(protocol) else { return };
        for script in scripts.trim().lines() {
            both.compare(
                0,
                &[["eval", script.trim(), "1", "key", "value"].map(String::from).into()],
            );
        }
    }
}

#[test]
fn generated_patterns_match_as_in_lua() {
    const SCRIPT: &str = "
        local function all(work, ...)
            local results = {pcall(work, ...)}
            return results[1] and results or 'error'
        end
        local function each(subject, pattern)
            local found = {}
            for one, other in subject:gmatch(pattern) do found[#found + 1] = {one, other} end
            return found
        end
        local subject, pattern = ARGV[1], ARGV[2]
        -- Lua reports an unfinished capture only if it is used.
        if all(string.match, subject, pattern) == 'error' then return 'error' end
        return {
            all(string.find, subject, pattern .. '.?'), all(string.match, subject, pattern, 2),
            all(string.gsub, subject, pattern, '<%0%1>'), all(each, subject, pattern)
        }";
    let Some(mut both) = Both::start(2) else { return };
    let random = &mut Random::new(1);
    let elements: Vec<_> =
        "a b . %d %W %s [ab] [^a] [a-c%d] []] * + - ? ( ) () (a) (.*) ^ $ %b() %f[%w] %1 % [ %."
            .split(' ')
            .collect();
    for _ in 0..20 {
        let mut text = |parts: &[&str]| (0..random.below(7)).map(|_| pick(random, parts)).collect();
        let subjects = ["a", "a", "b", "1", " ", "(", ")", "]", "."];
        let requests: Vec<Request> = (0..100)
            .map(|_| {
                vec!["eval".into(), SCRIPT.into(), "0".into(), text(&subjects), text(&elements)]
            })
            .collect();
        both.compare(0, &requests);
    }
}
