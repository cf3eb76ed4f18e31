//! Old spellings of commands, flags, manifest keys and steps, and their replacements.
//!
//! An old spelling still works and prints one warning. This is the only file that contains them.

/// An old spelling and its replacement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rename {
    /// Where the name is valid. Each table defines the format.
    pub scope: &'static str,
    /// The old spelling.
    pub old: &'static str,
    /// The current spelling.
    pub new: &'static str,
}

const fn rename(scope: &'static str, old: &'static str, new: &'static str) -> Rename {
    Rename { scope, old, new }
}

/// The text of the warning for an old spelling.
pub fn warning(old: &str, new: &str) -> String {
    format!("`{old}` has been renamed to `{new}`")
}

/// Subcommands of `rehearse`. The scope is empty.
pub const COMMANDS: &[Rename] = &[
    rename("", "judge", "analyze"),
    rename("", "prove", "mutate"),
];

/// Long flags. The scope is the current name of the subcommand.
pub const FLAGS: &[Rename] = &[
    rename("explore", "--effect", "--fault"),
    rename("init", "--outside", "--external"),
    rename("merge", "--figures", "--results-page"),
    rename("mutate", "--figures", "--results-page"),
    rename("mutate", "--meant-only", "--targeted-only"),
    rename("mutate", "--patience", "--idle-timeout"),
    rename("mutate", "--variant", "--mutant"),
];

/// Values of flags. The scope is the current subcommand and flag.
pub const FLAG_VALUES: &[Rename] = &[
    rename("explore --fault", "refused", "rejected"),
    rename("explore --fault", "twice", "duplicated"),
    rename("explore --fault", "delivered-twice", "redelivered"),
    rename("mutate --only", "claims", "totals"),
    rename("mutate --only", "defects", "code"),
    rename("mutate --only", "wire", "protocol"),
];

/// Manifest keys. The scope is the current path of the parent mapping, where `*` matches any name.
///
/// For a placeholder such as `${name}`, the scope is the path of the value that contains it.
pub const MANIFEST_KEYS: &[Rename] = &[
    rename("", "defects", "mutants"),
    rename("", "resting", "parked"),
    rename("attempts.exhausted", "end", "terminal"),
    rename("consumption", "in_hand", "in_flight"),
    rename("consumption", "ownerless", "orphaned_attempts"),
    rename("consumption", "rests", "paused_modes"),
    rename("dependencies.*.queues.*", "in_hand", "in_flight"),
    rename("dependencies.*.queues.*", "put", "insert"),
    rename(
        "dependencies.*.queues.*.dead_letter",
        "setbacks",
        "extra_receives",
    ),
    rename("limits", "hidden", "visibility"),
    rename("limits", "linger", "observe"),
    rename("limits", "quiet", "idle"),
    rename("messages", "recognise", "correlate"),
    rename("mutants.environment.*", "${defect}", "${mutant}"),
    rename("mutants.named.*", "what", "description"),
    rename("mutants.named.*.environment.*", "${defect}", "${mutant}"),
    rename("stages.*", "fleet", "global"),
    rename("stages.*", "makes", "creates"),
    rename("terminal.*", "of", "subscriber"),
    rename("terminal.*", "reads", "expected"),
    rename("totals.*", "claim", "reported"),
    rename("totals.*", "witness", "observed"),
];

