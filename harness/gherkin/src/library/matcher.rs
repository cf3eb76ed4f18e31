//! Compiles a step expression to regular expressions and extracts its values from step text.

use std::collections::HashMap;
use std::sync::OnceLock;

use cucumber_expressions::expand::IntoRegexCharIter as _;
use cucumber_expressions::{Expression, SingleExpression};
use regex::{Regex, RegexBuilder};

use super::arguments::Arguments;
use super::definition::Step;
use super::lookup::Lookup;
use super::parameter::{Parameter, Parameters, Value};

/// The size limit for compiled patterns, in bytes. It is high because one `RegexSet` holds hundreds
/// of patterns, and each pattern can list many names from the manifest.
pub(super) const SIZE_LIMIT: usize = 1 << 30;

/// A regular expression that is compiled on first use.
///
/// A run uses only a few of the library's patterns. Compiling all of them would take about 300 ms
/// and 30 MB.
pub(super) struct LazyPattern {
    pub(super) text: String,
    compiled: OnceLock<Regex>,
}

impl LazyPattern {
    pub(super) fn compile(&self) -> Result<Regex, regex::Error> {
        RegexBuilder::new(&self.text).size_limit(SIZE_LIMIT).build()
    }

    pub(super) fn regex(&self) -> &Regex {
        let compile = || {
            self.compile()
                .expect("the pattern should be valid because it compiled as part of the `RegexSet`")
        };
        self.compiled.get_or_init(compile)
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
    pub(super) strict: LazyPattern,
    pub(super) lenient: LazyPattern,
    /// The length of the expression, not counting parameters such as `{int}`.
    pub(super) literal_len: usize,
    custom: bool,
}

impl Matcher {
    pub(super) fn compile<W>(
        step: usize,
        expression: &str,
        definition: &Step<W>,
        parameter_types: &Parameters,
    ) -> Result<Self, String> {
        let parsed = Expression::parse(expression).map_err(|error| error.to_string())?;
        let declared = parse_parameters(expression, parameter_types)?;
        let placeholder_len: usize = declared.iter().map(|it| it.kind().len() + 2).sum();
        let main = parse_parameters(&definition.expression, parameter_types).unwrap_or_default();
        let (groups, parameters) = match align(&main, &declared) {
            Some(groups) => (groups, main),
            None => ((1..=declared.len()).map(Some).collect(), declared),
        };
        let signatures = &definition.signatures;
        if let Some(mismatch) = signatures.iter().find_map(|it| it.mismatch(&parameters)) {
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
            strict,
            lenient,
            literal_len: expression.len().saturating_sub(placeholder_len),
            parameters,
            groups,
            custom: false,
        })
    }

    /// Creates the matcher for a step that was created with [`Step::custom`].
    pub(super) fn custom(step: usize, expression: &str, regex: &str) -> Self {
        let pattern = || LazyPattern {
            text: regex.to_owned(),
            compiled: OnceLock::new(),
        };
        Self {
            step,
            expression: expression.to_owned(),
            parameters: Vec::new(),
            groups: Vec::new(),
            strict: pattern(),
            lenient: pattern(),
            literal_len: expression.len(),
            custom: true,
        }
    }

    pub(super) fn values(&self, text: &str, pattern: &LazyPattern) -> MatchResult {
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

fn parse_parameters(
    expression: &str,
    parameter_types: &Parameters,
) -> Result<Vec<Parameter>, String> {
    let parsed = Expression::parse(expression).map_err(|error| error.to_string())?;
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
///
/// Returns `None` if the parameters differ in any other way. In that case, the handler receives the
/// values in the order in which they appear in the alias.
fn align(main: &[Parameter], alias: &[Parameter]) -> Option<Vec<Option<usize>>> {
    let mut unused: Vec<(&Parameter, usize)> = alias.iter().zip(1..).collect();
    let mut groups = Vec::new();
    for parameter in main {
        let is_same = |(other, _): &(&Parameter, usize)| other.kind() == parameter.kind();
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
            Self::NoMatch => Lookup::Undefined {
                nearest: Vec::new(),
            },
        }
    }
}
