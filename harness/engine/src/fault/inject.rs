//! Translates a fault's effect into an instruction for the proxy.

use rehearsal_proxy::call::Repeater;
use rehearsal_proxy::tap::{After, Before, Call, Discard};

use super::Effect;

/// The SQLSTATE for a write to a read-only server.
const READ_ONLY: &str = "25006";

/// The visibility timeout that [`Effect::Lengthen`] sets. It is the maximum that SQS allows.
pub(crate) const MAX_VISIBILITY_SECONDS: u64 = 43_200;

/// An instruction for the proxy, and the way to confirm that it took effect.
pub(crate) struct Injection {
    pub(crate) verdict: Before,
    pub(crate) landing: Landing,
}

/// The point at which an injection counts as confirmed.
#[derive(Clone)]
pub(crate) enum Landing {
    /// Immediately, with this evidence.
    Now(String),
    /// When both copies of a duplicated call have a reply.
    BothCopies,
    /// When the proxy reports that it has applied the fault.
    ByTap,
}

impl Injection {
    pub(crate) fn now(verdict: Before, evidence: impl Into<String>) -> Self {
        let landing = Landing::Now(evidence.into());
        Self { verdict, landing }
    }

    fn by_tap(verdict: Before) -> Self {
        let landing = Landing::ByTap;
        Self { verdict, landing }
    }
}

/// Returns whether this effect made the call. Such a call must not trigger it again.
pub(crate) fn is_its_own(effect: &Effect, call: &Call) -> bool {
    matches!(effect, Effect::Again(_)) && call.request.asks().is_repetition()
}

/// Returns the injection for an effect, or the reason why it cannot apply to this call.
pub(crate) fn into_call(effect: &Effect, call: &Call) -> Result<Injection, String> {
    let asks = call.request.asks();
    let dropped = Before::Discard(Discard::Close);
    let refused = |code: &str| {
        let evidence = format!("replied {code} instead of forwarding the request");
        let reply = asks.refusal(code);
        reply.map(|reply| Injection::now(Before::Answer(reply), evidence))
    };
    Ok(match effect {
        Effect::LoseRequest => Injection::now(dropped, "dropped the request"),
        Effect::LoseReply => Injection::now(dropped, "forwarded the request and dropped the reply"),
        Effect::Refuse | Effect::Reset => {
            Injection::now(Before::Discard(Discard::Reset), "reset the connection")
        }
        Effect::Answer(code) | Effect::ReplaceReply(code) => refused(code)?,
        Effect::ReadOnly => refused(READ_ONLY)?,
        Effect::Duplicate => {
            asks.check_repetition()?;
            Injection {
                verdict: Before::ForwardTwice,
                landing: Landing::BothCopies,
            }
        }
        Effect::Pretend if asks.is_altered_by_proxy() => Injection::by_tap(Before::TakeBack),
        Effect::Pretend => {
            Injection::now(Before::Answer(asks.pretended()?), "sent a fake success reply")
        }
        Effect::AnswerFirst(later) => Injection::by_tap(Before::AnswerFirst(*later)),
        Effect::Spoil if asks.is_altered_by_proxy() => Injection::by_tap(Before::Spoil),
        Effect::Spoil | Effect::Lengthen => {
            let body = match effect {
                Effect::Spoil => asks.spoilt(),
                _ => asks.lengthened(MAX_VISIBILITY_SECONDS),
            };
            let body = body.ok_or_else(|| format!("the fault `{effect}` does not apply to this kind of call"))??;
            Injection::now(Before::ForwardInstead(body), "forwarded a modified request")
        }
        Effect::Again(later) if asks.repeater() == Some(Repeater::Proxy) => {
            Injection::by_tap(Before::ForwardAgain(Some(*later)))
        }
        Effect::Again(_) => return Err("this kind of call cannot be replayed".to_owned()),
        _ => return Err(format!("the fault `{effect}` does not apply to this kind of call")),
    })
}

/// Converts a decision about a request into the same decision about its reply.
pub(crate) fn at_reply(verdict: Before) -> After {
    match verdict {
        Before::Discard(how) => After::Discard(how),
        Before::Answer(reply) => After::Replace(reply),
        _ => After::Deliver,
    }
}

/// Describes a decision for the history.
pub(crate) fn describe(verdict: &Before) -> String {
    let what = match verdict {
        Before::Answer(reply) => return format!("answered {}", reply.describe()),
        Before::Discard(_) => "dropped",
        Before::Forward => "forwarded",
        Before::ForwardTwice => "forwarded twice",
        Before::ForwardInstead(_) => "forwarded with a modified body",
        Before::TakeBack => "marked for rollback",
        Before::AnswerFirst(_) => "marked for an early reply",
        Before::ForwardAgain(_) => "marked for replay",
        Before::Spoil => "marked for corruption",
    };
    what.to_owned()
}
