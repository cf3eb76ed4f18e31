//! What is entered in an account, each thing at its place in the history.

use crate::history::Text;
use crate::ids::CallId;
use crate::judge::{Account, Deletion};

#[derive(Clone, Debug)]
pub(super) enum Happened {
    Sent(u64),
    Delivered(u64),
    Deleted(Deletion),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Write {
    Performed,
    Repeated,
}

impl Account {
    /// Enters what happened to a copy, at its place: it may have become known late.
    pub(super) fn enter(&mut self, copy: Option<&Text>, happened: Happened) {
        match happened {
            Happened::Sent(seq) => {
                self.took(copy, seq);
            }
            Happened::Delivered(seq) => {
                self.took(copy, seq);
                if let Some(copy) = copy
                    && self.deleted.get(copy).is_some_and(|at| *at < seq)
                {
                    self.deleted.remove(copy);
                }
                let place = self.delivered.partition_point(|at| *at < seq);
                self.delivered.insert(place, seq);
            }
            Happened::Deleted(deletion) => {
                if let Some(copy) = &deletion.copy {
                    self.deleted.insert(copy, deletion.at);
                }
                let place = self.deletions.partition_point(|one| one.at < deletion.at);
                self.deletions.reserve_exact(1);
                self.deletions.insert(place, deletion);
            }
        }
    }

    fn took(&mut self, copy: Option<&Text>, seq: u64) {
        if let Some(copy) = copy.filter(|copy| self.sent.get(*copy).is_none()) {
            self.sent.insert(copy, seq);
        }
    }

    pub(super) fn enter_end(&mut self, (seq, call): (u64, CallId), end: &str, repeats: bool) {
        if !repeats {
            self.ends.reserve_exact(1);
            self.ends.push((seq, end.to_owned()));
        }
        self.ended_at.push(call);
    }

    pub(super) fn enter_write(&mut self, seq: u64, what: Write) {
        let writes = match what {
            Write::Performed => &mut self.writes,
            Write::Repeated => &mut self.repetitions,
        };
        let place = writes.partition_point(|at| *at < seq);
        writes.insert(place, seq);
    }
}
