//! The rows of one queue as the last look found them.
//!
//! Rows fall into parts by their ids. A look tells the server a digest of each part, and gets the
//! rows of those that are otherwise now.

use std::collections::{BTreeSet, HashMap};

use rehearsal_manifest::protocol::postgres::TableQueue;
use sha2::{Digest as _, Sha256};

use super::change;
use super::state::{Row, RowAt, Rows};

/// What a look brought of one part.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// Also of the rows that are nobody's.
    pub(super) marks: Vec<Vec<u8>>,
    pub(super) rows: HashMap<String, Row>,
}

#[derive(Debug)]
struct Part {
    /// Empty where it is to be read whether or not it changed.
    digest: Vec<u8>,
    ids: Vec<String>,
}

#[derive(Debug, Default)]
pub(super) struct Mirror {
    /// Each with its part.
    rows: HashMap<String, (i32, Row)>,
    parts: HashMap<i32, Part>,
    /// Rows that have a holder.
    held: BTreeSet<String>,
    /// Of all other rows it is sure that they are as their copies say, whoever asks.
    unsettled: BTreeSet<String>,
}

impl Mirror {
    pub(super) fn get(&self, id: &str) -> Option<&Row> {
        self.rows.get(id).map(|(_, row)| row)
    }

    /// The rows of which something may have become, in the order of their ids.
    pub(super) fn unsettled(&self) -> impl Iterator<Item = &String> {
        self.unsettled.iter()
    }

    /// The copy of a row changed, though the row may not have.
    pub(super) fn unsettle(&mut self, id: String) {
        self.unsettled.insert(id);
    }

    /// The rows that a process of the server holds, in the order of their ids.
    pub(super) fn held_by(&self, holder: i32) -> impl Iterator<Item = &String> {
        let holds = move |row: &Row| row.holder == Some(holder);
        self.held
            .iter()
            .filter(move |id| self.get(id).is_some_and(holds))
    }

    /// The next look brings this row, changed or not.
    pub(super) fn read_anew(&mut self, id: &str) {
        if let Some((part, _)) = self.rows.get(id)
            && let Some(part) = self.parts.get_mut(part)
        {
            part.digest.clear();
        }
    }

    /// Before a look: leaves the rows alone that are as their copies say. The text of the others
    /// may be taken in, and can be another though nobody wrote the row (ALTER TABLE).
    pub(super) fn settle(&mut self, queue: &TableQueue, rows: &Rows) {
        let mut unsettled = std::mem::take(&mut self.unsettled);
        unsettled.retain(|id| {
            let (copy, now) = (rows.copies.get(id), self.get(id));
            if change::is_settled(queue, copy, now) {
                return false;
            }
            // Such a row comes by itself when its transaction has ended.
            let is_taken = copy.is_some_and(|copy| matches!(copy.at, RowAt::Taken(..)))
                && now.is_some_and(|now| now.holder.is_some());
            if !is_taken {
                self.read_anew(id);
            }
            true
        });
        self.unsettled = unsettled;
    }

    /// The parts that have rows, and their digests.
    pub(super) fn digests(&self) -> (Vec<i32>, Vec<Vec<u8>>) {
        let parts = self.parts.iter();
        parts.map(|(at, part)| (*at, part.digest.clone())).unzip()
    }

    /// A part holds these rows now.
    pub(super) fn replace(&mut self, at: i32, mut found: Found) {
        let before = self.parts.remove(&at).map(|part| part.ids);
        for id in before.into_iter().flatten() {
            if !found.rows.contains_key(&id) {
                self.rows.remove(&id);
                self.held.remove(&id);
                self.unsettled.insert(id);
            }
        }
        if !found.marks.is_empty() {
            found.marks.sort_unstable();
            let digest = Sha256::digest(found.marks.concat()).to_vec();
            let ids = found.rows.keys().cloned().collect();
            self.parts.insert(at, Part { digest, ids });
        }
        for (id, row) in found.rows {
            if self.get(&id) == Some(&row) {
                continue;
            }
            if row.holder.is_some() {
                self.held.insert(id.clone());
            } else {
                self.held.remove(&id);
            }
            self.unsettled.insert(id.clone());
            self.rows.insert(id, (at, row));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(ids: &[&str]) -> Found {
        let row = |id: &&str| ((*id).to_owned(), Row::default());
        Found {
            marks: ids.iter().map(|id| id.as_bytes().to_vec()).collect(),
            rows: ids.iter().map(row).collect(),
        }
    }

    #[test]
    fn a_row_is_looked_at_until_its_copy_is_as_it_is() {
        let (queue, mut rows) = (TableQueue::default(), Rows::default());
        let mut mirror = Mirror::default();
        mirror.replace(0, found(&["1", "2"]));
        rows.come("jobs", "1", &Row::default());
        mirror.settle(&queue, &rows);
        assert!(mirror.unsettled().eq(["2"]));
        assert!(mirror.digests().1[0].is_empty(), "it is read anew");

        rows.come("jobs", "2", &Row::default());
        mirror.settle(&queue, &rows);
        mirror.replace(0, found(&["2"]));
        assert!(mirror.unsettled().eq(["1"]) && mirror.get("1").is_none());

        mirror.replace(0, Found::default());
        assert!(mirror.unsettled().eq(["1", "2"]) && mirror.digests().0.is_empty());
    }
}
