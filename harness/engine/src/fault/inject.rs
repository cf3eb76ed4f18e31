//! Injectors: what an effect makes of one call, in the words of its tap.

use rehearsal_proxy::call::Repeater;
use rehearsal_proxy::tap::{After, Before, Call, Discard};

use super::Effect;

/// The SQLSTATE of a write to a server that only reads.
const READ_ONLY: &str = "25006";

/// The visibility timeout that [`Effect::Lengthen`] sets. It is the maximum that SQS allows.
pub(crate) const MAX_VISIBILITY_SECONDS: u64 = 43_200;

/// What a tap is to do with a call.
pub(crate) struct Injection {
    pub(crate) verdict: Before,
    pub(crate) landing: Landing,
}

/// When the effect of an injection is seen.
#[derive(Clone)]
pub(crate) enum Landing {
    /// With the verdict itself; this is what was done.
    Now(String),
    /// Once both copies of the call were answered.
    BothCopies,
    /// Once the tap reports that it has done it.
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

/// Whether a call is one that this effect has made itself, and so does not trigger it again.
pub(crate) fn is_its_own(effect: &Effect, call: &Call) -> bool {
    matches!(effect, Effect::Again(_)) && call.request.asks().is_repetition()
}

/// What an effect makes of a call, or why it cannot happen to this one.
pub(crate) fn into_call(effect: &Effect, call: &Call) -> Result<Injection, String> {
    let asks = call.request.asks();
    let dropped = Before::Discard(Discard::Close);
    let refused = |code: &str| {
        let evidence = format!("was answered {code} in the dependency's place");
        let reply = asks.refusal(code);
        reply.map(|reply| Injection::now(Before::Answer(reply), evidence))
    };
    Ok(match effect {
        Effect::LoseRequest => Injection::now(dropped, "was dropped before the dependency"),
        Effect::LoseReply => Injection::now(dropped, "took effect and its reply was dropped"),
        Effect::Refuse | Effect::Reset => {
            Injection::now(Before::Discard(Discard::Reset), "was reset")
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
            Injection::now(Before::Answer(asks.pretended()?), "was answered as if done")
        }
        Effect::AnswerFirst(later) => Injection::by_tap(Before::AnswerFirst(*later)),
        Effect::Spoil if asks.is_altered_by_proxy() => Injection::by_tap(Before::Spoil),
        Effect::Spoil | Effect::Lengthen => {
            let body = match effect {
                Effect::Spoil => asks.spoilt(),
                _ => asks.lengthened(MAX_VISIBILITY_SECONDS),
            };
            let body = body.ok_or_else(|| format!("no {effect} of such a call"))??;
            Injection::now(Before::ForwardInstead(body), "got there altered")
        }
        Effect::Again(later) if asks.repeater() == Some(Repeater::Proxy) => {
            Injection::by_tap(Before::ForwardAgain(Some(*later)))
        }
        Effect::Again(_) => return Err("no such call is made again later".to_owned()),
        _ => return Err(format!("no {effect} of such a call")),
    })
}

/// The same verdict for a call that has taken effect already: it is its reply that is lost
/// or replaced.
pub(crate) fn at_reply(verdict: Before) -> After {
    match verdict {
        Before::Discard(how) => After::Discard(how),
        Before::Answer(reply) => After::Replace(reply),
        _ => After::Deliver,
    }
}

/// What is done to a call, for its history.
pub(crate) fn describe(verdict: &Before) -> String {
    let what = match verdict {
        Before::Answer(reply) => return format!("answered {}", reply.describe()),
        Before::Discard(_) => "dropped",
        Before::Forward => "passed on",
        Before::ForwardTwice => "passed on twice",
        Before::ForwardInstead(_) => "passed on with another body",
        Before::TakeBack => "to be taken back",
        Before::AnswerFirst(_) => "to be answered first",
        Before::ForwardAgain(_) => "to be made again",
        Before::Spoil => "to get there altered",
    };
    what.to_owned()
}
