//! Identical requests go to this server and to Redis, and every reply is compared.

use crate::generator::{self, Request, pick};
use crate::support::{Client, Cluster, RealRedis, Reply, encoded};
use driftless_sim::random::Random;

/// No key expires during a test.
const LIFETIME_MS: u64 = 1_000_000_000;

/// Redis does not define the order in the replies to these commands.
const UNORDERED: [&str; 10] = [
    "keys",
    "hkeys",
    "hvals",
    "hgetall",
    "smembers",
    "sinter",
    "sunion",
    "sdiff",
    "spop",
    "srandmember",
];

/// Two connections to each server. Ours go to different members.
struct Both {
    ours: [Client; 2],
    theirs: [Client; 2],
    servers: (Cluster, RealRedis),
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
        Some(Self { ours, theirs, servers: (cluster, redis) })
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
        _ if UNORDERED.contains(&name.as_str()) => sorted(ours) == sorted(theirs),
        ("scan" | "hscan" | "sscan" | "zscan", Reply::Many(_, ours), Reply::Many(_, theirs)) => {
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
                        !UNORDERED.contains(&name)
                            && !["scan", "ttl", "time", "nonsense"]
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
#[ignore = "long: .ci/run runs it"]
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
        redis.call = nil
        local a = 2 local n = a + a * 2 (function(...) local b = ... (function() n = n + b end)() end)(1) return n
        local t, n = {a = {1, 2}, b = {3}}, 0 for k, v in pairs(t) do for _, x in next, v do n = n + x end t[k] = nil end return {n, select('#', next(t)), type(bit.x), type(struct.x), math.pi, (pcall(pairs, 1))}
        return {type(redis.REDIS_VERSION), type(redis.REDIS_VERSION_NUM), (pcall(redis.call, 'nonsense'))}
        local t = {} for i = 1, 7998 do t[i] = i end return redis.call('del', unpack(t))
        local zero = 0 zero = -zero return {tostring(1 / zero), tostring(2 ^ 63 + zero), '1' + 1, 1 .. 2}
        local function f(a, ...) return -a ^ 2, #{...} - select('#', ...), ... end return {f(3, 'b', 'c')}
        local n = 0 for i = '1', '9', 1 + 1 do n = n + i end repeat n = n - 1 until n < 5 or not n return n
        local t = setmetatable({}, {__add = function(_, n) return n end, __concat = function() return 'c' end}) return {t + 2 * 3, 'a' .. t, 1e+1-1, 0x1F-1, .5+.5}
        return {bit.tohex(-1), bit.tohex(255, -4), bit.tohex(0x1234, 2), bit.bor(1, 2, '4', 8), bit.band(7), (pcall(bit.bor, 1, 'x'))}
        return {struct.unpack('Bc0I', struct.pack('Bc0I', 3, 'abc', 7))}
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
#[ignore = "long: .ci/run runs it"]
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

/// Runs generated scripts. Their errors are equal if both servers have one.
fn compare_scripts(mut script: impl FnMut(&mut Random) -> String) {
    let Some(mut both) = Both::start(2) else { return };
    let (random, mut successes) = (&mut Random::new(1), 0);
    for _ in 0..10 {
        let request = |_| {
            let code =
                format!("local r = {{pcall(function() {} end)}} return r[1] and r", script(random));
            vec!["eval".into(), code, "0".into()]
        };
        let replies = both.compare(0, &(0..50).map(request).collect::<Vec<Request>>());
        successes += replies.iter().filter(|reply| matches!(reply, Reply::Many(..))).count();
    }
    assert!(successes > 150, "{successes}");
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn generated_expressions_keep_their_meaning_when_operands_are_counted() {
    fn expression(random: &mut Random, depth: u32) -> String {
        let forms = "@+@|@ - @|@*@|@/2|@%3|@^2|@ .. 1|- @|(@)|f(@, @)|t[1]|t.x|#t|f{@}[1]|f'5'|(@<@ and 1 or @)\
                     |(not @ and 1 or @>=@ and 2 or 3)|(function(...) return @ * ... end)(@)|@ --[[ < ]]\n+ @";
        let forms = if depth == 0 { "1|2|a|'3'|[[4]]|1e+1|.5|0x1e" } else { forms };
        let mut parts = pick(random, &forms.split('|').collect::<Vec<_>>()).split('@');
        let first = parts.next().unwrap().to_owned();
        parts.fold(first, |text, part| {
            let depth = random.below(depth.into()) as u32;
            text + &expression(random, depth) + part
        })
    }
    compare_scripts(|random| {
        let prelude = "local a, t, f = 7, {2, x = 3}, function(one) return one end";
        format!("{prelude} local v = {} return v == v and tostring(v)", expression(random, 5))
    });
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn generated_calls_of_bit_and_struct_get_the_results_of_redis() {
    compare_scripts(|random| {
        let mut some = |choices: &str, count, separator| {
            let choices: Vec<_> = choices.split('|').collect();
            (0..count).map(|_| pick(random, &choices)).collect::<Vec<_>>().join(separator)
        };
        let numbers = "0|1|-1|5|31|33|200|2.5|-3.5|70000|2^31|-2^31|2^40+3|'12'";
        let function = some("tobit|bnot|bswap|band|bor|bxor|lshift|rshift|arshift|rol|ror", 1, "");
        let format = some("b|B|h|H|l|L|T|i|I|i3|I8|f|d|x|c|c2|c0|s|<|>|!|!2|!3| |?", 4, "");
        format!(
            "local text = struct.pack('{format}', {}) local r = {{pcall(struct.unpack, '{format}', text, {})}}
             for i = 2, #r do r[i] = r[i] == r[i] and tostring(r[i]) end
             local has_size, size = pcall(struct.size, '{format}')
             return text, r[1] and r, has_size and size, bit.{function}({})",
            some(numbers, 4, ","),
            some("1|1|1|2|0|99", 1, ""),
            some(numbers, 3, ","),
        )
    });
}

#[test]
fn generated_subscriptions_get_the_messages_of_redis() {
    for protocol in [2, 3] {
        let Some(mut both) = Both::start(protocol) else { return };
        let (random, mut messages) = (&mut Random::new(protocol), 0);
        // Only its own member counts a subscriber.
        let mut publishers = [both.servers.0.client(1), both.servers.1.client()];
        let mut subscribers = [&mut both.ours[0], &mut both.theirs[0]];
        for round in 0..300 {
            let requests = "subscribe a|subscribe b ab a|unsubscribe a|unsubscribe b x|psubscribe a*|\
                            punsubscribe a* ?|ping|ping x|get a|subscribe|unsubscribe ab|pubsub numpat";
            let request = pick(random, &requests.split('|').collect::<Vec<_>>());
            let count = if request.contains("subscribe ") { words(request).len() - 1 } else { 1 };
            let replies = subscribers.each_mut().map(|client| {
                client.write(&encoded(&[words(request)]));
                (0..count)
                    .map(|_| client.shown().replace("pubsub|numpat", "pubsub"))
                    .collect::<Vec<_>>()
            });
            assert_eq!(replies[0], replies[1], "{request}");
            let channel = pick(random, &["a", "b", "ab", "c"]);
            let mut receivers = 0;
            for request in [
                "pubsub numsub a x",
                "pubsub numpat",
                "pubsub channels b*",
                &format!("publish {channel} {round}"),
            ] {
                let replies = publishers.each_mut().map(|client| client.ask(request));
                assert_eq!(replies[0], replies[1], "{request}");
                receivers = replies[0][1..].parse().unwrap_or(0);
            }
            for _ in 0..receivers {
                assert_eq!(subscribers[0].shown(), subscribers[1].shown());
                messages += 1;
            }
        }
        assert!(messages > 50);
    }
}
