//! Suggests step definitions that are similar to an undefined step.
//!
//! Similarity measures how many words a step shares with a definition. Rare words count more than
//! common ones. A name from the manifest counts as a match for the corresponding parameter. For
//! example, the name of a stage matches `{stage}`. A definition can also list synonyms (see
//! [`StepDefinition::with_synonyms`](crate::StepDefinition::with_synonyms)).

use std::collections::BTreeMap;

use super::definition::Step;
use super::parameter::Parameters;
use crate::scenario::StepKind;

/// Definitions with a lower similarity are not suggested.
const MIN_SIMILARITY: f64 = 0.3;

/// The factor that lowers a definition's score if it needs a different keyword (`Given`, `When` or
/// `Then`).
const WRONG_KIND_FACTOR: f64 = 0.8;

const MAX_SUGGESTIONS: usize = 3;

/// How much a name from the manifest counts toward the similarity. An uncommon word counts about
/// the same.
const NAME_WEIGHT: f64 = 1.5;

/// How much a number, a duration or a list of messages counts toward the similarity.
const VALUE_WEIGHT: f64 = 0.7;

/// A word or a value in a step or an expression.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Token {
    Word(String),
    /// A value, with the parameter types that it could belong to.
    Value(Vec<String>),
}

/// Returns the most similar expressions with their scores from 0 to 1, best match first.
pub(crate) fn nearest<'v, W>(
    steps: &'v [Step<W>],
    names: &Parameters,
    (kind, text): (StepKind, &str),
) -> Vec<(f64, &'v str)> {
    let weights = Weights::new(steps);
    let actual = tokens(names, text);
    let mut scored: Vec<(f64, &str)> = steps
        .iter()
        .map(|step| {
            let score = |pattern| {
                weights.similarity(&tokenize_expression(pattern), &step.synonyms, &actual)
            };
            let expressions = std::iter::once(&step.expression).chain(&step.aliases);
            let best = expressions
                .map(|pattern| score(pattern))
                .fold(0.0, f64::max);
            let kind_factor = if step.allows(kind) {
                1.0
            } else {
                WRONG_KIND_FACTOR
            };
            (best * kind_factor, step.expression.as_str())
        })
        .filter(|(similarity, _)| *similarity >= MIN_SIMILARITY)
        .collect();
    scored.sort_by(|(left, _), (right, _)| right.total_cmp(left));
    let best = scored.first().map_or(0.0, |(similarity, _)| *similarity);
    scored
        .into_iter()
        .take_while(|(similarity, _)| *similarity >= best * 0.7)
        .take(MAX_SUGGESTIONS)
        .collect()
}

/// Returns whether an expression consists only of parameters and very common words such as "the".
pub(crate) fn is_catch_all(expression: &str) -> bool {
    tokenize_expression(expression).iter().all(|tokens| {
        tokens.iter().all(|token| match token {
            Token::Word(word) => is_stop_word(word),
            Token::Value(_) => true,
        })
    })
}

/// Word weights, based on how many definitions each word appears in.
struct Weights {
    step_count: f64,
    frequency: BTreeMap<String, f64>,
}

impl Weights {
    fn new<W>(steps: &[Step<W>]) -> Self {
        let mut frequency: BTreeMap<String, f64> = BTreeMap::new();
        for step in steps {
            let mut words: Vec<String> = tokenize_expression(&step.expression)
                .into_iter()
                .flatten()
                .filter_map(|token| match token {
                    Token::Word(word) => Some(word),
                    Token::Value(_) => None,
                })
                .collect();
            words.sort_unstable();
            words.dedup();
            for word in words {
                *frequency.entry(word).or_default() += 1.0;
            }
        }
        #[expect(
            clippy::cast_precision_loss,
            reason = "there are only a few hundred steps"
        )]
        let step_count = steps.len().max(2) as f64;
        Self {
            step_count,
            frequency,
        }
    }

    fn weight(&self, token: &Token) -> f64 {
        match token {
            Token::Word(word) if is_stop_word(word) => 0.1,
            Token::Word(word) => {
                let frequency = self.frequency.get(word).copied().unwrap_or(1.0);
                // The weight is 1 for a word that appears in every definition, and 2 for a word
                // that appears in only one.
                1.0 + (self.step_count / frequency).ln() / self.step_count.ln()
            }
            Token::Value(kinds) if kinds.iter().any(|kind| is_literal_kind(kind)) => VALUE_WEIGHT,
            Token::Value(_) => NAME_WEIGHT,
        }
    }

    /// Returns the similarity between an expression (`pattern`) and a step (`actual`), from 0 to 1.
    fn similarity(&self, pattern: &[Vec<Token>], synonyms: &[String], actual: &[Token]) -> f64 {
        let mut rest: Vec<&Token> = actual.iter().collect();
        let (mut shared, mut missing) = (0.0, 0.0);
        for options in pattern {
            let weights = options.iter().map(|token| self.weight(token));
            let weight = weights.fold(0.0, f64::max);
            let is_match =
                |actual: &&Token| options.iter().any(|option| tokens_match(option, actual));
            match rest.iter().position(is_match) {
                Some(position) => {
                    rest.remove(position);
                    shared += weight;
                }
                None => missing += weight,
            }
        }
        let is_synonym = |token: &Token| match token {
            Token::Word(word) => synonyms.iter().any(|synonym| stem(synonym) == *word),
            Token::Value(_) => false,
        };
        let (synonym_tokens, extra): (Vec<&Token>, Vec<&Token>) =
            rest.into_iter().partition(|token| is_synonym(token));
        let weight = |tokens: Vec<&Token>| -> f64 {
            tokens.into_iter().map(|token| self.weight(token)).sum()
        };
        let synonym_weight = weight(synonym_tokens);
        shared += synonym_weight;
        // `missing` covers words that are only in the expression, and `extra` covers words that are
        // only in the step. A synonym in the step makes up for a missing word. Missing words count
        // half as much as extra words, because users often omit details.
        let missing = (missing - synonym_weight).max(0.0) / 2.0;
        let total = 2.0 * shared + missing + weight(extra);
        if total > 0.0 {
            2.0 * shared / total
        } else {
            0.0
        }
    }
}

