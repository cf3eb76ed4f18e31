//! Strings with `${…}` placeholders.
//!
//! Templates are parsed when the manifest is loaded, and rendered when a process starts or a
//! message is submitted.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::Value;

/// A string with placeholders such as `${database.url}` or `${setting.attempt limit}`. `$$` is a
/// literal dollar sign.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template {
    pub parts: Vec<TemplatePart>,
}

/// A piece of a [`Template`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TemplatePart {
    Text(String),
    /// The name between the braces, such as `database.url`.
    Placeholder(String),
}

/// A function that returns a placeholder's value, or `None` if it is not available.
pub type Lookup<'l> = dyn Fn(&str) -> Option<String> + 'l;

/// The error returned when a template cannot be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    #[error("unclosed `${{`")]
    Unclosed,
    #[error("empty placeholder `${{}}`")]
    Empty,
    /// A `$` that is not followed by `$` or `{`.
    #[error("unescaped `$`")]
    LoneDollar,
}

/// The error returned when a placeholder has no value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown placeholder `${{{name}}}`")]
pub struct UnknownPlaceholder {
    /// The name between the braces.
    pub name: String,
}

/// The error returned when a JSON body cannot be rendered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    #[error(transparent)]
    Placeholder(#[from] UnknownPlaceholder),
    /// A string is not a valid template. This cannot happen for a validated manifest.
    #[error("invalid string `{text}` in a JSON body: {error}")]
    Template { text: String, error: TemplateError },
}

impl Template {
    /// Creates a template without placeholders.
    pub fn literal(text: impl Into<String>) -> Self {
        Self {
            parts: vec![TemplatePart::Text(text.into())],
        }
    }

    /// Parses a template.
    pub fn parse(text: &str) -> Result<Self, TemplateError> {
        let mut parts = Vec::new();
        let mut literal = String::new();
        let mut rest = text;
        while let Some(at) = rest.find('$') {
            literal.push_str(&rest[..at]);
            rest = &rest[at + 1..];
            if let Some(after) = rest.strip_prefix('$') {
                literal.push('$');
                rest = after;
            } else if let Some(inside) = rest.strip_prefix('{') {
                let (name, after) = inside.split_once('}').ok_or(TemplateError::Unclosed)?;
                let name = name.trim();
                if name.is_empty() {
                    return Err(TemplateError::Empty);
                }
                if name.contains("${") {
                    return Err(TemplateError::Unclosed);
                }
                if !literal.is_empty() {
                    parts.push(TemplatePart::Text(std::mem::take(&mut literal)));
                }
                parts.push(TemplatePart::Placeholder(name.to_owned()));
                rest = after;
            } else {
                return Err(TemplateError::LoneDollar);
            }
        }
        literal.push_str(rest);
        if !literal.is_empty() {
            parts.push(TemplatePart::Text(literal));
        }
        Ok(Self { parts })
    }

    /// Returns the names of the placeholders, in order.
    pub fn placeholders(&self) -> impl Iterator<Item = &str> {
        self.parts.iter().filter_map(|part| match part {
            TemplatePart::Placeholder(name) => Some(name.as_str()),
            TemplatePart::Text(_) => None,
        })
    }

    /// Substitutes all placeholders.
    pub fn render(&self, lookup: &Lookup<'_>) -> Result<String, UnknownPlaceholder> {
        let mut text = String::new();
        for part in &self.parts {
            match part {
                TemplatePart::Text(literal) => text.push_str(literal),
                TemplatePart::Placeholder(name) => match lookup(name) {
                    Some(value) => text.push_str(&value),
                    None => return Err(UnknownPlaceholder { name: name.clone() }),
                },
            }
        }
        Ok(text)
    }
}

impl fmt::Display for Template {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for part in &self.parts {
            match part {
                TemplatePart::Text(text) => f.write_str(&text.replace('$', "$$"))?,
                TemplatePart::Placeholder(name) => write!(f, "${{{name}}}")?,
            }
        }
        Ok(())
    }
}

/// Substitutes the placeholders in each value of a map, such as a map of environment variables or
/// headers.
pub fn render_table(
    table: &BTreeMap<String, Template>,
    lookup: &Lookup<'_>,
) -> Result<BTreeMap<String, String>, UnknownPlaceholder> {
    table
        .iter()
        .map(|(name, value)| Ok((name.clone(), value.render(lookup)?)))
        .collect()
}

/// Substitutes the placeholders in every string value of a JSON tree. Object keys are not changed.
pub fn render_json(value: &Value, lookup: &Lookup<'_>) -> Result<Value, BodyError> {
    Ok(match value {
        Value::String(text) => {
            let template = Template::parse(text).map_err(|error| BodyError::Template {
                text: text.clone(),
                error,
            })?;
            Value::String(template.render(lookup)?)
        }
        Value::Array(items) => Value::Array(
            items
                .iter()
                .map(|item| render_json(item, lookup))
                .collect::<Result<_, _>>()?,
        ),
        Value::Object(members) => Value::Object(
            members
                .iter()
                .map(|(name, member)| Ok((name.clone(), render_json(member, lookup)?)))
                .collect::<Result<_, BodyError>>()?,
        ),
        other => other.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    fn lookup(name: &str) -> Option<String> {
        match name {
            "port" => Some("8081".to_owned()),
            "setting.attempt limit" => Some("3".to_owned()),
            _ => None,
        }
    }

    #[test]
    fn renders_placeholders_and_escapes() {
        let template = Template::parse("$$${port}/${setting.attempt limit}$$").unwrap();
        assert_eq!(template.render(&lookup).unwrap(), "$8081/3$");
        let names: Vec<_> = template.placeholders().collect();
        assert_eq!(names, ["port", "setting.attempt limit"]);
    }

    #[test]
    fn reports_unknown_placeholder() {
        let error = Template::parse("${host}")
            .unwrap()
            .render(&lookup)
            .unwrap_err();
        assert_eq!(error.name, "host");
    }

    #[test]
    fn rejects_invalid_templates() {
        assert_eq!(Template::parse("${port"), Err(TemplateError::Unclosed));
        assert_eq!(Template::parse("${port ${x}"), Err(TemplateError::Unclosed));
        assert_eq!(Template::parse("${ }"), Err(TemplateError::Empty));
        assert_eq!(Template::parse("$HOME"), Err(TemplateError::LoneDollar));
    }

    #[test]
    fn renders_nested_json_strings() {
        let body = json!({ "a": ["${port}", 1], "b": { "c": "x" }, "${port}": null });
        let rendered = render_json(&body, &lookup).unwrap();
        assert_eq!(
            rendered,
            json!({ "a": ["8081", 1], "b": { "c": "x" }, "${port}": null })
        );
        assert!(render_json(&json!("$"), &lookup).is_err());
    }

    proptest! {
        #[test]
        fn template_round_trips(text in "[a-z${} .]{0,30}") {
            if let Ok(template) = Template::parse(&text) {
                let printed = template.to_string();
                prop_assert_eq!(Template::parse(&printed).unwrap(), template);
            }
        }

        #[test]
        fn escaped_text_renders_unchanged(text in "\\PC*") {
            let template = Template::parse(&text.replace('$', "$$")).unwrap();
            prop_assert_eq!(template.render(&|_| None).unwrap(), text);
        }
    }
}