/// Steps. `old` is a regular expression and `new` is its replacement. The entries are applied in
/// order, each to the result of the previous one.
///
/// The scope is an example of the old spelling, which the tests run. An entry applies to the text
/// after the keyword. If `new` contains ` | `, it applies to the cells of a table row instead.
pub const STEPS: &[Rename] = &[
    rename(
        "When the delay of M1 is over",
        r"^the delay of (\S+) is over$",
        "the delay of ${1} expires",
    ),
    rename(
        "When the deduplication of M1 is over",
        r"^the deduplication of (\S+) is over$",
        "the deduplication window of ${1} expires",
    ),
    rename(
        r#"Given the worker outlasts the visibility before "update jobs" of M1 once"#,
        r"^(the \S+) outlasts the visibility before ",
        "${1} exceeds the visibility timeout before ",
    ),
    rename(
        "Given the worker is refused with 503 at read of M1 once",
        r"^(the \S+) is refused with ",
        "${1} gets error ",
    ),
    rename(
        "Given the worker finds its entry refused with InternalError at deleted of M1 once",
        r"^(the \S+) finds its entry refused with ",
        "${1} has its batch entry rejected with ",
    ),
    rename(
        "Given the worker is heard twice at read of M1 once",
        r"^(the \S+) is heard twice ",
        "${1} sends a duplicate request ",
    ),
    rename(
        r#"Given the worker is heard again 2s after "DeleteMessage" of M1 once"#,
        r"^(the \S+) is heard again ",
        "${1} replays its request ",
    ),
    rename(
        r#"Given the worker is told falsely that all is done at "DeleteMessage" of M1 once"#,
        r"^(the \S+) is told falsely that all is done at ",
        "${1} gets a fake success reply to ",
    ),
    rename(
        r#"Given the worker gets one letter wrong at "update jobs" of M1 once"#,
        r"^(the \S+) gets one letter wrong at ",
        "${1} sends a corrupted request at ",
    ),
    rename(
        r#"Given the worker goes on to ask at "ReceiveMessage" of any message every time"#,
        r"^(the \S+) goes on to ask at ",
        "${1} keeps polling at ",
    ),
    rename(
        r#"Given the worker hides too long at "ReceiveMessage" of M1 once"#,
        r"^(the \S+) hides too long at ",
        "${1} sets an excessive visibility timeout at ",
    ),
    rename(
        r#"Given the worker is answered 1s before "commit of update jobs" of M1 once"#,
        r"^(the \S+) is answered (.+) before ",
        "${1} gets a success reply ${2} before ",
    ),
    rename(
        "Given the worker is killed at processing of M1 once, if it gets there",
        r", if it gets there$",
        ", if reached",
    ),
    rename(
        "Given the worker is killed at processing of M1 on time 1",
        r" on time ((?:\d*[02-9])?1)(,|$)",
        " the ${1}st time${2}",
    ),
    rename(
        "Given the worker is killed at processing of M1 on time 2",
        r" on time ((?:\d*[02-9])?2)(,|$)",
        " the ${1}nd time${2}",
    ),
    rename(
        "Given the worker is killed at processing of M1 on time 3",
        r" on time ((?:\d*[02-9])?3)(,|$)",
        " the ${1}rd time${2}",
    ),
    rename(
        "Given the worker is killed at processing of M1 on time 12",
        r" on time (\d+)(,|$)",
        " the ${1}th time${2}",
    ),
    rename(
        "When the held worker goes on",
        r"^(the held \S+|the \S+) goes on$",
        "${1} resumes",
    ),
    rename(
        "When all faults are over",
        r"^all faults are over$",
        "all faults are cleared",
    ),
    rename(
        "When the client submits M1 and gets no answer",
        r"^(the client submits .+) and gets no answer$",
        "${1} and gets no response",
    ),
    rename(
        "When the client submits M1 until it is told its job",
        r"^(the client submits \S+) until it is told its job$",
        "${1} until it gets a job ID",
    ),
    rename(
        "When the client submits M1 with its members in another order",
        r"^(the client submits \S+) with its members in another order$",
        "${1} with its JSON fields reordered",
    ),
    rename(
        "When the client submits M2 under the key of M1",
        r"^(the client submits \S+) under the key of ",
        "${1} with the idempotency key of ",
    ),
    rename(
        "Then every answer names the same job",
        r"^every answer names the same job$",
        "every response has the same job ID",
    ),
    rename(
        "Then M1 is that job",
        r"^(\S+) is that job$",
        "the response has the job ID of ${1}",
    ),
    rename(
        "Then the client was answered 422",
        r"^the client was answered (\S+)$",
        "the response status is ${1}",
    ),
    rename(
        "Then no answer was a server error",
        r"^no answer was a server error$",
        "no response was a server error",
    ),
    rename(
        r#"When consumption has become "paused""#,
        r"^consumption has become ",
        "consumption becomes ",
    ),
    rename(
        "Then nothing more happens over 20 calls of the worker",
        r"^nothing more happens over ",
        "nothing happens during the next ",
    ),
    rename(
        "Then at most 20 % of the last 50 messages that ended are quarantined",
        r"^at most (\S+) % of the last (\S+) messages that ended ",
        "at most ${1}% of the last ${2} finished messages ",
    ),
    rename(
        "Then the most that the worker had in hand was 1",
        r"^the most that the (\S+) had in hand(.*) was 1$",
        "the ${1} had a peak of 1 message in flight${2}",
    ),
    rename(
        "Then the most that the worker had in hand between read and deleted was 5",
        r"^the most that the (\S+) had in hand(.*) was (\S+)$",
        "the ${1} had a peak of ${3} messages in flight${2}",
    ),
    rename(
        "Given databases hand out large numbers",
        r"^databases hand out large numbers$",
        "database sequences start at a high offset",
    ),
    rename(
        "Then this is durable\n| queue queue/jobs | 0 |",
        r"^this is durable$",
        "the durable state is",
    ),
    rename(
        "When a copy of M1 is put on the queue jobs",
        r"^a copy of (\S+) is put on ",
        "a duplicate of ${1} is put on ",
    ),
    rename(
        "When the worker stands still for good",
        r"^(the .+) stands still for good$",
        "${1} is suspended permanently",
    ),
    rename(
        "Given M1 carries a poison content",
        r"^(M\d.*) (carry|carries) an? (.+) content$",
        "${1} ${2} ${3} content",
    ),
    rename(
        "Then the stored content of M1 is exactly its content",
        r"^(the .+) is exactly its content$",
        "${1} equals the submitted content",
    ),
    rename(
        "Then the stored body of M1 is exactly what the queue delivered",
        r"^(the .+) is exactly what the queue delivered$",
        "${1} equals the delivered body",
    ),
    rename(
        r#"Then the operator is told "cause""#,
        r"^the operator is told ",
        "the command output contains ",
    ),
    rename(
        "When the queue swallows everything",
        r"^(the \S+) swallows everything$",
        "${1} drops all traffic",
    ),
    rename(
        "When the partner answers 503",
        r"^(the \S+) answers ",
        "${1} responds with ",
    ),
    rename(
        "When the partner performs and closes",
        r"^(the \S+) performs and closes$",
        "${1} applies requests but drops the connection",
    ),
    rename(
        "When the partner performs and hangs",
        r"^(the \S+) performs and hangs$",
        "${1} applies requests but does not respond",
    ),
    rename(
        "When the partner performs and answers 502",
        r"^(the \S+) performs and answers ",
        "${1} applies requests but responds with ",
    ),
    rename(
        "Given the database has a server of its own",
        r"^(the \S+) has a server of its own$",
        "${1} has a dedicated server",
    ),
    rename(
        "When the database is well again",
        r"^(the \S+) is well again$",
        "${1} recovers",
    ),
    rename(
        "When the worker is cut off from everything",
        r"^(the \S+) is cut off from everything$",
        "${1} is partitioned",
    ),
    rename(
        "When the worker is reached again",
        r"^(the \S+) is reached again$",
        "the partition of ${1} heals",
    ),
    rename(
        "Then the worker died 3 times by itself",
        r"^(the \S+) died (.+ times?) by itself$",
        "${1} crashed ${2}",
    ),
    rename(
        "Then the worker received nothing after it got SIGTERM",
        r"^(the \S+) received nothing after it got ",
        "${1} stopped polling after ",
    ),
    rename(
        "Then no receipt was touched after it was deleted or released",
        r"^no receipt was touched after it was deleted or released$",
        "no receipt handle was used after a delete or release",
    ),
    rename(
        "Then the preflight had nothing to warn of",
        r"^the preflight had nothing to warn of$",
        "the preflight had no warnings",
    ),
    rename(
        "When everything is quiet",
        r"^everything is quiet$",
        "the system is idle",
    ),
    rename(
        "Then M1 ended as completed",
        r"^(M\d.*) ended as ",
        "${1} finished as ",
    ),
    rename(
        "When the visibility of copy 2 of M1 ends",
        r"^the visibility of copy ",
        "the visibility of queue message ",
    ),
    rename(
        "When the visibility of M1 ends",
        r"^the visibility of (.+?) ends( at |$)",
        "the visibility timeout of ${1} expires${2}",
    ),
    rename(
        "Then the visibility of M1 was extended 2 times",
        r"^the visibility of (\S+ (?:was|has been) extended )",
        "the visibility timeout of ${1}",
    ),
    rename(
        "Then partner-sent of M1 carried its job id as key",
        r"^(.+) carried its job id as ",
        "${1} captured the job ID as ",
    ),
    rename(
        "Then M1 passed received not before 1s after released",
        r"^(M\d.*) not before (.+) after ",
        "${1} no sooner than ${2} after ",
    ),
    rename(
        "When M1 has passed processing",
        r"^(M\d.*?) passed ",
        "${1} reached ",
    ),
    rename(
        "Then M1 passes committed within 10s",
        r"^(M\d.*?) passes ",
        "${1} reaches ",
    ),
    rename(
        "Then M1 did not pass accepted after marked",
        r"^(M\d.*?) pass ",
        "${1} reach ",
    ),
    rename(
        "Given the worker is held at processing of M1 until M2 has passed committed",
        r"^(the .+ until \S+ has) passed ",
        "${1} reached ",
    ),
    rename(
        "Then received was passed 4 times",
        r"^(.+?) was passed (with |.+ times?$)",
        "${1} was reached ${2}",
    ),
    rename(
        "When the queue hangs\n| if | it gets there |",
        r"^if \| it gets there$",
        "optional | true",
    ),
    rename(
        "When the queue hangs\n| from | processing of M1 |\n| of | who passes it |",
        r"^of \| who passes it$",
        "of | triggering process",
    ),
    rename(
        "Then M1 has 1 outside requests",
        r"^(\S+ has .+) outside request(s?)$",
        "${1} external request${2}",
    ),
    rename(
        "Then M1 has 1 outside repetitions",
        r"^(\S+ has .+) outside repetitions$",
        "${1} external repeats",
    ),
    rename(
        "Then the totals are\n| outside requests + completed | 1 |",
        r"(^|\+ )outside requests((?: \+ [^|]*)?) \| ",
        "${1}external requests${2} | ",
    ),
    rename(
        "Then the totals are\n| outside repetitions | 1 |",
        r"(^|\+ )outside repetitions((?: \+ [^|]*)?) \| ",
        "${1}external repeats${2} | ",
    ),
];
