//! Keeps a local copy of one queue's rows. Each *scan* reads the queue's table and updates the
//! copy.
//!
//! A row's *tracked state* is the state that was last reported to the rest of the harness, such as
//! waiting or in flight. A row is *dirty* if its local copy may differ from its tracked state.
//!
//! To keep scans small, rows are grouped into buckets by a hash of their ID. Each row has a
//! *fingerprint* that changes when the row is written or locked. A bucket's *digest* is a hash of
//! the fingerprints of its rows. A scan sends the known digests to the server, and the server
//! returns only the buckets whose digest has changed.

use std::collections::{BTreeSet, HashMap};

use rehearsal_manifest::protocol::sql::TableQueue;
use sha2::{Digest as _, Sha256};

use super::change;
use super::state::{Row, RowState, TrackedRows};

/// The result of a scan for one bucket.
#[derive(Debug, Default)]
pub struct ScannedBucket {
    /// The fingerprints of all rows in the bucket. This includes rows that are missing from `rows`
    /// because they belong to no queue.
    pub fingerprints: Vec<Vec<u8>>,
    pub rows: HashMap<String, Row>,
}

#[derive(Debug)]
struct Bucket {
    /// The digest of the bucket's rows. An empty digest forces the next scan to read the bucket.
    digest: Vec<u8>,
    ids: Vec<String>,
}

/// The local copy of one queue's rows.
#[derive(Debug, Default)]
pub struct Mirror {
    /// The bucket number and content of each row, keyed by row ID.
    rows: HashMap<String, (i32, Row)>,
    buckets: HashMap<i32, Bucket>,
    /// The rows that an open transaction has locked or changed.
    held: BTreeSet<String>,
    /// The rows that may differ from their tracked state. All other rows are known to match it.
    dirty: BTreeSet<String>,
}

impl Mirror {
    pub(super) fn get(&self, id: &str) -> Option<&Row> {
        self.rows.get(id).map(|(_, row)| row)
    }

    /// Returns whether the queue has no row, and the removal of the last one has been reported.
    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.dirty.is_empty()
    }

    /// Returns the IDs of the dirty rows, in sorted order.
    pub(super) fn dirty(&self) -> impl Iterator<Item = &String> {
        self.dirty.iter()
    }

    /// Marks a row as dirty. Call this after changing a row's tracked state if the row itself has
    /// not changed in the table.
    pub(super) fn mark_dirty(&mut self, id: String) {
        self.dirty.insert(id);
    }

    /// Returns the IDs of the rows that the server process with PID `holder` has locked or changed,
    /// in sorted order.
    pub(super) fn held_by(&self, holder: i32) -> impl Iterator<Item = &String> {
        let holds = move |row: &Row| row.holder == Some(holder);
        self.held
            .iter()
            .filter(move |id| self.get(id).is_some_and(holds))
    }

    /// Makes the next scan return this row even if it is unchanged.
    pub fn force_read(&mut self, id: &str) {
        if let Some((bucket, _)) = self.rows.get(id)
            && let Some(bucket) = self.buckets.get_mut(bucket)
        {
            bucket.digest.clear();
        }
    }

    /// Prepares for a scan. Rows that match their tracked state stop being dirty. The next scan
    /// rereads the remaining dirty rows, because `ALTER TABLE` can change a row but not its
    /// fingerprint.
    pub(super) fn prepare_scan(&mut self, queue: &TableQueue, rows: &TrackedRows) {
        let mut dirty = std::mem::take(&mut self.dirty);
        dirty.retain(|id| {
            let tracked = rows.tracked.get(id);
            let current = self.get(id);
            if change::is_unchanged(queue, tracked, current) {
                return false;
            }
            // Do not force the next scan to read a locked row. The row's fingerprint changes when
            // the lock is released, so the first scan after that returns the row anyway.
            let is_locked = tracked
                .is_some_and(|tracked| matches!(tracked.state, RowState::Locked(..)))
                && current.is_some_and(|current| current.holder.is_some());
            if !is_locked {
                self.force_read(id);
            }
            true
        });
        self.dirty = dirty;
    }

    /// Returns the numbers and digests of the non-empty buckets.
    pub fn digests(&self) -> (Vec<i32>, Vec<Vec<u8>>) {
        let buckets = self.buckets.iter();
        buckets
            .map(|(index, bucket)| (*index, bucket.digest.clone()))
            .unzip()
    }

    /// Replaces the rows of a bucket.
    pub(super) fn replace(&mut self, index: i32, mut scanned: ScannedBucket) {
        let old_ids = self.buckets.remove(&index).map(|bucket| bucket.ids);
        for id in old_ids.into_iter().flatten() {
            if !scanned.rows.contains_key(&id) {
                self.rows.remove(&id);
                self.held.remove(&id);
                self.dirty.insert(id);
            }
        }
        if !scanned.fingerprints.is_empty() {
            scanned.fingerprints.sort_unstable();
            let digest = Sha256::digest(scanned.fingerprints.concat()).to_vec();
            let ids = scanned.rows.keys().cloned().collect();
            self.buckets.insert(index, Bucket { digest, ids });
        }
        for (id, row) in scanned.rows {
            if self.get(&id) == Some(&row) {
                continue;
            }
            if row.holder.is_some() {
                self.held.insert(id.clone());
            } else {
                self.held.remove(&id);
            }
            self.dirty.insert(id.clone());
            self.rows.insert(id, (index, row));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scanned(ids: &[&str]) -> ScannedBucket {
        let row = |id: &&str| ((*id).to_owned(), Row::default());
        ScannedBucket {
            fingerprints: ids.iter().map(|id| id.as_bytes().to_vec()).collect(),
            rows: ids.iter().map(row).collect(),
        }
    }

    #[test]
    fn row_stays_dirty_until_tracked_state_matches() {
        let queue = TableQueue::default();
        let mut rows = TrackedRows::default();
        let mut mirror = Mirror::default();
        mirror.replace(0, scanned(&["1", "2"]));
        rows.enqueue("jobs", "1", &Row::default());
        mirror.prepare_scan(&queue, &rows);
        assert!(mirror.dirty().eq(["2"]));
        assert!(
            mirror.digests().1[0].is_empty(),
            "the bucket must be read again"
        );

        rows.enqueue("jobs", "2", &Row::default());
        mirror.prepare_scan(&queue, &rows);
        mirror.replace(0, scanned(&["2"]));
        assert!(mirror.dirty().eq(["1"]) && mirror.get("1").is_none());

        mirror.replace(0, ScannedBucket::default());
        assert!(mirror.dirty().eq(["1", "2"]) && mirror.digests().0.is_empty());
    }
}
