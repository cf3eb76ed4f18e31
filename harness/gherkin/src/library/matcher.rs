//! Compiles a step expression to regular expressions and extracts its values from step text.

use std::collections::{HashMap, HashSet};
use std::sync::OnceLock;

use cucumber_expressions::expand::IntoRegexCharIter as _;
use cucumber_expressions::{Expression, SingleExpression, Spanned};
use regex::{Regex, RegexBuilder};

use super::arguments::Arguments;
use super::definition::Step;
use super::lookup::Lookup;
use super::parameter::{Parameter, Parameters, Value};

/// The size limit for a compiled pattern, in bytes. It is high because a pattern can list many names
/// from the manifest.
const SIZE_LIMIT: usize = 1 << 30;

/// A regular expression that is compiled on first use.
///
/// A run uses only a few of the library's patterns. Compiling all of them takes seconds in an
/// unoptimized build.
pub(super) struct LazyPattern {
    pub(super) text: String,
    compiled: OnceLock<Regex>,
}

impl LazyPattern {
    #[cfg(test)]
    pub(super) fn is_compiled(&self) -> bool {
        self.compiled.get().is_some()
    }

    fn regex(&self) -> &Regex {
        self.compiled.get_or_init(|| {
            let regex = RegexBuilder::new(&self.text).size_limit(SIZE_LIMIT).build();
            regex.expect("the parts of the pattern were validated when the matcher was created")
        })
    }
}

/// Checks the syntax of a pattern, which is much faster than compiling it.
fn validate(pattern: &str) -> Result<(), String> {
    let parsed = regex_syntax::parse(pattern);
    parsed.map(drop).map_err(|error| error.to_string())
}

/// A Bloom filter of the words between the spaces of a text.
///
/// Every step is tested against hundreds of matchers. Searching it for the words of each one would
/// take seconds for a large suite in an unoptimized build.
#[derive(Clone, Copy)]
pub(super) struct WordFilter(u128);

impl WordFilter {
    pub(super) fn of_text(text: &str) -> Self {
        Self::of_words(text.split(' '))
    }

    /// Includes only the literal words that touch no parameter and no optional text.
    fn of_expression(expression: &Expression<Spanned<'_>>) -> Self {
        let groups = expression.split(|part| matches!(part, SingleExpression::Whitespaces(_)));
        Self::of_words(groups.filter_map(|group| match group {
            [part] => literal_word(part),
            _ => None,
        }))
    }

    fn of_words<'a>(words: impl Iterator<Item = &'a str>) -> Self {
        let hash = |word: &str| {
            word.bytes()
                .fold(0, |hash, byte| (hash * 31 + u32::from(byte)) % 127)
        };
        Self(words.fold(0, |bits, word| bits | (1 << hash(word))))
    }

    pub(super) fn includes(self, other: Self) -> bool {
        other.0 & !self.0 == 0
    }
}

/// The compiled form of one expression or alias.
pub(super) struct Matcher {
    pub(super) step: usize,
    pub(super) expression: String,
    pub(super) parameters: Vec<Parameter>,
    /// The index of the capture group for each parameter. An entry is `None` if this matcher is for
    /// an alias that omits the parameter.
    groups: Vec<Option<usize>>,
    /// Words that every matching text contains. They rule out most matchers without compiling them.
    words: Vec<String>,
    /// A subset of the filter of every matching text.
    pub(super) filter: WordFilter,
    /// The pattern in which each parameter matches only the values of its type.
    pub(super) strict: LazyPattern,
    /// The pattern in which most parameters match any text. It finds the step that has an invalid
    /// value, so that the error can name that value.
    pub(super) lenient: LazyPattern,
    /// The length of the expression, not counting parameters such as `{int}`.
    pub(super) literal_len: usize,
    custom: bool,
}

impl Matcher {
    /// Validates `expression`. `valid_types` holds the parameter types that were already validated.
    pub(super) fn compile<W>(
        step: usize,
        expression: &str,
        definition: &Step<W>,
        parameter_types: &Parameters,
        valid_types: &mut HashSet<&'static str>,
    ) -> Result<Self, String> {
        let parsed = Expression::parse(expression).map_err(|error| error.to_string())?;
        let declared = parse_parameters(&parsed, parameter_types)?;
        // The rest of the pattern is generated and escaped, so only these parts can be invalid.
        for parameter in &declared {
            if let Parameter::Pattern(it) = parameter
                && !valid_types.contains(it.kind)
            {
                validate(&it.pattern)?;
                valid_types.insert(it.kind);
            }
        }
        let placeholder_len: usize = declared
            .iter()
            .map(|parameter| parameter.kind().len() + 2)
            .sum();
        // `expression` may be an alias. The handler takes its arguments in the order of the main
        // expression, so map the alias's capture groups to that order.
        let main = if expression == definition.expression {
            declared.clone()
        } else {
            let main = Expression::parse(&definition.expression).ok();
            main.and_then(|main| parse_parameters(&main, parameter_types).ok())
                .unwrap_or_default()
        };
        let (groups, parameters) = match align(&main, &declared) {
            Some(groups) => {
                let written = |(parameter, group): (Parameter, &Option<usize>)| {
                    group.map_or(parameter, |group| declared[group - 1].clone())
                };
                let parameters = main.into_iter().zip(&groups).map(written).collect();
                (groups, parameters)
            }
            None => ((1..=declared.len()).map(Some).collect(), declared),
        };
        let signatures = &definition.signatures;
        if let Some(mismatch) = signatures
            .iter()
            .find_map(|signature| signature.mismatch(&parameters))
        {
            return Err(mismatch);
        }
        let expand = |pattern: fn(&Parameter) -> String| {
            let patterns = parameters
                .iter()
                .map(|parameter| (parameter.kind().to_owned(), pattern(parameter)))
                .collect::<HashMap<_, _>>();
            let text = parsed.clone().with_parameters(&patterns);
            let text: Result<String, _> = text.into_regex_char_iter().collect();
            text.map_err(|error| error.to_string())
                .map(|text| LazyPattern {
                    text: allow_capital_article(text),
                    compiled: OnceLock::new(),
                })
        };
        let strict = expand(Parameter::strict_ignoring_case)?;
        let lenient = expand(Parameter::lenient)?;
        Ok(Self {
            step,
            expression: expression.to_owned(),
            words: required_words(&parsed),
            filter: WordFilter::of_expression(&parsed),
            strict,
            lenient,
            literal_len: expression.len().saturating_sub(placeholder_len),
            parameters,
            groups,
            custom: false,
        })
    }

