//! Derives a pattern from the values that one leaf has in several runs. The pattern is as narrow as
//! those values allow: only the words that differ become wildcards.

use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

use regex::{Captures, Regex};
use rehearsal_core::redact::{MASK_PATTERN, MIN_ID_LETTERS, redactor};
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::{Rfc2822, Rfc3339};

use super::item::{Period, text};

const ISO_TIME: &str =
    r"(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d)(:\d\d(?:\.\d+)?)?(?: ?(Z|UTC|[+-]\d\d(?::?\d\d)?))?";
const URL_TIME: &str =
    r"\d{4}-\d\d-\d\d(?:T|\+|%20)\d\d(?:%3[Aa]\d\d){2}(?:\.\d+)?(?:Z|(?:%2[Bb]|-)\d\d%3[Aa]\d\d)?";
const HTTP_TIME: &str = r"\w{3}, \d\d? \w{3} \d{4} \d\d:\d\d:\d\d (?:GMT|[+-]\d{4})";
const UUID: &str = r"[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}";
/// Describes a time that has no offset from the clock.
pub(super) const NOW: &str = "<now>";

/// One character as a URL or a string literal escapes it. It is not part of the word after it.
const ESCAPE: &str = r"%[[:xdigit:]]{2}|\\u[[:xdigit:]]{4}|\\[nrt]";

/// Matches the word at the start of a text: an escape, a time, a UUID, a number or a run of letters
/// and digits.
static WORD: LazyLock<Regex> = LazyLock::new(|| {
    let word = format!(
        r"(?-u)^(?:{ESCAPE}|{ISO_TIME}|{URL_TIME}|{HTTP_TIME}|{UUID}|\d\d:\d\d:\d\d(?:\.\d+)?|\d+\.\d+\b|[[:alnum:]]+)"
    );
    Regex::new(&word).expect("the regex is valid")
});
/// Matches the mask of a secret. A recording has it in place of the value, so it counts as one word.
static MASK: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(MASK_PATTERN).expect("the regex is valid"));
/// Matches a time as Python and Log4j write it, with a comma before the milliseconds. Without the last
/// character, the number could be the next column of a CSV file.
static LOG_TIME: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?-u)^(\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d,\d{3})[\]: ]")
        .expect("the regex is valid")
});
static ISO: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(&format!("(?-u)^{ISO_TIME}$")).expect("the regex is valid"));
/// Matches a time without separators, such as `20270105T042318Z` or `20270105042318`.
static COMPACT_TIME: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?-u)^(20\d\d)([01]\d)([0-3]\d)T?(\d\d)(\d\d)(\d\d)(?:\.?\d+)?Z?$")
        .expect("the regex is valid")
});
/// Matches a salted hash in the format of `crypt`, such as `$2b$10$…`. Its `.` and `/` are random.
static PASSWORD_HASH: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?-u)^[\w{}]*\$[\w$=,./+-]+\$[[:alnum:]./+=]{22,}$").expect("the regex is valid")
});

/// A number counts as a Unix timestamp if it is within this many seconds of the present.
const MAX_EPOCH_DISTANCE: f64 = 10.0 * 365.0 * 86_400.0;
/// Allows for timestamps that are rounded to whole seconds.
const ROUNDING: f64 = 1.0;
/// A shorter generated value can equal an unrelated one by chance.
const MIN_DISTINCTIVE_LEN: usize = 5;

/// A range of distances between two times, in seconds.
type Offset = RangeInclusive<f64>;

