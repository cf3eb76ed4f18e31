//! Parses decoding pipelines such as `$.Message | json | $.job`, which extract an ID from content.

use std::fmt;

use super::json_path::{JsonPathFault, PathStep, parse_json_path, show_json_path};
use crate::suggestion::nearest;

/// A sequence of decoding and selection steps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pipeline(pub Vec<Reading>);

/// One step of a [`Pipeline`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reading {
    /// Applies a JSON path. `$` selects the whole content.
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
pub enum PipelineFault {
    #[error("`|` needs a step on each side")]
    Empty,
    #[error("unknown decoder `{written}`")]
    Unknown {
        written: String,
        /// The most similar decoder name.
        nearest: Option<String>,
    },
    #[error("`{part}` is not a valid JSON path: {error}")]
    JsonPath { part: String, error: JsonPathFault },
    #[error("cannot apply `{path}` to the bytes that `{decoder}` returns")]
    NotJson { path: String, decoder: String },
    #[error("cannot apply `{path}` to a string")]
    Text { path: String },
    #[error("cannot apply `{decoder}` to the fields that `form` returns")]
    Table { decoder: String },
}

impl Pipeline {
    /// Parses the steps that follow a header or attribute name.
    pub(crate) fn parse_tail(parts: &[&str]) -> Result<Self, PipelineFault> {
        let readings = parts.iter().map(|part| Reading::parse(part));
        let pipeline = Self(readings.collect::<Result<_, _>>()?);
        if let Some(Reading::Select(path)) = pipeline.0.first() {
            let path = show_json_path(path);
            return Err(PipelineFault::Text { path });
        }
        pipeline.checked()
    }

    /// Parses a pipeline that starts with a JSON path.
    pub(crate) fn parse(parts: &[&str]) -> Result<Self, PipelineFault> {
        let first = parts.first().copied().unwrap_or_default();
        let path = parse_json_path(first).map_err(|error| PipelineFault::JsonPath {
            part: first.to_owned(),
            error,
        })?;
        let mut readings = vec![Reading::Select(path)];
        for part in &parts[1..] {
            readings.push(Reading::parse(part)?);
        }
        Self(readings).checked()
    }

    fn checked(self) -> Result<Self, PipelineFault> {
        for pair in self.0.windows(2) {
            match pair {
                [before, Reading::Select(path)] if before.leaves_bytes() => {
                    return Err(PipelineFault::NotJson {
                        path: show_json_path(path),
                        decoder: before.to_string(),
                    });
                }
                [Reading::Form, decoder] if !matches!(decoder, Reading::Select(_)) => {
                    return Err(PipelineFault::Table {
                        decoder: decoder.to_string(),
                    });
                }
                _ => {}
            }
        }
        Ok(self)
    }

    /// Returns whether the pipeline contains `[*]`.
    pub fn finds_several(&self) -> bool {
        self.0.iter().any(
            |reading| matches!(reading, Reading::Select(path) if path.contains(&PathStep::Each)),
        )
    }
}

/// Splits a pipeline at each `|` that is not inside quotes.
pub(crate) fn split_pipeline(text: &str) -> Result<Vec<&str>, PipelineFault> {
    let (mut parts, mut start, mut quote) = (Vec::new(), 0, None);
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
        return Err(PipelineFault::Empty);
    }
    Ok(parts)
}

impl Reading {
    fn parse(part: &str) -> Result<Self, PipelineFault> {
        if part.starts_with('$') {
            return match parse_json_path(part) {
                Ok(path) => Ok(Self::Select(path)),
                Err(error) => Err(PipelineFault::JsonPath {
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
                return Err(PipelineFault::Unknown {
                    written: part.to_owned(),
                    nearest: nearest(part, DECODERS.iter().copied()),
                });
            }
        })
    }

    fn leaves_bytes(&self) -> bool {
        matches!(self, Self::Base64 | Self::Gzip | Self::Zlib)
    }
}

impl fmt::Display for Reading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Select(path) => return f.write_str(&show_json_path(path)),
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
        for (index, reading) in self.0.iter().enumerate() {
            let bar = if index == 0 { "" } else { " | " };
            write!(f, "{bar}{reading}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Pipeline, PipelineFault> {
        Pipeline::parse(&split_pipeline(text)?)
    }

    #[test]
    fn a_pipeline_reads_as_it_is_written() {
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
        assert!(parse("$.jobs[*]").unwrap().finds_several());
    }

    #[test]
    fn a_faulty_pipeline_says_what_is_wrong() {
        assert_eq!(parse("$.a | | json"), Err(PipelineFault::Empty));
        assert_eq!(parse("$.a |"), Err(PipelineFault::Empty));
        assert!(matches!(
            parse("$.a | jsn | $.b"),
            Err(PipelineFault::Unknown { nearest: Some(nearest), .. }) if nearest == "json"
        ));
        assert!(matches!(
            parse("$ | base64 | $.b"),
            Err(PipelineFault::NotJson { .. })
        ));
        assert!(matches!(
            parse("$ | form | base64"),
            Err(PipelineFault::Table { .. })
        ));
        assert!(matches!(
            parse("id | json"),
            Err(PipelineFault::JsonPath {
                error: JsonPathFault::NoRoot,
                ..
            })
        ));
        assert!(matches!(
            Pipeline::parse_tail(&["$.id"]),
            Err(PipelineFault::Text { .. })
        ));
    }
}
