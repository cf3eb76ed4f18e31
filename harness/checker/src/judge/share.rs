//! Shares: what needs one end. That is a job, or, where it is given to subscribers, what each of
//! them has of it.

use std::fmt;

use rehearsal_core::ids::MessageName;

use super::Account;

/// A job as far as one end answers for it.
#[derive(Clone, Copy, Debug)]
pub struct Share<'l> {
    pub message: &'l MessageName,
    /// Whose it is; none: the whole job, or what of it is no subscriber's.
    pub subscriber: Option<&'l str>,
    /// Its copies and its ends. Outside writes stand in the account of the whole job.
    pub account: &'l Account,
    /// Whether subscribers have taken over: it needs no end of its own then.
    pub(crate) is_handed_on: bool,
}

impl Share<'_> {
    /// Whether it still needs an end.
    pub fn is_unsettled(&self) -> bool {
        !self.is_handed_on && self.account.is_unsettled()
    }
}

impl fmt::Display for Share<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.subscriber {
            Some(subscriber) => write!(f, "{} for `{subscriber}`", self.message),
            None => self.message.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests;