/// The values that a leaf may have.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Pattern {
    Exact(Value),
    /// A text or number that consists of these parts.
    Parts(Vec<Part>),
    /// Any value, including null.
    Any,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Part {
    Literal(String),
    Time {
        /// The offset from the run's clock, in seconds. It is a range, because the value may have
        /// been written at any moment of the run.
        offset: Offset,
        /// The result of [`epoch_unit`].
        unit: Option<u32>,
    },
    /// A generated value.
    Variable(Variable),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Variable {
    alphabet: Alphabet,
    min_len: usize,
    max_len: usize,
    /// Whether a sample was masked, so that the lengths are not known.
    is_masked: bool,
    /// Variables with the same name had the same value in the fault-free runs, so they must have
    /// the same value in a test too.
    pub(super) name: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Alphabet {
    Number,
    /// Letters, digits and the punctuation of Base64.
    Id,
    Any,
}

/// The names of variables, each with the text that it matched.
pub(super) type Bindings<'p> = Vec<(&'p str, String)>;

impl Pattern {
    /// Derives a pattern from the leaf's value in each run. `samples` must not be empty.
    pub(super) fn derive(samples: &[(&Value, &Period)]) -> Self {
        let (first, _) = samples[0];
        if samples.iter().all(|(value, _)| *value == first) {
            return Self::Exact(first.clone());
        }
        if samples.iter().any(|(value, _)| value.is_null()) {
            return Self::Any;
        }
        let texts: Vec<String> = samples.iter().map(|(value, _)| text(value)).collect();
        let is_opaque = texts
            .iter()
            .all(|text| is_base64(text) || PASSWORD_HASH.is_match(text));
        let split = |(text, (value, _)): (_, &(&Value, _))| match value {
            Value::Number(_) => vec![text],
            // One byte more or less shifts the rest, so parts that are equal here need not stay so.
            _ if is_opaque => vec![text],
            _ => words(text),
        };
        let texts = texts.iter().map(String::as_str);
        let words: Vec<Vec<&str>> = texts.zip(samples).map(split).collect();
        let periods: Vec<&Period> = samples.iter().map(|(_, period)| *period).collect();
        let parts = align(&words).into_iter();
        Self::Parts(
            parts
                .map(|column| Part::derive(&column, &periods))
                .collect(),
        )
    }

    /// Returns a pattern in which every word of `value` that contains a digit is a wildcard.
    pub(super) fn without_numbers(value: &Value) -> Self {
        let text = text(value);
        if !has_digit(&text) {
            return Self::Exact(value.clone());
        }
        let part = |word: &str| {
            if has_digit(word) {
                Part::Variable(Variable::unnamed(&[word.to_owned()]))
            } else {
                Part::Literal(word.to_owned())
            }
        };
        Self::Parts(words(&text).into_iter().map(part).collect())
    }

    /// Returns the values of the named variables if `value` matches. `period` is the run from which
    /// `value` comes.
    pub(super) fn matches(&self, value: &Value, period: &Period) -> Option<Bindings<'_>> {
        match self {
            Self::Exact(expected) => (expected == value).then(Vec::new),
            Self::Any => Some(Vec::new()),
            Self::Parts(_) if value.is_null() => None,
            Self::Parts(parts) => match_parts(parts, &text(value), period),
        }
    }

    pub(super) fn parts_mut(&mut self) -> &mut [Part] {
        match self {
            Self::Parts(parts) => parts,
            _ => &mut [],
        }
    }

    /// Returns whether the only varying parts are times.
    pub(super) fn is_time(&self) -> bool {
        let is_variable = |part: &Part| matches!(part, Part::Variable(_));
        matches!(self, Self::Parts(parts) if !parts.iter().any(is_variable))
    }

    /// Returns whether the value is a time that was in the future when it was written.
    pub(super) fn is_future(&self) -> bool {
        let is_ahead =
            |part: &Part| matches!(part, Part::Time { offset, .. } if *offset.start() > 0.0);
        matches!(self, Self::Parts(parts) if parts.iter().any(is_ahead))
    }

    /// Formats the pattern, such as `"order-<generated>"`.
    pub(super) fn describe(&self) -> String {
        let describe = |part: &Part| match part {
            Part::Literal(text) => text.clone(),
            Part::Variable(_) => "<generated>".to_owned(),
            Part::Time { offset, .. } if offset.contains(&0.0) => NOW.to_owned(),
            Part::Time { offset, .. } => {
                format!("<now {:+.0} s>", offset.start().midpoint(*offset.end()))
            }
        };
        match self {
            Self::Exact(value) => value.to_string(),
            Self::Any => "<any>".to_owned(),
            Self::Parts(parts) if parts.len() == 1 => describe(&parts[0]),
            Self::Parts(parts) => format!("{:?}", parts.iter().map(describe).collect::<String>()),
        }
    }
}

