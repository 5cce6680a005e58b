//! Requests from a seed: few keys, so that they meet, and some wrong arguments.

use driftless_sim::random::Random;

/// A word in capitals stands for a kind of argument, and a question mark makes a group optional.
const TEMPLATES: &str = "
    get S | get S | set S V | set S V | set S V ?nx ?xx ?get ?ex,T ?keepttl | set S V ?px,P ?pxat,PU ?get
    set S V exat,U ?nx | setnx S V | setex S T V | psetex S P V | getset S V | getdel S
    getex S ?ex,T ?persist | getex S ?pxat,PU ?px,P | mget S S K | mset S V ?S,V | msetnx S V ?S,V
    append S V | strlen S | getrange S R R | setrange S R V | incr S | decr S | incrby S I | decrby S I
    incrbyfloat S F | del K ?K | unlink K | exists K K | touch K | type K | rename K K | renamenx K K
    expire K T ?nx ?xx ?gt ?lt | pexpire K P ?gt ?lt | expireat K U ?xx | pexpireat K PU | persist K
    ttl K | pttl K | expiretime K | pexpiretime K | dbsize | keys G | scan 0 count 1000 ?match,G ?type,Y
    hset H M V ?M,V | hset H M I | hmset H M V | hsetnx H M V | hget H M | hmget H M M | hdel H M ?M
    hexists H M | hlen H | hstrlen H M | hgetall H | hkeys H | hvals H | hincrby H M I
    hincrbyfloat H M F | hscan H 0 count 1000 ?match,G ?novalues
    zadd Z F M ?F,M | zadd Z R M R M R M | zadd Z R M R M | zadd Z ?nx ?xx ?gt ?lt ?ch ?incr F M ?F,M
    zincrby Z F M | zrem Z M ?M | zcard Z | zscore Z M | zmscore Z M M | zcount Z B B
    zrank Z M ?withscore | zrevrank Z M ?withscore | zrange Z R R ?rev ?withscores ?limit,R,R
    zrange Z B B byscore ?rev ?withscores ?limit,R,R | zrevrange Z R R ?withscores
    zrangebyscore Z B B ?withscores ?limit,R,R | zrevrangebyscore Z B B ?withscores ?limit,R,R
    zremrangebyscore Z B B | zremrangebyrank Z R R | zpopmin Z ?R | zpopmax Z ?R
    zscan Z 0 count 1000 ?match,G | ping ?V | echo V | select D | move K D | nonsense ?V ?V
    lpush L M ?M | rpush L M M M | rpush L M M | lpushx L M | rpushx L M ?M | lpop L ?R | rpop L ?R | llen L
    lrange L R R | lindex L R | lset L R M | linsert L W M M | lrem L R M | ltrim L R R | lmove L L N N
    lpos L M ?rank,R ?count,R ?maxlen,R | rpoplpush L L | lmpop 2 L L N ?count,R | lmpop R L N
    blpop L ?L O | brpop L ?L O | blmove L L N N O | brpoplpush L L O | blmpop O 2 L L N ?count,R
    sadd E M ?M | sadd E M M M | srem E M ?M | scard E | smembers E | sismember E M | smismember E M M
    smove E E M | sinter E ?E | sunion E ?E | sdiff E ?E ?E | sinterstore K E E | sunionstore E E E
    sdiffstore E E E | sintercard 2 E E ?limit,R | sintercard R E | spop E A | srandmember E A
    sscan E 0 count 1000 ?match,G | publish M V";

pub(crate) type Request = Vec<String>;

pub(crate) fn pick<'a>(random: &mut Random, choices: &[&'a str]) -> &'a str {
    choices[random.below(choices.len() as u64) as usize]
}

fn pick_word(random: &mut Random, words: &str) -> String {
    pick(random, &words.split(' ').collect::<Vec<_>>()).to_owned()
}

pub(crate) fn key(random: &mut Random) -> String {
    pick_word(random, "s1 s2 s3 h1 h2 z1 z2 l1 l2 e1 e2")
}

/// Keys live for multiples of `lifetime_ms`, unless they expire at once.
pub(crate) fn request(random: &mut Random, lifetime_ms: u64) -> Request {
    let templates: Vec<&str> = TEMPLATES.trim().split(['|', '\n']).collect();
    let mut request = Request::new();
    for group in pick(random, &templates).split_whitespace() {
        if !group.starts_with('?') || random.below(3) == 0 {
            let words = group.trim_start_matches('?').split(',');
            request.extend(words.map(|word| argument(random, word, lifetime_ms)));
        }
    }
    // Without their counts, the results of these commands are not defined.
    if !["scan", "spop", "srandmember"].iter().any(|name| request[0].ends_with(name)) {
        match random.below(40) {
            0 if request.len() > 1 => drop(request.pop()),
            1 => request.push("extra".into()),
            2 => request[0].make_ascii_uppercase(),
            _ => {}
        }
    }
    request
}

fn argument(random: &mut Random, kind: &str, lifetime_ms: u64) -> String {
    let is_odd = random.below(10) == 0;
    // Two deadlines are far apart, so that the moments of the requests do not decide between them.
    let lifetime_ms = lifetime_ms * (1 + random.below(1_000_000)) / 1000;
    let words = match kind {
        "K" => return key(random),
        "S" | "H" | "Z" | "L" | "E" if is_odd => return key(random),
        "T" | "P" | "U" | "PU" if is_odd => "0 -5 x 1.5 9223372036854775807",
        "T" => return (lifetime_ms / 1000).to_string(),
        "P" => return lifetime_ms.to_string(),
        "U" => return (5_000_000_000 + lifetime_ms / 1000).to_string(),
        "PU" => return (5_000_000_000_000 + lifetime_ms).to_string(),
        "S" => "s1 s2 s3",
        "H" => "h1 h2",
        "Z" => "z1 z2",
        "L" => "l1 l2",
        "E" => "e1 e2",
        "D" if is_odd => "16 -1 x 15",
        "D" => "0 0 0 1",
        "W" | "N" if is_odd => "x",
        "W" => "before AFTER",
        "N" => "left RIGHT",
        "O" if is_odd => "-1 x inf 1e300",
        "O" => "0.001",
        // With other counts, the members are random.
        "A" => "0 100 100 x",
        "M" => "a b c d ab ba  é",
        "V" => "0 7 -3 1.5 007 text  line\r\nbreak 9223372036854775806",
        "I" if is_odd => {
            "9223372036854775807 -9223372036854775808 9223372036854775808 +1 01 -0 1.0  x"
        }
        "I" | "R" if !is_odd => "0 1 2 3 5 9 -1 -1 -2 -3 -9",
        "R" => "x 1.5 100 -100",
        "F" if is_odd => {
            "inf -inf +Infinity nan x  1e 1.2.3 0 1e20 -1.25e19 1e-7 123456789012345678"
        }
        "F" => "1 2 -1 0.1 0.2 .5 3. 1e3 -2.5E-2 +4 1000.1 0.000001 1735689600.123456",
        "B" if is_odd => "x nan (nan [1 (inf (-inf",
        "B" => "-inf -inf +inf inf 0 (0 1 (1 2 (2 -1 5 (0.1 1000.1",
        "G" => "* *1 s? [hz]* [^s]2 [a-i]* *a* \\s1 ?* a*b [z-a] [a",
        "Y" => "string hash ZSET list set stream",
        word => word,
    };
    pick_word(random, words)
}
