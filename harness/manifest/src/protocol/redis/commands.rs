//! Classifies Redis commands by their effects and by the positions of their keys.

/// The positions of the keys among a command's arguments.
pub enum KeyPositions {
    None,
    First,
    /// The argument after the subcommand.
    Second,
    FirstTwo,
    All,
    /// All arguments except the last, which is a timeout.
    AllButLast,
    /// Keys and values alternate, as in `MSET key1 value1 key2 value2`.
    Pairs,
    /// The argument at this index is the number of keys, and the keys follow it.
    Counted(usize),
    /// The arguments are a destination key, the number of source keys, and then the source keys.
    Stored,
    /// The keys follow the word `STREAMS`, and are followed by one ID per key.
    Streams,
}

pub fn key_positions(name: &str) -> KeyPositions {
    match name {
        "PING" | "ECHO" | "HELLO" | "AUTH" | "SELECT" | "CLIENT" | "CONFIG" | "INFO" | "MULTI"
        | "EXEC" | "DISCARD" | "UNWATCH" | "SUBSCRIBE" | "UNSUBSCRIBE" | "PSUBSCRIBE"
        | "PUNSUBSCRIBE" | "SSUBSCRIBE" | "SUNSUBSCRIBE" | "PUBLISH" | "SPUBLISH" | "PUBSUB"
        | "SCRIPT" | "FUNCTION" | "TIME" | "DBSIZE" | "FLUSHDB" | "FLUSHALL" | "KEYS" | "SCAN"
        | "RANDOMKEY" | "WAIT" | "WAITAOF" | "ROLE" | "LATENCY" | "COMMAND" | "SLOWLOG"
        | "QUIT" | "RESET" | "ACL" | "MODULE" | "CLUSTER" | "READONLY" | "READWRITE"
        | "LASTSAVE" | "SAVE" | "BGSAVE" | "BGREWRITEAOF" | "SHUTDOWN" | "SWAPDB" | "DEBUG" => {
            KeyPositions::None
        }
        "DEL" | "UNLINK" | "EXISTS" | "TOUCH" | "MGET" | "WATCH" | "SDIFF" | "SINTER"
        | "SUNION" | "SDIFFSTORE" | "SINTERSTORE" | "SUNIONSTORE" | "PFCOUNT" | "PFMERGE" => {
            KeyPositions::All
        }
        "RENAME" | "RENAMENX" | "RPOPLPUSH" | "BRPOPLPUSH" | "LMOVE" | "BLMOVE" | "SMOVE"
        | "COPY" | "ZRANGESTORE" | "LCS" | "GEOSEARCHSTORE" => KeyPositions::FirstTwo,
        "BLPOP" | "BRPOP" | "BZPOPMIN" | "BZPOPMAX" => KeyPositions::AllButLast,
        "MSET" | "MSETNX" => KeyPositions::Pairs,
        "EVAL" | "EVALSHA" | "EVAL_RO" | "EVALSHA_RO" | "FCALL" | "FCALL_RO" | "BLMPOP"
        | "BZMPOP" => KeyPositions::Counted(1),
        "ZUNION" | "ZINTER" | "ZDIFF" | "SINTERCARD" | "ZINTERCARD" | "LMPOP" | "ZMPOP" => {
            KeyPositions::Counted(0)
        }
        "ZUNIONSTORE" | "ZINTERSTORE" | "ZDIFFSTORE" => KeyPositions::Stored,
        "XREAD" | "XREADGROUP" => KeyPositions::Streams,
        "XGROUP" | "XINFO" | "OBJECT" | "MEMORY" | "BITOP" => KeyPositions::Second,
        _ => KeyPositions::First,
    }
}

/// Commands that never modify data.
pub const READS: &[&str] = &[
    "PING",
    "ECHO",
    "HELLO",
    "AUTH",
    "SELECT",
    "CLIENT",
    "INFO",
    "MULTI",
    "EXEC",
    "DISCARD",
    "WATCH",
    "UNWATCH",
    "SUBSCRIBE",
    "UNSUBSCRIBE",
    "PSUBSCRIBE",
    "PUNSUBSCRIBE",
    "SSUBSCRIBE",
    "SUNSUBSCRIBE",
    "PUBLISH",
    "SPUBLISH",
    "PUBSUB",
    "SCRIPT",
    "TIME",
    "DBSIZE",
    "KEYS",
    "SCAN",
    "RANDOMKEY",
    "WAIT",
    "WAITAOF",
    "ROLE",
    "LATENCY",
    "COMMAND",
    "SLOWLOG",
    "QUIT",
    "RESET",
    "CLUSTER",
    "READONLY",
    "READWRITE",
    "LASTSAVE",
    "EXISTS",
    "TOUCH",
    "GET",
    "MGET",
    "STRLEN",
    "GETRANGE",
    "SUBSTR",
    "GETBIT",
    "BITCOUNT",
    "BITPOS",
    "TTL",
    "PTTL",
    "EXPIRETIME",
    "PEXPIRETIME",
    "TYPE",
    "LLEN",
    "LRANGE",
    "LINDEX",
    "LPOS",
    "HGET",
    "HMGET",
    "HGETALL",
    "HKEYS",
    "HVALS",
    "HLEN",
    "HEXISTS",
    "HSTRLEN",
    "HSCAN",
    "HRANDFIELD",
    "SMEMBERS",
    "SISMEMBER",
    "SMISMEMBER",
    "SCARD",
    "SRANDMEMBER",
    "SSCAN",
    "SDIFF",
    "SINTER",
    "SUNION",
    "SINTERCARD",
    "ZRANGE",
    "ZRANGEBYSCORE",
    "ZRANGEBYLEX",
    "ZREVRANGE",
    "ZREVRANGEBYSCORE",
    "ZREVRANGEBYLEX",
    "ZCARD",
    "ZCOUNT",
    "ZLEXCOUNT",
    "ZSCORE",
    "ZMSCORE",
    "ZRANK",
    "ZREVRANK",
    "ZSCAN",
    "ZRANDMEMBER",
    "ZUNION",
    "ZINTER",
    "ZDIFF",
    "ZINTERCARD",
    "XRANGE",
    "XREVRANGE",
    "XLEN",
    "XINFO",
    "XPENDING",
    "XREAD",
    "PFCOUNT",
    "DUMP",
    "OBJECT",
    "MEMORY",
    "EVAL_RO",
    "EVALSHA_RO",
    "FCALL_RO",
    "GEODIST",
    "GEOHASH",
    "GEOPOS",
    "GEOSEARCH",
    "LCS",
    "SORT_RO",
];

