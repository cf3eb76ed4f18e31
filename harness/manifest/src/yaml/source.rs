//! Finds locations in the source text of a manifest, and masks the secrets in that text.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use rehearsal_core::secret::{is_secret_name, names_secret_url};

/// A byte range in the file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span {
    pub offset: usize,
    pub length: usize,
}

/// A span with its one-based line and column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceLocation {
    pub line: usize,
    /// The column, in characters.
    pub column: usize,
    pub span: Span,
}

/// The text of a manifest, with an index of its lines.
#[derive(Debug)]
pub(crate) struct Source<'t> {
    text: &'t str,
    line_starts: Vec<usize>,
}

impl<'t> Source<'t> {
    pub(crate) fn new(text: &'t str) -> Self {
        let line_starts = std::iter::once(0)
            .chain(text.match_indices('\n').map(|(at, _)| at + 1))
            .collect();
        Self { text, line_starts }
    }

    pub(crate) fn text(&self) -> &'t str {
        self.text
    }

    /// Returns a digest of the whole text, which is stable for one build of the harness.
    pub(crate) fn digest(&self) -> u64 {
        BuildHasherDefault::<DefaultHasher>::default().hash_one(self.text)
    }

    /// Returns the text of a span, or an empty string if the span is out of range.
    pub(crate) fn slice(&self, span: Span) -> &'t str {
        self.text
            .get(span.offset..span.offset.saturating_add(span.length))
            .unwrap_or_default()
    }

    /// Returns the first occurrence of `needle` in the span, or the whole span if there is none.
    pub(crate) fn narrow(&self, span: Span, needle: &str) -> Span {
        match self.slice(span).find(needle) {
            Some(at) if !needle.is_empty() => Span {
                offset: span.offset + at,
                length: needle.len(),
            },
            _ => span,
        }
    }

    /// Returns the span of the character at a one-based line and column.
    pub(crate) fn at(&self, line: u64, column: u64) -> Span {
        let index = |number: u64| usize::try_from(number.saturating_sub(1)).unwrap_or(usize::MAX);
        let start = self
            .line_starts
            .get(index(line))
            .copied()
            .unwrap_or(self.text.len());
        let rest = &self.text[start..];
        let found = rest.char_indices().nth(index(column));
        let (offset, length) = found.map_or((rest.len(), 0), |(at, c)| (at, c.len_utf8()));
        Span {
            offset: start + offset,
            length,
        }
    }

    /// Returns the location of a span, truncated to its first line.
    pub(crate) fn locate(&self, span: Span) -> SourceLocation {
        let mut offset = span.offset.min(self.text.len());
        while !self.text.is_char_boundary(offset) {
            offset -= 1;
        }
        let line = self.line_starts.partition_point(|&start| start <= offset);
        let line_start = self.line_starts[line - 1];
        let rest = &self.text[offset..];
        let line_length = rest.find(['\r', '\n']).unwrap_or(rest.len());
        let written = rest[..line_length].trim_end().len();
        let mut length = span.length.min(written);
        while !rest.is_char_boundary(length) {
            length -= 1;
        }
        SourceLocation {
            line,
            column: self.text[line_start..offset].chars().count() + 1,
            span: Span { offset, length },
        }
    }

    /// Finds the values of the variables that `secrets` lists or that have the usual names. This
    /// method searches the raw text, so that it works even if the YAML cannot be parsed.
    fn secret_variables(&self, section_keys: &[&str]) -> Vec<Span> {
        let mut lines = self.text.lines();
        let heading = lines.find_map(|line| line.strip_prefix("secrets:"));
        let body = lines.take_while(|line| !line.starts_with(char::is_alphabetic));
        let names: Vec<&str> = (heading.into_iter().chain(body))
            .flat_map(|line| line.split(|c: char| !c.is_alphanumeric() && c != '_'))
            .filter(|word| !word.is_empty() && !section_keys.contains(word))
            .collect();
        let mut spans = Vec::new();
        // Inside a multi-line secret (`|` or `>`), this is the indentation of the secret's key.
        let mut block = None;
        for (line, start) in self.text.split('\n').zip(&self.line_starts) {
            let indent = line.len() - line.trim_start().len();
            let mut mask = |value: &str, at: usize| {
                let offset = start + at;
                let length = value.len();
                spans.push(Span { offset, length });
            };
            if block.is_some_and(|key| indent > key || indent == line.len()) {
                mask(&line[indent..], indent);
                continue;
            }
            block = None;
            for (colon, _) in line.match_indices(": ") {
                let key = line[..colon].rsplit([' ', '{', ',']).next();
                let key = key.unwrap_or_default().trim_matches(['"', '\'']);
                // A lowercase key is more likely the name of a process or a stage.
                let is_variable = key.contains(|letter: char| letter.is_ascii_uppercase());
                let looks_secret =
                    is_secret_name(key) || (names_secret_url(key) && line.contains("://"));
                let is_secret = names.contains(&key) || (is_variable && looks_secret);
                if !is_secret {
                    continue;
                }
                let rest = line[colon + 1..].trim_start();
                if rest.starts_with(['|', '>']) {
                    block = Some(indent);
                } else {
                    // An unquoted value inside `{ … }` ends at `,` or `}`. For any other value,
                    // mask the rest of the line to be safe.
                    let is_plain = line[..colon].contains('{') && !rest.starts_with(['"', '\'']);
                    let end = rest.find([',', '}']).filter(|_| is_plain);
                    mask(&rest[..end.unwrap_or(rest.len())], line.len() - rest.len());
                }
            }
        }
        spans
    }

    /// Replaces URL passwords and secret values with asterisks. The length is unchanged, so spans
    /// stay valid.
    ///
    /// Words in `secrets_keys`, such as `environment`, are not treated as variable names.
    pub(crate) fn masked(&self, secrets_keys: &[&str]) -> String {
        let mut secret_spans = self.secret_variables(secrets_keys);
        for (at, needle) in self.text.match_indices("://") {
            let start = at + needle.len();
            // A password with an unescaped `/`, `?` or `#` makes its URL invalid, and the error then
            // shows this line. The password therefore does not end at those characters.
            let url = until(&self.text[start..], "\"'");
            if let Some((user_info, _)) = url.rsplit_once('@')
                && let Some((user, password)) = user_info.split_once(':')
                && !user.contains('/')
            {
                let offset = start + user.len() + 1;
                secret_spans.push(Span {
                    offset,
                    length: password.len(),
                });
            }
        }
        for (at, needle) in self.text.match_indices("password=") {
            let offset = at + needle.len();
            let length = until(&self.text[offset..], "&#\"'").len();
            secret_spans.push(Span { offset, length });
        }
        // Also mask passwords in URLs with a misspelled `://`.
        for (at, _) in self.text.match_indices('@') {
            let terminators = |c: char| c.is_whitespace() || "\"'".contains(c);
            let word = self.text[..at]
                .rsplit(terminators)
                .next()
                .unwrap_or_default();
            if word.contains("://") {
                continue;
            }
            let user_info = word.rsplit('/').next().unwrap_or_default();
            if let Some((_, password)) = user_info.split_once(':') {
                secret_spans.push(Span {
                    offset: at - password.len(),
                    length: password.len(),
                });
            }
        }
        secret_spans.sort_unstable();
        let mut masked = String::with_capacity(self.text.len());
        for span in secret_spans {
            // Skip a span that starts inside one that is already masked.
            if span.offset >= masked.len() {
                masked.push_str(&self.text[masked.len()..span.offset]);
                masked.extend(std::iter::repeat_n('*', span.length));
            }
        }
        masked.push_str(&self.text[masked.len()..]);
        masked
    }
}

