//! What plain sentences mean: a pattern, and the lines to write instead. What stands behind
//! a `!` is remarked. Read from above: the first that fits is taken.
//!
//! In patterns `<D>` is a dependency, `<P>` a process, `<M>` messages, `<n>` a figure, `<t>` a
//! duration, `<S>` what may be a stage, `<E>` an end, `<at>` a moment of a message, `<rows>`
//! from when and until when. In answers `{D}` is what the manifest calls it.

mod faults;
mod messages;

use rehearsal_gherkin::StepKind;

pub(super) type Rule = (&'static [StepKind], &'static str, &'static str);

/// Pieces of patterns, each with its name. A later one may stand in an earlier one.
const PIECES: [(&str, &str); 8] = [
    (
        "<rows>",
        r"(?: for (?:about |some |at least )?<t>)?(?: (?P<side>until|while|when|during|as soon as|once|after|before|from)(?: it| is| the)* (?:<S> (?:of |on |for )?<M>|<M2> (?:is |was |has |been |being |passed |gets |reaches |reached )*<S2>))?",
    ),
    (
        "<at>",
        r"(?P<side>every time|each time|whenever|while|whilst|during|when|as|at|in|on|in the middle of|(?:just |right |shortly |immediately )?before|(?:just |right |shortly |immediately )?after|once)(?: it| is| it's| has| was| the| of| still)* (?:<S> (?:of |on |for |with )?<M>|<M2> (?:is |was |has |been |being |gets |passed |reaches )*<S2>)(?P<every>,? every time|,? always|,? each time)?",
    ),
    (
        "<dying>",
        r"(?:crashe?s?|dies?|exits?|fails?|goes down|is (?:killed|terminated|crashed|stopped hard|SIGKILLed|shot)|gets killed|panics?|segfaults?|is OOM[- ]killed|runs out of memory)(?: <n> times?)?",
    ),
    (
        "<down>",
        r"(?:(?:is|goes|becomes|was|stays) (?:down|unavailable|offline|unreachable|away|gone|dead|inaccessible|not (?:available|reachable|there|up))|goes away|disappears|fails|breaks down|has an outage|cannot be reached|is not (?:available|reachable|there|up)|refuses(?: all| every| new)? connections?|drops out|cannot be connected to)",
    ),
    (
        "<silent>",
        r"(?:times out|does not (?:respond|answer|reply|react)(?: any ?more| at all)?|stops (?:responding|answering|replying)|never (?:responds|answers|replies)|is (?:unresponsive|silent|not responding)|gives no (?:answer|reply|response)|drops (?:all |every )?(?:packets|requests?))",
    ),
    (
        "<well>",
        r"(?:comes? back(?: up| online| again)?|recovers?|is (?:back|up|available|reachable|restored|online|there|well|healthy|responsive|repaired)(?: again| up| online| up again)?|heals?|becomes (?:available|reachable)(?: again)?|returns(?: to normal)?|works again|responds again|answers again|goes up(?: again)?)",
    ),
    (
        "<slow>",
        r"(?:is (?:very |really |too )?(?:slow|slowed down|laggy|delayed|overloaded|under load)(?: to (?:respond|answer))?|responds slowly|answers slowly|slows down|has (?:high |a high )?latency|lags|becomes slow|gets slow)",
    ),
    (
        "<dlq>",
        r"(?:the |a |its )?(?:dead[- ]?letters?(?:[- ]queue)?|DLQ)",
    ),
];

/// What one noun or figure looks like, by its letter. A digit behind it, where a pattern has
/// several: what they stand for is the same.
const ATOMS: [(&str, &str, &str); 7] = [
    ("D", "(?:the |our |an? )?", r"[\w-]+(?: [\w-]+)?"),
    ("P", "(?:the |our |an? |all |both |every )?", r"[\w-]+"),
    ("S", "", r"[a-z][\w-]*"),
    ("E", "", r"[a-z][a-z -]*?"),
    ("n", "", r"\d+"),
    ("t", "", r"\d+(?:\.\d+)?(?:ms|s|m|h)"),
    ("M", "", r"M\d+(?: to M\d+)?(?:, M\d+)*(?: and M\d+)?"),
];

/// A pattern without names of pieces.
pub(super) fn spelled_out(pattern: &str) -> String {
    let mut spelled = pattern.to_owned();
    for (name, piece) in PIECES {
        spelled = spelled.replace(name, piece);
    }
    // A group that a pattern names itself is no piece.
    spelled = spelled.replace("(?P<", "(?P@");
    for (name, article, form) in ATOMS {
        for digit in ["", "2", "3"] {
            let group = format!("{article}(?P@{name}{digit}>{form})");
            spelled = spelled.replace(&format!("<{name}{digit}>"), &group);
        }
    }
    spelled.replace("(?P@", "(?P<")
}

const ANY: &[StepKind] = &[];
const LOST: &str = "!that nothing is lost is judged in every scenario, without being asked";
const TWICE: &str = "!that nothing ends twice, and that no outside write is repeated, is judged in every scenario, without being asked";

/// All rules, in the order in which they are tried.
pub(super) fn all() -> impl Iterator<Item = &'static Rule> {
    [INVARIANTS, faults::RULES, messages::RULES]
        .into_iter()
        .flatten()
}

/// What every scenario is judged by.
const INVARIANTS: &[Rule] = &[
    (
        ANY,
        r"(?:no|none of the|not 1|not a single) (?:messages?|jobs?|data)? ?(?:is|are|gets?|was|were|goes|has been) (?:ever )?(?:lost|missing|forgotten|dropped)",
        LOST,
    ),
    (
        ANY,
        r"(?:nothing|none|no (?:message|job)s?) (?:is|was|gets|went|goes|disappears?|vanishes) ?(?:ever )?(?:lost|missing|forgotten|dropped)?",
        LOST,
    ),
    (
        ANY,
        r"<M> (?:is not|is never|was never|never gets|does not get|are not) (?:lost|missing|dropped|forgotten)",
        LOST,
    ),
    (
        ANY,
        r"(?:nothing|none|no (?:message|job)s?|no [\w-]+) (?:is|was|are|were|gets|has been) (?:ever )?\w+ (?:2 times|again|more than 1 time|repeatedly)",
        TWICE,
    ),
    (
        ANY,
        r"(?:there (?:is|are) )?no (?:duplicates?|double \w+|repeated \w+|duplicate \w+)(?: .*)?",
        TWICE,
    ),
    (
        ANY,
        r"(?:every|each|all(?: the)?|no) (?:messages?|jobs?) (?:is|are|was|were) \w+ (?:1 time|at most 1 time|2 times)",
        TWICE,
    ),
    (
        ANY,
        r"<M> (?:is|was|are|were) (?:not|never) (?P<verb>\w+) (?:2 times|again|more than 1 time|repeatedly)",
        "{M} ended as {E}\n!that nothing ends twice, and that no outside write is repeated, is judged in every scenario, without being asked",
    ),
    (
        ANY,
        r"<M> (?:is|was|are|were) (?P<E>processed|handled|completed|done|executed|performed|finished) (?:1 time|at most 1 time)",
        "{M} ended as {E}\n!that it ends once, and that no outside write is repeated, is judged in every scenario, without being asked",
    ),
];
