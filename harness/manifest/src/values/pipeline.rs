//! Parses decoding pipelines such as `$.Message | json | $.job`. A pipeline extracts an ID from a
//! body, header or attribute.

use std::fmt;

use super::json_path::{JsonPathError, PathStep, format_json_path, parse_json_path};
use crate::suggestion::nearest;

/// A sequence of decoding and selection steps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pipeline(pub Vec<PipelineStep>);

/// One step of a [`Pipeline`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PipelineStep {
    /// Applies a JSON path. `$` selects the step's whole input.
    Select(Vec<PathStep>),
    /// Decodes standard or URL-safe base64, with or without padding.
    Base64,
    /// Parses a string as JSON.
    Json,
    Gzip,
    Zlib,
    /// Parses a URL-encoded form.
    Form,
}

/// The names of all decoders.
pub const DECODERS: &[&str] = &["base64", "json", "gzip", "zlib", "form"];

/// The error returned when a pipeline is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PipelineError {
    #[error("`|` needs a JSON path or a decoder on each side")]
    Empty,
    #[error("unknown decoder `{written}`")]
    Unknown {
        written: String,
        /// The most similar decoder name.
        nearest: Option<String>,
    },
    #[error("`{part}` is not a valid JSON path: {error}")]
    JsonPath { part: String, error: JsonPathError },
    #[error("cannot apply `{path}` to the bytes that `{decoder}` returns")]
    NotJson { path: String, decoder: String },
    #[error("cannot apply `{path}` to a string")]
    Text { path: String },
    #[error("cannot apply `{decoder}` to the fields that `form` returns")]
    Table { decoder: String },
}

impl Pipeline {
    /// Parses the steps that follow a header or attribute name.
    pub(crate) fn parse_tail(parts: &[&str]) -> Result<Self, PipelineError> {
        let steps = parts.iter().map(|part| PipelineStep::parse(part));
        let pipeline = Self(steps.collect::<Result<_, _>>()?);
        if let Some(PipelineStep::Select(path)) = pipeline.0.first() {
            let path = format_json_path(path);
            return Err(PipelineError::Text { path });
        }
        pipeline.validate()
    }

    /// Parses a pipeline that starts with a JSON path.
    pub(crate) fn parse(parts: &[&str]) -> Result<Self, PipelineError> {
        let first = parts.first().copied().unwrap_or_default();
        let path = parse_json_path(first).map_err(|error| PipelineError::JsonPath {
            part: first.to_owned(),
            error,
        })?;
        let mut steps = vec![PipelineStep::Select(path)];
        for part in &parts[1..] {
            steps.push(PipelineStep::parse(part)?);
        }
        Self(steps).validate()
    }

    fn validate(self) -> Result<Self, PipelineError> {
        for pair in self.0.windows(2) {
            match pair {
                [before, PipelineStep::Select(path)] if before.returns_bytes() => {
                    return Err(PipelineError::NotJson {
                        path: format_json_path(path),
                        decoder: before.to_string(),
                    });
                }
                [PipelineStep::Form, decoder] if !matches!(decoder, PipelineStep::Select(_)) => {
                    return Err(PipelineError::Table {
                        decoder: decoder.to_string(),
                    });
                }
                _ => {}
            }
        }
        Ok(self)
    }

    /// Returns whether the pipeline contains `[*]`.
    pub fn has_wildcard(&self) -> bool {
        self.0.iter().any(
            |step| matches!(step, PipelineStep::Select(path) if path.contains(&PathStep::Each)),
        )
    }
}

/// Splits a pipeline at each `|` that is not inside quotes.
pub(crate) fn split_pipeline(text: &str) -> Result<Vec<&str>, PipelineError> {
    let mut parts = Vec::new();
    let mut start = 0;
    let mut quote = None;
    for (at, character) in text.char_indices() {
        match (quote, character) {
            (None, '\'' | '"') => quote = Some(character),
            (Some(open), _) if open == character => quote = None,
            (None, '|') => {
                parts.push(text[start..at].trim());
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.push(text[start..].trim());
    if parts.len() > 1 && parts.iter().any(|part| part.is_empty()) {
        return Err(PipelineError::Empty);
    }
    Ok(parts)
}

impl PipelineStep {
    fn parse(part: &str) -> Result<Self, PipelineError> {
        if part.starts_with('$') {
            return match parse_json_path(part) {
                Ok(path) => Ok(Self::Select(path)),
                Err(error) => Err(PipelineError::JsonPath {
                    part: part.to_owned(),
                    error,
                }),
            };
        }
        Ok(match part {
            "base64" => Self::Base64,
            "json" => Self::Json,
            "gzip" => Self::Gzip,
            "zlib" => Self::Zlib,
            "form" => Self::Form,
            _ => {
                return Err(PipelineError::Unknown {
                    written: part.to_owned(),
                    nearest: nearest(part, DECODERS.iter().copied()),
                });
            }
        })
    }

    fn returns_bytes(&self) -> bool {
        matches!(self, Self::Base64 | Self::Gzip | Self::Zlib)
    }
}

impl fmt::Display for PipelineStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Select(path) => return f.write_str(&format_json_path(path)),
            Self::Base64 => "base64",
            Self::Json => "json",
            Self::Gzip => "gzip",
            Self::Zlib => "zlib",
            Self::Form => "form",
        })
    }
}

impl fmt::Display for Pipeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, step) in self.0.iter().enumerate() {
            let bar = if index == 0 { "" } else { " | " };
            write!(f, "{bar}{step}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Pipeline, PipelineError> {
        Pipeline::parse(&split_pipeline(text)?)
    }

    #[test]
    fn pipeline_round_trips() {
        for text in [
            "$.job",
            "$.Message | json | $.job",
            "$ | base64 | json | $.headers.id",
            "$ | base64 | gzip | json | $.jobs[*].id",
            "$['a|b'] | base64",
            "$ | form | $.job",
        ] {
            assert_eq!(parse(text).unwrap().to_string(), text);
        }
        assert!(parse("$.jobs[*]").unwrap().has_wildcard());
    }

    #[test]
    fn rejects_invalid_pipelines() {
        assert_eq!(parse("$.a | | json"), Err(PipelineError::Empty));
        assert_eq!(parse("$.a |"), Err(PipelineError::Empty));
        assert!(matches!(
            parse("$.a | jsn | $.b"),
            Err(PipelineError::Unknown { nearest: Some(nearest), .. }) if nearest == "json"
        ));
        assert!(matches!(
            parse("$ | base64 | $.b"),
            Err(PipelineError::NotJson { .. })
        ));
        assert!(matches!(
            parse("$ | form | base64"),
            Err(PipelineError::Table { .. })
        ));
        assert!(matches!(
            parse("id | json"),
            Err(PipelineError::JsonPath {
                error: JsonPathError::NoRoot,
                ..
            })
        ));
        assert!(matches!(
            Pipeline::parse_tail(&["$.id"]),
            Err(PipelineError::Text { .. })
        ));
    }
}
