//! Subscriber accounts: the parts of a job that must each reach one terminal state. Every job has
//! one account without a subscriber. A job that is fanned out also has one account per subscriber.

use std::fmt;

use rehearsal_core::ids::MessageName;

use super::Account;

/// A view of the part of a job that needs one terminal state.
#[derive(Clone, Copy, Debug)]
pub struct SubscriberAccount<'l> {
    pub message: &'l MessageName,
    /// The subscriber, or `None` for the whole job or the part that belongs to no subscriber.
    pub subscriber: Option<&'l str>,
    /// The queue messages and terminal states of this part. External writes are only in the account
    /// of the whole job.
    pub account: &'l Account,
    /// Whether subscribers have taken over the job, so that this part needs no terminal state.
    pub(crate) is_fanned_out: bool,
}

impl SubscriberAccount<'_> {
    /// Returns whether this part still needs a terminal state.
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