/// Returns the start of `text`, up to the first character that is whitespace or is in
/// `terminators`.
fn until<'t>(text: &'t str, terminators: &str) -> &'t str {
    text.split(|c: char| c.is_whitespace() || terminators.contains(c))
        .next()
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_and_column_are_one_based() {
        let source = Source::new("a: 1\nwörter: zwei\n");
        let location = source.locate(Span {
            offset: 14,
            length: 200,
        });
        assert_eq!((location.line, location.column), (2, 9));
        assert_eq!(source.slice(location.span), "zwei");
    }

    #[test]
    fn clamps_span_to_end_of_text() {
        let source = Source::new("ab");
        let location = source.locate(Span {
            offset: 70,
            length: 3,
        });
        assert_eq!(
            (location.line, location.column, location.span.offset),
            (1, 3, 2)
        );
    }

    #[test]
    fn masking_hides_secret_variables() {
        let text = |value: &str| {
            format!(
                "a: {{ KEY: {value}, B: 1}}\nKEY: |\n  {value}\nsecrets:\n  environment: [KEY]\n"
            )
        };
        assert_eq!(
            Source::new(&text("abc")).masked(&["environment"]),
            text("***")
        );
    }

    #[test]
    fn masking_hides_a_password_that_makes_its_url_invalid() {
        let masked = Source::new("url: \"postgres://app:a/b#1?c@host/app\"").masked(&[]);
        assert_eq!(masked, "url: \"postgres://app:*******@host/app\"");
    }

    #[test]
    fn masking_hides_passwords_and_keeps_the_length() {
        let text = "url: postgres://me:s3cr:et@db.example/x\nother: http://h/a:b@c?password=ö&x\n";
        let masked = Source::new(text).masked(&["environment"]);
        let misspelled = "u\u{3000}postgres:/me:secret@h\n";
        assert_eq!(
            Source::new(misspelled).masked(&["environment"]),
            "u\u{3000}postgres:/me:******@h\n"
        );
        assert_eq!(
            masked,
            "url: postgres://me:*******@db.example/x\nother: http://h/a:b@c?password=**&x\n"
        );
    }
}
