//! A list of a transaction's statements, which all calls in that transaction share.

use std::fmt;
use std::sync::Arc;

use super::Statement;

/// A linked list of statements in execution order. Every call in a transaction holds a
/// clone, so cloning must take constant time.
#[derive(Clone, Default)]
pub struct Statements {
    last: Option<Arc<Link>>,
    len: usize,
}

struct Link {
    statement: Statement,
    previous: Option<Arc<Link>>,
}

impl Statements {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the statements from first to last.
    pub fn in_order(&self) -> Vec<&Statement> {
        let links = std::iter::successors(self.last.as_deref(), |link| link.previous.as_deref());
        let mut all: Vec<&Statement> = links.map(|link| &link.statement).collect();
        all.reverse();
        all
    }

    /// Keeps only the first `len` statements.
    pub(super) fn truncate(&mut self, len: usize) {
        while self.len > len {
            self.last = self.last.as_ref().and_then(|link| link.previous.clone());
            self.len -= 1;
        }
    }
}

impl Extend<Statement> for Statements {
    fn extend<I: IntoIterator<Item = Statement>>(&mut self, statements: I) {
        for statement in statements {
            let previous = self.last.take();
            self.last = Some(Arc::new(Link {
                statement,
                previous,
            }));
            self.len += 1;
        }
    }
}

impl Drop for Link {
    /// Drops the links iteratively, because recursion would overflow the stack.
    fn drop(&mut self) {
        let mut previous = self.previous.take();
        while let Some(mut link) = previous.and_then(Arc::into_inner) {
            previous = link.previous.take();
        }
    }
}

impl fmt::Debug for Statements {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.in_order().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(statements: &Statements) -> Vec<&str> {
        let all = statements.in_order().into_iter();
        all.map(|statement| &*statement.sql).collect()
    }

    #[test]
    fn clone_is_unaffected_by_changes() {
        let statement = |sql| Statement::new(sql, Vec::new());
        let mut statements = Statements::default();
        statements.extend([statement("a"), statement("b")]);
        let copy = statements.clone();
        statements.truncate(1);
        statements.extend([statement("c")]);
        assert_eq!(texts(&statements), ["a", "c"]);
        assert_eq!(texts(&copy), ["a", "b"]);
    }

    #[test]
    fn drops_long_list_without_recursion() {
        let mut statements = Statements::default();
        let one = Statement::new("select 1", Vec::new());
        statements.extend(std::iter::repeat_n(one, 200_000));
        assert_eq!(statements.len(), 200_000);
    }
}