impl Part {
    /// Derives a part from its text in each run. It is a literal if all texts are equal, a time if
    /// one offset from the clock fits every run, and otherwise a variable.
    fn derive(column: &[String], periods: &[&Period]) -> Self {
        if column.iter().all(|text| *text == column[0]) {
            return Self::Literal(column[0].clone());
        }
        let offsets = column.iter().zip(periods);
        let offsets: Option<Vec<Offset>> = offsets.map(|(text, run)| offset(text, run)).collect();
        let common = offsets.and_then(|offsets| offsets.into_iter().reduce(intersect));
        if let Some(offset) = common.filter(|offset| !offset.is_empty()) {
            let unit = epoch_unit(&column[0], periods[0].end());
            return Self::Time { offset, unit };
        }
        // A variable is named after its value, so that equal values in different leaves are linked.
        // A short value can be equal by chance, so its name has its text from every run.
        let name = match bare_id(&column[0]) {
            id if id.len() >= MIN_DISTINCTIVE_LEN => id.to_owned(),
            _ => column.join(" "),
        };
        let is_distinctive = column.iter().any(|text| text.len() > 1);
        Self::Variable(Variable {
            name: is_distinctive.then_some(name),
            min_len: min_len(column),
            ..Variable::unnamed(column)
        })
    }

    /// Returns the lengths in bytes with which this part matches the start of `text`.
    fn lengths(&self, text: &str, period: &Period) -> Option<RangeInclusive<usize>> {
        let len = match self {
            Self::Literal(literal) => text.starts_with(literal).then_some(literal.len())?,
            Self::Time {
                offset: expected,
                unit,
            } => {
                let word = first_word(text)?;
                let common = intersect(offset(word.as_str(), period)?, expected.clone());
                let has_unit = epoch_unit(word.as_str(), period.end()) == *unit;
                let time = parse_time(word.as_str(), period.end())?;
                // The offset gives the moments at which the value can have been written. They must
                // be in the run, and not all in a stretch in which the system did no work.
                let is_possible = !common.is_empty()
                    && !period.was_silent(&(time - common.end()..=time - common.start()));
                (has_unit && is_possible).then_some(word.end())?
            }
            Self::Variable(variable) => {
                let (longest, has_mask) = variable.alphabet.span(text);
                let is_secret = variable.is_masked || mask_length(text).is_some();
                if has_mask && is_secret {
                    return Some(1..=longest);
                }
                if variable.is_masked {
                    // A value that is too plain for a mask can be generated too, but a word is a placeholder.
                    let word = text.bytes().take_while(u8::is_ascii_lowercase).count();
                    return Some(MIN_DISTINCTIVE_LEN.max(word + 1)..=longest);
                }
                let longest = longest.min(variable.max_len);
                // Zeros alone are a placeholder, such as the nil UUID.
                let zeros = text.len() - text.trim_start_matches(['0', '-']).len();
                let shortest = match variable.min_len {
                    len @ MIN_DISTINCTIVE_LEN.. => len.max(zeros + 1),
                    len => len,
                };
                return Some(shortest..=longest);
            }
        };
        Some(len..=len)
    }

    /// Turns a time or a named variable into a plain wildcard.
    pub(super) fn loosen(&mut self) {
        match self {
            Self::Literal(_) => {}
            Self::Variable(variable) => {
                (variable.name, variable.min_len) = (None, 1);
                if std::mem::take(&mut variable.is_masked) {
                    variable.max_len = usize::MAX;
                }
            }
            Self::Time { offset, .. } => *offset = f64::NEG_INFINITY..=f64::INFINITY,
        }
    }
}

impl Variable {
    fn unnamed(samples: &[String]) -> Self {
        let fits = |alphabet: &Alphabet| {
            let mut samples = samples.iter();
            samples.all(|sample| alphabet.span(sample).0 == sample.len())
        };
        let is_number = samples.iter().all(|sample| sample.parse::<f64>().is_ok());
        let alphabet = [Alphabet::Number, Alphabet::Id]
            .into_iter()
            .skip(usize::from(!is_number))
            .find(fits)
            .unwrap_or(Alphabet::Any);
        // The limit keeps a generated ID from matching two such IDs in a row.
        let max_len = match samples.iter().map(String::len).max().unwrap_or_default() {
            len @ 8.. if alphabet != Alphabet::Number => 2 * len - 1,
            _ => usize::MAX,
        };
        Self {
            alphabet,
            min_len: 1,
            max_len,
            is_masked: samples.iter().any(|sample| MASK.is_match(sample)),
            name: None,
        }
    }
}

impl Alphabet {
    /// Returns the length of the longest start of `text` in this alphabet, and whether a mask is part of it.
    fn span(self, text: &str) -> (usize, bool) {
        let mut rest = text;
        let mut has_mask = false;
        loop {
            rest = rest.trim_start_matches(|c| c != '*' && self.contains(c));
            if let Some(length) = mask_length(rest).filter(|_| self != Self::Number) {
                has_mask = true;
                rest = &rest[length..];
            } else if let Some(after) = rest.strip_prefix('*').filter(|_| self.contains('*')) {
                rest = after;
            } else {
                return (text.len() - rest.len(), has_mask);
            }
        }
    }

