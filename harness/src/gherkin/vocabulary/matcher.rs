//! One expression of a step as regular expressions, and the values that it finds in a sentence.

use cucumber_expressions::{Expression, SingleExpression};
use regex::Regex;

use super::arguments::Arguments;
use super::lookup::Found;
use super::parameter::{Parameter, Parameters, Value};
use super::signature::Signature;

/// One expression of one step, compiled.
pub(super) struct Matcher {
    pub(super) step: usize,
    pub(super) expression: String,
    pub(super) parameters: Vec<Parameter>,
    pub(super) strict: Regex,
    pub(super) lenient: Regex,
    /// How much of it is fixed text.
    pub(super) literal: usize,
}

impl Matcher {
    pub(super) fn compile(
        step: usize,
        expression: &str,
        signatures: &[Signature],
        names: &Parameters,
    ) -> Result<Self, String> {
        let parsed = Expression::parse(expression).map_err(|error| error.to_string())?;
        let mut parameters = Vec::new();
        for part in parsed.iter() {
            if let SingleExpression::Parameter(parameter) = part {
                let kind = *parameter.input.fragment();
                let parameter = Parameter::of(kind, names)
                    .ok_or_else(|| format!("there is no parameter `{{{kind}}}`"))?;
                parameters.push(parameter);
            }
        }
        if let Some(misfit) = signatures.iter().find_map(|it| it.misfit(&parameters)) {
            return Err(misfit);
        }
        let compile = |pattern: fn(&Parameter) -> String| {
            let patterns = parameters
                .iter()
                .map(|parameter| (parameter.kind().to_owned(), pattern(parameter)))
                .collect::<std::collections::HashMap<_, _>>();
            Expression::regex_with_parameters(expression, &patterns)
                .map_err(|error| error.to_string())
        };
        let strict = compile(Parameter::strict)?;
        let lenient = compile(Parameter::lenient)?;
        let fixed: usize = parameters.iter().map(|it| it.kind().len() + 2).sum();
        Ok(Self {
            step,
            expression: expression.to_owned(),
            strict,
            lenient,
            literal: expression.len().saturating_sub(fixed),
            parameters,
        })
    }

    pub(super) fn values(&self, text: &str, pattern: &Regex) -> Values {
        let Some(captures) = pattern.captures(text) else {
            return Values::No;
        };
        let mut values: Vec<Value> = Vec::new();
        let mut wrong = Vec::new();
        for (parameter, group) in self.parameters.iter().zip(1..) {
            let group = captures.get(group);
            let found = group.map_or("", |group| group.as_str());
            match parameter.read(found) {
                Ok(value) => values.push(value),
                Err(reason) => wrong.push(Found::WrongValue {
                    kind: parameter.called().to_owned(),
                    text: found.to_owned(),
                    reason,
                    within: group.map_or(0..0, |group| group.range()),
                }),
            }
        }
        let count = wrong.len();
        match wrong.into_iter().next() {
            None => Values::Right(Arguments::new(values)),
            Some(first) => Values::Wrong { count, first },
        }
    }
}

pub(super) enum Values {
    No,
    Right(Arguments),
    Wrong { count: usize, first: Found },
}

impl Values {
    pub(super) fn into_found(self, step: usize) -> Found {
        match self {
            Self::Right(arguments) => Found::One { step, arguments },
            Self::Wrong { first, .. } => first,
            Self::No => Found::None {
                nearest: Vec::new(),
                meant: None,
            },
        }
    }
}