/// Commands that overwrite a value regardless of its previous state, and are therefore idempotent.
pub const IDEMPOTENT_WRITES: &[&str] = &[
    "SET", "SETEX", "PSETEX", "MSET", "HSET", "HMSET", "GETSET", "ZADD",
];

/// Commands for which a reply of 0 means that nothing changed.
///
/// `HSET` and `ZADD` are not listed, because they also return 0 after updating an existing member.
pub const ZERO_MEANS_UNCHANGED: &[&str] = &[
    "DEL",
    "UNLINK",
    "SETNX",
    "MSETNX",
    "HSETNX",
    "HDEL",
    "SADD",
    "SREM",
    "ZREM",
    "LREM",
    "LPUSHX",
    "RPUSHX",
    "EXPIRE",
    "PEXPIRE",
    "EXPIREAT",
    "PEXPIREAT",
    "PERSIST",
    "RENAMENX",
    "SMOVE",
    "MOVE",
    "COPY",
    "XACK",
    "XDEL",
    "XTRIM",
    "ZREMRANGEBYSCORE",
    "ZREMRANGEBYRANK",
    "ZREMRANGEBYLEX",
    "SDIFFSTORE",
    "SINTERSTORE",
    "SUNIONSTORE",
];

/// Commands that take elements from a queue and return them in the reply.
pub const RECEIVES: &[&str] = &[
    "LPOP",
    "RPOP",
    "BLPOP",
    "BRPOP",
    "LMPOP",
    "BLMPOP",
    "RPOPLPUSH",
    "BRPOPLPUSH",
    "LMOVE",
    "BLMOVE",
    "ZPOPMIN",
    "ZPOPMAX",
    "BZPOPMIN",
    "BZPOPMAX",
    "ZMPOP",
    "BZMPOP",
    "SPOP",
    "XREADGROUP",
    "XCLAIM",
    "XAUTOCLAIM",
];

/// More command names. They are only needed to tell whether a call pattern is a Redis command.
const OTHER_COMMANDS: &[&str] = &[
    "APPEND",
    "BITFIELD",
    "BITOP",
    "DECR",
    "DECRBY",
    "DEL",
    "UNLINK",
    "EVAL",
    "EVALSHA",
    "EXPIRE",
    "PEXPIRE",
    "EXPIREAT",
    "PEXPIREAT",
    "FCALL",
    "FLUSHALL",
    "FLUSHDB",
    "GETDEL",
    "GETEX",
    "GETSET",
    "HDEL",
    "HINCRBY",
    "HINCRBYFLOAT",
    "HMSET",
    "HSET",
    "HSETNX",
    "INCR",
    "INCRBY",
    "INCRBYFLOAT",
    "LINSERT",
    "LPUSH",
    "LPUSHX",
    "LREM",
    "LSET",
    "LTRIM",
    "MSET",
    "MSETNX",
    "PERSIST",
    "PFADD",
    "PSETEX",
    "PUBLISH",
    "RENAME",
    "RENAMENX",
    "RESTORE",
    "RPUSH",
    "RPUSHX",
    "SADD",
    "SDIFFSTORE",
    "SET",
    "SETEX",
    "SETNX",
    "SETRANGE",
    "SINTERSTORE",
    "SMOVE",
    "SPUBLISH",
    "SREM",
    "SUNIONSTORE",
    "XACK",
    "XACKDEL",
    "XADD",
    "XDEL",
    "XDELEX",
    "XGROUP",
    "XTRIM",
    "ZADD",
    "ZINCRBY",
    "ZREM",
    "ZREMRANGEBYLEX",
    "ZREMRANGEBYRANK",
    "ZREMRANGEBYSCORE",
    "ZRANGESTORE",
    "ZUNIONSTORE",
    "ZINTERSTORE",
    "CONFIG",
    "BRPOPLPUSH",
];

/// Returns whether `name` is a known Redis command.
pub fn is_known(name: &str) -> bool {
    [OTHER_COMMANDS, RECEIVES, READS, ZERO_MEANS_UNCHANGED]
        .iter()
        .any(|names| names.contains(&name))
}

/// Returns the names of all known commands, sorted.
pub fn known() -> Vec<&'static str> {
    let mut names: Vec<&str> = [OTHER_COMMANDS, RECEIVES, READS, ZERO_MEANS_UNCHANGED].concat();
    names.sort_unstable();
    names.dedup();
    names
}

/// Returns whether a command takes elements from a queue.
pub fn is_receive(name: &str) -> bool {
    RECEIVES.contains(&name)
}
