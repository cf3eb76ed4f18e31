//! Helpers for iterators.

/// Returns the only item, or `None` if there are none or several. Reads at most two items.
pub fn sole<T>(items: impl IntoIterator<Item = T>) -> Option<T> {
    let mut items = items.into_iter();
    match (items.next(), items.next()) {
        (Some(item), None) => Some(item),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn needs_exactly_one_item() {
        assert_eq!(sole(0..0), None);
        assert_eq!(sole(0..1), Some(0));
        assert_eq!(sole(0..), None);
    }
}