    /// Creates the matcher for a step that was created with [`Step::custom`].
    pub(super) fn custom(step: usize, expression: &str, regex: &str) -> Result<Self, String> {
        validate(regex)?;
        let pattern = || LazyPattern {
            text: regex.to_owned(),
            compiled: OnceLock::new(),
        };
        Ok(Self {
            step,
            expression: expression.to_owned(),
            words: Vec::new(),
            filter: WordFilter(0),
            parameters: Vec::new(),
            groups: Vec::new(),
            strict: pattern(),
            lenient: pattern(),
            literal_len: expression.len(),
            custom: true,
        })
    }

    fn has_words(&self, text: &str) -> bool {
        self.words.iter().all(|word| text.contains(word.as_str()))
    }

    pub(super) fn is_match(&self, text: &str, pattern: &LazyPattern) -> bool {
        self.has_words(text) && pattern.regex().is_match(text)
    }

    pub(super) fn values(&self, text: &str, pattern: &LazyPattern) -> MatchResult {
        if !self.has_words(text) {
            return MatchResult::NoMatch;
        }
        let Some(captures) = pattern.regex().captures(text) else {
            return MatchResult::NoMatch;
        };
        if self.custom {
            return MatchResult::Valid(Arguments::custom());
        }
        let mut values: Vec<Value> = Vec::new();
        let mut invalid = Vec::new();
        for (parameter, group) in self.parameters.iter().zip(&self.groups) {
            let group = group.and_then(|group| captures.get(group));
            let found = group.map_or("", |group| group.as_str());
            match parameter.parse(found) {
                Ok(value) => values.push(value),
                Err(reason) => invalid.push(Lookup::InvalidValue {
                    kind: parameter.display_name().to_owned(),
                    text: found.to_owned(),
                    reason,
                    range: group.map_or(0..0, |group| group.range()),
                }),
            }
        }
        let count = invalid.len();
        match invalid.into_iter().next() {
            None => MatchResult::Valid(Arguments::new(values)),
            Some(first) => MatchResult::Invalid { count, first },
        }
    }
}

/// Makes a pattern that starts with `the` also accept `The`.
fn allow_capital_article(pattern: String) -> String {
    match pattern.strip_prefix("^the ") {
        Some(rest) => format!("^[Tt]he {rest}"),
        None => pattern,
    }
}

/// Returns the literal words of an expression, without optional text and alternatives.
fn required_words(expression: &Expression<Spanned<'_>>) -> Vec<String> {
    let words = expression.iter().filter_map(literal_word);
    words.map(str::to_owned).collect()
}

fn literal_word<'a>(part: &SingleExpression<Spanned<'a>>) -> Option<&'a str> {
    let SingleExpression::Text(text) = part else {
        return None;
    };
    // A step may start with `The`, and a backslash is not part of the text that it escapes.
    Some(*text.fragment()).filter(|word| *word != "the" && !word.contains('\\'))
}

fn parse_parameters(
    parsed: &Expression<Spanned<'_>>,
    parameter_types: &Parameters,
) -> Result<Vec<Parameter>, String> {
    let mut parameters = Vec::new();
    for part in parsed.iter() {
        if let SingleExpression::Parameter(parameter) = part {
            let kind = *parameter.input.fragment();
            let parameter = Parameter::resolve(kind, parameter_types)
                .ok_or_else(|| format!("unknown parameter type `{{{kind}}}`"))?;
            parameters.push(parameter);
        }
    }
    Ok(parameters)
}

/// Maps each parameter of the main expression to its capture group in an alias.
///
/// An alias may reorder the parameters. It may also omit a parameter that accepts the empty string.
/// Two types with the same display name are two ways to write one value, such as `2` and `twice`.
///
/// Returns `None` if the parameters differ in any other way. In that case, the handler receives the
/// values in the order in which they appear in the alias.
fn align(main: &[Parameter], alias: &[Parameter]) -> Option<Vec<Option<usize>>> {
    let mut unused: Vec<(&Parameter, usize)> = alias.iter().zip(1..).collect();
    let mut groups = Vec::new();
    for parameter in main {
        let is_same =
            |(other, _): &(&Parameter, usize)| other.display_name() == parameter.display_name();
        let index = unused.iter().position(is_same);
        if index.is_none() {
            parameter.parse("").ok()?;
        }
        groups.push(index.map(|index| unused.remove(index).1));
    }
    unused.is_empty().then_some(groups)
}

pub(super) enum MatchResult {
    NoMatch,
    Valid(Arguments),
    Invalid { count: usize, first: Lookup },
}

impl MatchResult {
    pub(super) fn into_lookup(self, step: usize) -> Lookup {
        match self {
            Self::Valid(arguments) => Lookup::Match { step, arguments },
            Self::Invalid { first, .. } => first,
            Self::NoMatch => Lookup::Undefined,
        }
    }
}
