//! Translates a fault's effect into an instruction for the proxy.

use rehearsal_proxy::call::Replayer;
use rehearsal_proxy::intercept::{Call, CloseMode, ReplyAction, RequestAction};

use super::Effect;

/// The SQLSTATE for a write to a read-only server.
const READ_ONLY: &str = "25006";

/// The visibility timeout that [`Effect::ExtendVisibility`] sets. It is the maximum that SQS allows.
pub(crate) const MAX_VISIBILITY_SECONDS: u64 = 43_200;

/// An instruction for the proxy, and the condition that confirms that the fault took effect.
pub(crate) struct Injection {
    pub(crate) decision: RequestAction,
    pub(crate) confirmation: Confirmation,
}

/// The moment at which an injected fault is considered confirmed.
#[derive(Clone)]
pub(crate) enum Confirmation {
    /// The fault is confirmed immediately. The string describes what the fault did.
    Immediate(String),
    /// The fault is confirmed when the original request and its duplicate have both received a
    /// reply.
    BothCopies,
    /// The fault is confirmed when the proxy reports that it has applied the fault.
    ByProxy,
}

impl Injection {
    pub(crate) fn confirmed(decision: RequestAction, evidence: impl Into<String>) -> Self {
        let confirmation = Confirmation::Immediate(evidence.into());
        Self {
            decision,
            confirmation,
        }
    }

    fn confirmed_by_proxy(decision: RequestAction) -> Self {
        let confirmation = Confirmation::ByProxy;
        Self {
            decision,
            confirmation,
        }
    }
}

/// Returns whether `effect` is [`Effect::Replay`] and `call` is a request that the harness sent
/// again. Such a call must not trigger the fault a second time.
pub(crate) fn is_replayed_call(effect: &Effect, call: &Call) -> bool {
    matches!(effect, Effect::Replay(_)) && call.request.inner().is_replay()
}

/// Returns the proxy instruction that applies `effect` to `call`. If the effect cannot be applied,
/// the error says why.
pub(crate) fn for_request(effect: &Effect, call: &Call) -> Result<Injection, String> {
    let request = call.request.inner();
    let dropped = RequestAction::Disconnect(CloseMode::Close);
    let reject = |code: &str| {
        let evidence = format!("replied {code} instead of forwarding the request");
        let reply = request.error_reply(code);
        reply.map(|reply| Injection::confirmed(RequestAction::Respond(reply), evidence))
    };
    Ok(match effect {
        Effect::LoseRequest => Injection::confirmed(dropped, "dropped the request"),
        Effect::LoseReply => {
            Injection::confirmed(dropped, "forwarded the request and dropped the reply")
        }
        Effect::Refuse | Effect::Reset => Injection::confirmed(
            RequestAction::Disconnect(CloseMode::Reset),
            "reset the connection",
        ),
        Effect::ErrorReply(code) | Effect::ReplaceReply(code) => reject(code)?,
        Effect::ReadOnly => reject(READ_ONLY)?,
        Effect::Duplicate => {
            request.check_repeatable()?;
            Injection {
                decision: RequestAction::ForwardTwice,
                confirmation: Confirmation::BothCopies,
            }
        }
        Effect::FakeSuccess if request.is_altered_by_proxy() => {
            Injection::confirmed_by_proxy(RequestAction::RollBack)
        }
        Effect::FakeSuccess => Injection::confirmed(
            RequestAction::Respond(request.fake_success()?),
            "sent a fake success reply",
        ),
        Effect::EarlyReply(delay) => {
            Injection::confirmed_by_proxy(RequestAction::AcknowledgeEarly(*delay))
        }
        Effect::Corrupt if request.is_altered_by_proxy() => {
            Injection::confirmed_by_proxy(RequestAction::Corrupt)
        }
        Effect::Corrupt | Effect::ExtendVisibility => {
            let body = match effect {
                Effect::Corrupt => request.corrupted_body(),
                _ => request.body_with_visibility_timeout(MAX_VISIBILITY_SECONDS),
            };
            let body = body.ok_or_else(|| {
                format!("the fault `{effect}` does not apply to this kind of call")
            })??;
            Injection::confirmed(
                RequestAction::ForwardWithBody(body),
                "forwarded a modified request",
            )
        }
        Effect::Replay(delay) if request.replayer() == Some(Replayer::Proxy) => {
            Injection::confirmed_by_proxy(RequestAction::ForwardAndReplay(Some(*delay)))
        }
        Effect::Replay(_) => return Err("this kind of call cannot be replayed".to_owned()),
        _ => {
            return Err(format!(
                "the fault `{effect}` does not apply to this kind of call"
            ));
        }
    })
}

/// Converts an action on a request into the equivalent action on its reply. For example, `Respond`
/// becomes `Replace`.
pub(crate) fn for_reply(decision: RequestAction) -> ReplyAction {
    match decision {
        RequestAction::Disconnect(how) => ReplyAction::Disconnect(how),
        RequestAction::Respond(reply) => ReplyAction::Replace(reply),
        _ => ReplyAction::Deliver,
    }
}

/// Describes what the proxy does with a request. The text is recorded in the history.
pub(crate) fn describe(decision: &RequestAction) -> String {
    let description = match decision {
        RequestAction::Respond(reply) => return format!("answered {}", reply.describe()),
        RequestAction::Disconnect(_) => "dropped",
        RequestAction::Forward => "forwarded",
        RequestAction::ForwardTwice => "forwarded twice",
        RequestAction::ForwardWithBody(_) => "forwarded with a modified body",
        RequestAction::RollBack => "marked for rollback",
        RequestAction::AcknowledgeEarly(_) => "marked for an early reply",
        RequestAction::ForwardAndReplay(_) => "marked for replay",
        RequestAction::Corrupt => "marked for corruption",
    };
    description.to_owned()
}