fn tokens_match(pattern: &Token, actual: &Token) -> bool {
    match (pattern, actual) {
        (Token::Word(pattern), Token::Word(actual)) => {
            pattern == actual || pattern.len() > 3 && strsim::jaro_winkler(pattern, actual) > 0.92
        }
        (Token::Value(pattern), Token::Value(actual)) => {
            pattern.iter().any(|kind| actual.contains(kind))
        }
        _ => false,
    }
}

/// Splits an expression into tokens. Each word becomes a list of alternatives, so `comes/is`
/// becomes a list of two tokens.
fn tokenize_expression(expression: &str) -> Vec<Vec<Token>> {
    expression
        .split_whitespace()
        .map(|word| {
            if let Some((_, parameter)) = word.split_once('{') {
                let kind = parameter.split('}').next().unwrap_or_default();
                return vec![value(kind)];
            }
            // `time(s)` matches `time` and `times`, which have the same stem.
            let plain = word.replace("(s)", "s");
            plain.split('/').filter_map(self::word).collect()
        })
        .filter(|options: &Vec<Token>| !options.is_empty())
        .collect()
}

/// Tokenizes the text of a step.
fn tokens(names: &Parameters, text: &str) -> Vec<Token> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let mut tokens = Vec::new();
    let mut rest = words.as_slice();
    while let [first, ..] = rest {
        if let Some((length, kinds)) = name_at(names, rest) {
            tokens.push(Token::Value(kinds));
            rest = &rest[length..];
            continue;
        }
        tokens.extend(plain_value(first).or_else(|| word(first)));
        rest = &rest[1..];
    }
    tokens
}

/// Finds the longest known name at the start of `words`. Returns its length in words and the
/// parameter types that accept it.
fn name_at(names: &Parameters, words: &[&str]) -> Option<(usize, Vec<String>)> {
    let longest = words.len().min(6);
    (1..=longest).rev().find_map(|length| {
        let candidate = words[..length].join(" ");
        let candidate = candidate.trim_matches(|c: char| !c.is_alphanumeric() && c != ')');
        let kinds: Vec<String> = names
            .all()
            .filter(|(kind, known)| {
                let is_exact = known.iter().any(|name| name == candidate);
                let instance = || {
                    let (role, number) = candidate.rsplit_once('-').unwrap_or_default();
                    number.parse::<u32>().is_ok() && known.iter().any(|name| name == role)
                };
                is_exact || *kind == "process" && instance()
            })
            .map(|(kind, _)| kind.to_owned())
            .collect();
        (!kinds.is_empty()).then_some((length, kinds))
    })
}

fn value(kind: &str) -> Token {
    let kind = match kind {
        "message" | "target" => "messages",
        "float" => "int",
        kind => kind,
    };
    Token::Value(vec![kind.to_owned()])
}

fn plain_value(word: &str) -> Option<Token> {
    let word = word.trim_matches([',', '.', ';']);
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if word.strip_prefix('M').is_some_and(digits) {
        Some(value("messages"))
    } else if digits(word) {
        Some(value("int"))
    } else if rehearsal_core::duration::parse(word).is_ok() {
        Some(value("duration"))
    } else if word.starts_with("SIG") && word.len() > 3 {
        Some(value("signal"))
    } else if word.starts_with(['"', '\'']) {
        Some(value("string"))
    } else {
        None
    }
}

fn word(word: &str) -> Option<Token> {
    let word = word.trim_matches(|c: char| !c.is_alphanumeric() && c != '%');
    (!word.is_empty()).then(|| Token::Word(stem(word)))
}

/// Removes tense and plural suffixes from a word.
pub fn stem(word: &str) -> String {
    let word = word.to_lowercase();
    let irregular = [
        ("died", "die"),
        ("dies", "die"),
        ("has", "have"),
        ("was", "be"),
        ("were", "be"),
        ("is", "be"),
        ("are", "be"),
        ("sent", "send"),
        ("got", "get"),
        ("gets", "get"),
        ("ran", "run"),
        ("lost", "lose"),
        ("stopped", "stop"),
    ];
    if let Some((_, stem)) = irregular.iter().find(|(from, _)| *from == word) {
        return (*stem).to_owned();
    }
    for ending in ["ing", "ed", "es", "s"] {
        if let Some(stem) = word.strip_suffix(ending)
            && stem.len() >= 3
        {
            return stem.trim_end_matches('e').to_owned();
        }
    }
    word.trim_end_matches('e').to_owned()
}

/// Returns whether a word is too common to carry meaning. `word` and the entries of `STOP_WORDS`
/// have been shortened by [`stem`], so "the" appears as `th`.
fn is_stop_word(word: &str) -> bool {
    const STOP_WORDS: [&str; 24] = [
        "th", "a", "an", "of", "be", "have", "to", "at", "by", "in", "for", "and", "it", "its",
        "that", "this", "with", "from", "on", "once", "all", "som", "i", "do",
    ];
    STOP_WORDS.contains(&word)
}

fn is_literal_kind(kind: &str) -> bool {
    matches!(
        kind,
        "messages" | "int" | "string" | "word" | "times" | "duration"
    )
}