    fn contains(self, c: char) -> bool {
        match self {
            Self::Number => c.is_ascii_digit() || ".-e".contains(c),
            Self::Id => c.is_ascii_alphanumeric() || "-_+/=".contains(c),
            Self::Any => true,
        }
    }
}

/// Returns whether `text` is data in Base64, with or without line breaks.
fn is_base64(text: &str) -> bool {
    /// A shorter text is an ID or a digest, whose length does not vary.
    const MIN_LEN: usize = 100;
    /// Base64 has a `+`, a `/` or a line break every 22 characters on average. A path or a list of
    /// words has them far more often.
    const MIN_WORD_LEN: usize = 12;
    let body = text.trim_end().trim_end_matches('=');
    let words = body.lines().flat_map(|line| line.split(['+', '/']));
    body.len() >= MIN_LEN.max(MIN_WORD_LEN * words.clone().count())
        && text.lines().map(str::len).sum::<usize>() % 4 == 0
        && words
            .flat_map(str::bytes)
            .all(|byte| byte.is_ascii_alphanumeric())
}

/// Returns the shortest length that a generated value can have. The limit keeps it from matching a
/// placeholder, such as `pending` or `0`.
fn min_len(samples: &[String]) -> usize {
    let shortest = samples.iter().map(String::len).min().unwrap_or_default();
    let is_integer = |text: &String| text.bytes().all(|byte| byte.is_ascii_digit());
    if samples.iter().all(|sample| sample.parse::<f64>().is_ok()) {
        let is_large = shortest >= MIN_DISTINCTIVE_LEN && samples.iter().all(is_integer);
        if is_large { 3 } else { 1 }
    } else if samples.iter().all(|sample| sample.len() == shortest) {
        // An ID of a fixed size can still lose its leading zeros.
        (shortest * 3 / 4).max(1)
    } else {
        (shortest / 2).max(1)
    }
}

/// Splits the runs' texts into corresponding pieces. Returns one column per piece, which holds the
/// text of that piece in each run.
fn align(runs: &[Vec<&str>]) -> Vec<Vec<String>> {
    let shortest = runs.iter().map(Vec::len).min().unwrap_or_default();
    let column = |word: &dyn Fn(&Vec<&str>) -> String| runs.iter().map(word).collect::<Vec<_>>();
    let is_constant = |column: &Vec<String>| column.iter().all(|text| *text == column[0]);
    let leading: Vec<_> = (0..shortest)
        .map(|index| column(&|run| run[index].to_owned()))
        .collect();
    let is_word = |text: &String| {
        text.starts_with(|c: char| c.is_ascii_alphanumeric()) || mask_length(text).is_some()
    };
    let is_aligned = |column: &Vec<String>| is_constant(column) || column.iter().all(is_word);
    if runs.iter().all(|run| run.len() == shortest) && leading.iter().all(is_aligned) {
        return join_tokens(&leading);
    }
    // Random text can contain punctuation, so only a common start and end can be relied on.
    let mut columns: Vec<_> = leading.into_iter().take_while(is_constant).collect();
    let start = columns.len();
    let trailing =
        (1..=shortest - start).map(|back| column(&|run| run[run.len() - back].to_owned()));
    let trailing: Vec<_> = trailing.take_while(is_constant).collect();
    columns.push(column(&|run| {
        run[start..run.len() - trailing.len()].concat()
    }));
    columns.extend(trailing.into_iter().rev());
    columns
}

/// Joins the columns of a random token that has `-` or `_` in every run by chance, as URL-safe Base64 can. Its
/// length is fixed, but those characters are at other places.
fn join_tokens(columns: &[Vec<String>]) -> Vec<Vec<String>> {
    let varies = |column: &Vec<String>| column.iter().any(|text| *text != column[0]);
    let is_separator = |column: &Vec<String>| column.iter().all(|text| text == "-" || text == "_");
    let has_one_length =
        |column: &[String]| column.iter().all(|text| text.len() == column[0].len());
    let mut joined = Vec::new();
    let mut rest = columns;
    while let Some((first, later)) = rest.split_first() {
        let pairs = later.as_chunks().0.iter();
        let more = pairs.take_while(|[separator, word]| {
            varies(first) && is_separator(separator) && varies(word)
        });
        let (token, after) = rest.split_at(1 + 2 * more.count());
        let text_of = |run: usize| token.iter().map(|column| column[run].as_str()).collect();
        let whole: Vec<String> = (0..first.len()).map(text_of).collect();
        if has_one_length(&whole) && !token.iter().all(|column| has_one_length(column)) {
            joined.push(whole);
        } else {
            joined.extend_from_slice(token);
        }
        rest = after;
    }
    joined
}

