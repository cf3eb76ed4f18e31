//! Translates a fault's effect into an instruction for the proxy.

use rehearsal_proxy::intercept::{Call, CloseMode, Reply, ReplyAction, RequestAction};

use super::Effect;

/// The SQLSTATE for a write to a read-only server.
const READ_ONLY: &str = "25006";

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
}

impl Injection {
    pub(crate) fn confirmed(decision: RequestAction, evidence: impl Into<String>) -> Self {
        let confirmation = Confirmation::Immediate(evidence.into());
        Self {
            decision,
            confirmation,
        }
    }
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
        Effect::ErrorReply(code) | Effect::ReplaceReply(code) | Effect::RefuseRecipient(code) => {
            reject(code)?
        }
        Effect::Reply(scripted) if let Some(reply) = scripted.build(None) => Injection::confirmed(
            RequestAction::Respond(Reply::new(reply)),
            scripted.to_string(),
        ),
        Effect::ReadOnly => reject(READ_ONLY)?,
        Effect::Duplicate => {
            request.check_repeatable()?;
            Injection {
                decision: RequestAction::ForwardTwice,
                confirmation: Confirmation::BothCopies,
            }
        }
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
    };
    description.to_owned()
}
