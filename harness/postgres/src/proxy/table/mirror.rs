//! A local copy of one queue's rows, as of the last scan.
//!
//! Rows are hashed into buckets by ID. A scan sends the server a digest of each bucket, and gets
//! back only the rows of the buckets that changed.

use std::collections::{BTreeSet, HashMap};

use rehearsal_manifest::protocol::postgres::TableQueue;
use sha2::{Digest as _, Sha256};

use super::change;
use super::state::{Row, RowAt, Rows};

/// The result of a scan for one bucket.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// The fingerprints of all rows, including those that belong to no queue.
    pub(super) marks: Vec<Vec<u8>>,
    pub(super) rows: HashMap<String, Row>,
}

#[derive(Debug)]
struct Part {
    /// Empty if the next scan must read the bucket even if it is unchanged.
    digest: Vec<u8>,
    ids: Vec<String>,
}

#[derive(Debug, Default)]
pub(super) struct Mirror {
    /// Each row with its bucket number.
    rows: HashMap<String, (i32, Row)>,
    parts: HashMap<i32, Part>,
    /// The rows that an open transaction has locked or changed.
    held: BTreeSet<String>,
    /// The rows that may differ from their tracked state. All other rows are known to match it.
    unsettled: BTreeSet<String>,
}

impl Mirror {
    pub(super) fn get(&self, id: &str) -> Option<&Row> {
        self.rows.get(id).map(|(_, row)| row)
    }

    /// Returns the IDs of the rows that may have changed, in order.
    pub(super) fn unsettled(&self) -> impl Iterator<Item = &String> {
        self.unsettled.iter()
    }

    /// Marks a row whose tracked state changed, even if the row itself did not.
    pub(super) fn unsettle(&mut self, id: String) {
        self.unsettled.insert(id);
    }

    /// Returns the IDs of the rows that a server process holds, in order.
    pub(super) fn held_by(&self, holder: i32) -> impl Iterator<Item = &String> {
        let holds = move |row: &Row| row.holder == Some(holder);
        self.held
            .iter()
            .filter(move |id| self.get(id).is_some_and(holds))
    }

    /// Makes the next scan return this row even if it is unchanged.
    pub(super) fn read_anew(&mut self, id: &str) {
        if let Some((part, _)) = self.rows.get(id)
            && let Some(part) = self.parts.get_mut(part)
        {
            part.digest.clear();
        }
    }

    /// Prepares for a scan by clearing the dirty mark of rows that match their tracked state. The
    /// others are read again, because `ALTER TABLE` can change their content without a write.
    pub(super) fn settle(&mut self, queue: &TableQueue, rows: &Rows) {
        let mut unsettled = std::mem::take(&mut self.unsettled);
        unsettled.retain(|id| {
            let (copy, now) = (rows.copies.get(id), self.get(id));
            if change::is_settled(queue, copy, now) {
                return false;
            }
            // The scan returns such a row anyway once its transaction ends.
            let is_taken = copy.is_some_and(|copy| matches!(copy.at, RowAt::Taken(..)))
                && now.is_some_and(|now| now.holder.is_some());
            if !is_taken {
                self.read_anew(id);
            }
            true
        });
        self.unsettled = unsettled;
    }

    /// Returns the numbers and digests of the non-empty buckets.
    pub(super) fn digests(&self) -> (Vec<i32>, Vec<Vec<u8>>) {
        let parts = self.parts.iter();
        parts.map(|(at, part)| (*at, part.digest.clone())).unzip()
    }

    /// Replaces the rows of a bucket.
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
        assert!(mirror.digests().1[0].is_empty(), "the bucket must be read again");

        rows.come("jobs", "2", &Row::default());
        mirror.settle(&queue, &rows);
        mirror.replace(0, found(&["2"]));
        assert!(mirror.unsettled().eq(["1"]) && mirror.get("1").is_none());

        mirror.replace(0, Found::default());
        assert!(mirror.unsettled().eq(["1", "2"]) && mirror.digests().0.is_empty());
    }
}