/// Matches `text` against `parts`, and prefers the longest value for each variable. A text can have
/// thousands of parts, so this uses neither recursion nor unbounded backtracking.
fn match_parts<'p>(parts: &'p [Part], text: &str, period: &Period) -> Option<Bindings<'p>> {
    // The start of each matched part, with the lengths that have not been tried for it.
    let mut path: Vec<(usize, RangeInclusive<usize>)> = Vec::new();
    let mut visited = HashSet::new();
    let mut start = 0;
    while path.len() < parts.len() || start < text.len() {
        if let Some(part) = parts.get(path.len())
            && let Some(rest) = text.get(start..)
            && visited.insert((path.len(), start))
            && let Some(lengths) = part.lengths(rest, period)
        {
            path.push((start, lengths));
        }
        // Try the next shorter length of the last part. If it has none left, go back one part.
        start = loop {
            let (start, lengths) = path.last_mut()?;
            match lengths.next_back() {
                Some(len) => break *start + len,
                None => drop(path.pop()),
            }
        };
    }
    let starts = || path.iter().map(|(start, _)| *start);
    let values = starts().zip(starts().skip(1).chain([text.len()]));
    let bindings = parts.iter().zip(values).filter_map(|(part, (start, end))| {
        let Part::Variable(variable) = part else {
            return None;
        };
        Some((
            variable.name.as_deref()?,
            bare_id(&text[start..end]).to_owned(),
        ))
    });
    Some(bindings.collect())
}

/// Returns a serial number without its prefix and padding, such as `701002` for `INV0000701002`.
/// Returns a mask without its name, and any other word unchanged.
pub(super) fn bare_id(word: &str) -> &str {
    if mask_length(word) == Some(word.len()) {
        return word.rsplit('#').next().unwrap_or(word);
    }
    let digits = word.trim_start_matches(|c: char| c.is_ascii_alphabetic());
    let number = digits.trim_start_matches('0');
    if number.len() >= MIN_DISTINCTIVE_LEN && number.bytes().all(|byte| byte.is_ascii_digit()) {
        number
    } else {
        word
    }
}

/// Returns the length of the mask at the start of `text`.
fn mask_length(text: &str) -> Option<usize> {
    let mask = text.starts_with("***(").then(|| MASK.find(text))??;
    (mask.start() == 0).then(|| mask.end())
}

fn first_word(text: &str) -> Option<regex::Match<'_>> {
    let word = WORD.find(text)?;
    let time = text[word.end()..]
        .starts_with(',')
        .then(|| LOG_TIME.captures(text)?.get(1));
    time.flatten().or(Some(word))
}

/// Splits a text into words and single characters.
pub(super) fn words(mut text: &str) -> Vec<&str> {
    let mut words = Vec::new();
    while let Some(first) = text.chars().next() {
        let may_be_word = first.is_ascii_alphanumeric() || matches!(first, '%' | '\\');
        let word = may_be_word.then(|| first_word(text));
        let len = word.flatten().map(|word| word.end());
        let len = len
            .or_else(|| mask_length(text))
            .unwrap_or(first.len_utf8());
        words.push(&text[..len]);
        text = &text[len..];
    }
    words
}

/// Replaces each run of ID characters that looks generated with `*`.
pub(crate) fn skeleton(text: &str) -> String {
    static ID: LazyLock<Regex> = LazyLock::new(|| {
        let id = format!(r"(?-u)[\w-]*\d[\w-]*|[[:alpha:]]{{{MIN_ID_LETTERS},}}");
        Regex::new(&format!("({MASK_PATTERN})|{id}")).expect("the regex is valid")
    });
    // A mask has a digit if its value looks generated.
    let replace = |found: &Captures<'_>| match found.get(1).map(|mask| mask.as_str()) {
        Some(mask) if !has_digit(bare_id(mask)) => mask.to_owned(),
        _ => "*".to_owned(),
    };
    ID.replace_all(text, replace).into_owned()
}

