//! The minimum of SQL parsing that the harness needs. It splits statements into tokens, classifies
//! them, extracts their rows, and matches them against patterns from the manifest.

mod assigned;
mod canonical;
mod done;
mod kind;
mod lexer;
mod rows;
mod split;

use std::ops::Deref;
use std::sync::{Arc, OnceLock};

pub(crate) use assigned::Assigned;
pub use assigned::Piece;
use canonical::Canonical;
pub use canonical::Found;
pub use canonical::Meanings;
pub use kind::CopyFormat;
pub use kind::StatementKind;
pub use kind::of_search_path;
pub use lexer::Lexer;
pub use lexer::Token;
pub use rows::Cell;
use rows::Rows;
pub use split::prepared_text;
pub use split::split;

/// The text of a statement or a pattern. All executions of a statement share one value, so it is
/// parsed only once.
#[derive(Clone, Debug)]
pub struct Sql(Arc<Texts>);

#[derive(Debug)]
struct Texts {
    /// The text with each run of whitespace collapsed to one space.
    text: String,
    /// The original text, if it differs. Parsing needs it because a newline ends a comment.
    written: Option<String>,
    canonical: Canonical,
    /// The canonical form with the session's schema applied, if the session has set one.
    qualified: Option<Canonical>,
    rows: OnceLock<Rows>,
    shape: OnceLock<String>,
    assigned: OnceLock<Option<Assigned>>,
}

impl Sql {
    fn new(text: String, meanings: Meanings<'_>) -> Self {
        let unqualified = Meanings {
            schema: None,
            ..meanings
        };
        let canonical = Canonical::of(&text, unqualified);
        let qualified = meanings.schema.map(|_| Canonical::of(&text, meanings));
        let folded = fold(&text);
        Self(Arc::new(Texts {
            written: (folded != text).then_some(text),
            text: folded,
            canonical,
            qualified,
            rows: OnceLock::new(),
            shape: OnceLock::new(),
            assigned: OnceLock::new(),
        }))
    }

    /// Returns the original text.
    pub fn written(&self) -> &str {
        self.0.written.as_ref().unwrap_or(&self.0.text)
    }

    /// Returns the statement with its names resolved in the given session.
    #[must_use]
    pub fn in_session(&self, meanings: Meanings<'_>) -> Self {
        Self::new(self.written().to_owned(), meanings)
    }

    /// Searches the statement for a pattern. Names are resolved as in PostgreSQL, and SQL that is
    /// only quoted, defined or explained does not match.
    pub fn find(&self, part: &Self) -> Option<Found> {
        let wanted = &part.0.canonical;
        let Some(qualified) = &self.0.qualified else {
            return self.0.canonical.find(wanted);
        };
        qualified.find(wanted).or_else(|| {
            let found = self.0.canonical.find(wanted)?;
            Some(match found {
                Found::Main if wanted.is_unqualified() => Found::Unqualified,
                found => found,
            })
        })
    }

    /// Returns whether this is a `DO` statement.
    pub fn is_block(&self) -> bool {
        let first = self.0.text.get(..3);
        first.is_some_and(|first| first.eq_ignore_ascii_case("do "))
    }

    /// Returns whether this is a `DO` statement whose code contains the pattern.
    pub fn hides(&self, part: &Self) -> bool {
        self.is_block()
            && self
                .literals()
                .iter()
                .any(|code| Self::from(code.as_str()).find(part).is_some())
    }

    /// Returns the rows of the `VALUES` list, or an empty slice if there is none.
    pub fn values(&self) -> &[Vec<Cell>] {
        &self.rows().values
    }

    /// Returns the literals in order.
    pub fn literals(&self) -> &[String] {
        &self.rows().literals
    }

    /// Returns whether the statement expands an array into rows, for example with `unnest`.
    pub fn takes_lists_apart(&self) -> bool {
        self.rows().takes_lists_apart
    }

    /// Returns the normalized statement. It is computed on first use and then cached.
    pub fn shape(&self, make: fn(&str) -> String) -> &str {
        self.0.shape.get_or_init(|| make(self.written()))
    }

    /// Returns the statement's column assignments, if it is an idempotent update.
    pub fn assigned(&self) -> Option<&Assigned> {
        let read = || Assigned::of(self.written());
        self.0.assigned.get_or_init(read).as_ref()
    }

    fn rows(&self) -> &Rows {
        self.0.rows.get_or_init(|| Rows::of(self.written()))
    }
}

impl Deref for Sql {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0.text
    }
}

impl PartialEq for Sql {
    fn eq(&self, other: &Self) -> bool {
        self.0.text == other.0.text
            && self.0.canonical == other.0.canonical
            && self.0.qualified == other.0.qualified
    }
}

impl Eq for Sql {}

impl From<String> for Sql {
    fn from(text: String) -> Self {
        Self::new(text, Meanings::default())
    }
}

impl From<&str> for Sql {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

/// Collapses each run of whitespace to one space.
fn fold(sql: &str) -> String {
    let mut folded = String::with_capacity(sql.len());
    for word in sql.split_whitespace() {
        if !folded.is_empty() {
            folded.push(' ');
        }
        folded.push_str(word);
    }
    folded
}
