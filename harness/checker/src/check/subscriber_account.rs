//! Groups the events of a job by subscriber, because each subscriber must reach its own terminal
//! state.
//!
//! Each group is called an *account*. Every job has one account for the events that belong to no
//! subscriber. A job that is sent to subscribers also has one account per subscriber.

use std::fmt;

use rehearsal_core::ids::MessageName;

use super::Account;

/// The events of one job that belong to one subscriber, or to no subscriber.
#[derive(Clone, Copy, Debug)]
pub struct SubscriberAccount<'l> {
    pub message: &'l MessageName,
    /// The subscriber, or `None` for the events that belong to no subscriber.
    pub subscriber: Option<&'l str>,
    /// The job's queue messages and terminal states that belong to `subscriber`. External writes
    /// are not split by subscriber. To find them, use the job's entry in `Ledger::accounts`.
    pub account: &'l Account,
    /// Whether the job was passed on to at least one subscriber. This can be true only if
    /// `subscriber` is `None`. The subscribers must then finish the job, so this account needs no
    /// terminal state.
    pub(crate) is_fanned_out: bool,
}

impl SubscriberAccount<'_> {
    /// Returns whether this account still needs a terminal state.
    pub fn is_unsettled(&self) -> bool {
        !self.is_fanned_out && self.account.is_unsettled()
    }
}

impl fmt::Display for SubscriberAccount<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.subscriber {
            Some(subscriber) => write!(f, "{} (subscriber `{subscriber}`)", self.message),
            None => self.message.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests;