/// Returns a text of an accepted file as a run would write it now. An earlier release may have kept a secret
/// in it, or the outline of a mask.
pub(crate) fn with_current_masks(text: &str) -> String {
    static OUTLINE: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\*\*\*\([[:word:].*-]*#\*\)").expect("the regex is valid"));
    redactor()
        .stable(&OUTLINE.replace_all(text, "*"))
        .into_owned()
}

fn has_digit(text: &str) -> bool {
    text.contains(|c: char| c.is_ascii_digit())
}

fn intersect(one: Offset, other: Offset) -> Offset {
    let (start, end) = one.into_inner();
    let (other_start, other_end) = other.into_inner();
    start.max(other_start)..=end.min(other_end)
}

/// Returns the possible distances between the time `word` and the moment when it was written.
fn offset(word: &str, run: &Period) -> Option<Offset> {
    let time = parse_time(word, run.end())?;
    Some(time - run.end() - ROUNDING..=time - run.start() + ROUNDING)
}

/// If `word` is a Unix timestamp, returns the number of its units in a second.
fn epoch_unit(word: &str, now: f64) -> Option<u32> {
    let number = word.parse::<f64>().ok()?;
    let mut units = [1, 1_000, 1_000_000, 1_000_000_000].into_iter();
    units.find(|unit| (number / f64::from(*unit) - now).abs() < MAX_EPOCH_DISTANCE)
}

/// Parses a date with a time of day, or a Unix timestamp in any unit. Returns Unix seconds.
pub fn parse_time(word: &str, now: f64) -> Option<f64> {
    if COMPACT_TIME.is_match(word) {
        return parse_time(&COMPACT_TIME.replace(word, "$1-$2-$3 $4:$5:$6"), now);
    }
    if let Ok(number) = word.parse::<f64>() {
        return Some(number / f64::from(epoch_unit(word, now)?));
    }
    if let Some((seconds, fraction)) = word
        .split_once(',')
        .filter(|(start, _)| ISO.is_match(start))
    {
        return parse_time(&format!("{seconds}.{fraction}"), now);
    }
    let decoded = word
        .contains('%')
        .then(|| rehearsal_core::url::decode(&word.replace('+', " ")));
    let time = match ISO.captures(decoded.as_deref().unwrap_or(word)) {
        Some(iso) => {
            let part = |index, default| iso.get(index).map_or(default, |group| group.as_str());
            // RFC 3339 needs `+01:00` in place of `+01` or `+0100`.
            let zone = match part(4, "Z") {
                "Z" | "UTC" => "Z".to_owned(),
                zone if zone.len() == 3 => format!("{zone}:00"),
                zone => format!("{}:{}", &zone[..3], &zone[zone.len() - 2..]),
            };
            let text = format!("{}T{}{}{zone}", part(1, ""), part(2, ""), part(3, ":00"));
            OffsetDateTime::parse(&text, &Rfc3339)
        }
        None => OffsetDateTime::parse(word, &Rfc2822),
    };
    Some((time.ok()? - OffsetDateTime::UNIX_EPOCH).as_seconds_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_separator_that_moves_is_part_of_its_token() {
        let columns = |texts: [&str; 2]| align(&texts.map(words)).len();
        assert_eq!(columns(["a_Qx-7hKw2p.zip", "a_mB4tz-Lc9.zip"]), 5);
        assert_eq!(columns(["a_Qx7h-Kw2p.zip", "a_mB4t-zLc9.zip"]), 7);
    }

    #[test]
    fn the_milliseconds_of_a_log_belong_to_its_time() {
        let time = "1970-01-01 00:00:01,250";
        assert_eq!(words(&format!("[{time}]")), ["[", time, "]"]);
        assert_eq!(parse_time(time, 0.0), Some(1.25));
        assert_eq!(words(time), ["1970-01-01 00:00:01", ",", "250"]);
    }

    #[test]
    fn a_recording_has_the_same_addresses_as_the_live_run() {
        for secret in ["Value1", "OnlyLetters", "OnlyLettersButManyOfThem"] {
            let redactor = rehearsal_core::redact::Redactor::default();
            redactor.guess_variable("S3_TOKEN", secret);
            let live = format!("chat/hooks/{secret}");
            let address = |text: &str| redactor.stable(&skeleton(text)).into_owned();
            assert_eq!(address(&redactor.text(&live)), address(&live));
        }
        assert_eq!(with_current_masks("chat/***(A_TOKEN#*)"), "chat/*");
    }
}
