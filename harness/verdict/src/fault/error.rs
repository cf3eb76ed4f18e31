//! Faults that fail one call, after which the job can still succeed.

use rehearsal_core::normalized::Signature;

use super::Fault;
use super::LOW_PRIORITY;
use super::planner::{Candidate, Planner, Work};
use super::spot::{Spot, Worth};
use super::words::{Scene, Words};
use crate::model::conflict::is_read;
use crate::model::coverage::Gap;
use crate::model::flow::{CallKind, Flow};
use crate::model::point::TestCase;

pub(super) struct LostRequest;

impl Fault for LostRequest {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        planner.at_each_call(work, gaps)
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene {
            process,
            dependency,
            call,
            plain_call,
            ..
        } = scene;
        Words {
            trigger: format!("after an error from `{dependency}`"),
            event: format!("`{process}` loses its connection before {call}"),
            note: format!("{plain_call} fails"),
        }
    }

    fn worth(&self, spot: &Spot<'_>) -> Worth {
        error_worth(spot)
    }
}

pub(super) struct LostReply;

impl Fault for LostReply {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        planner.at_each_call(work, gaps)
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene {
            process,
            dependency,
            call,
            ..
        } = scene;
        Words {
            trigger: format!("after a lost reply from `{dependency}`"),
            event: format!("`{process}` loses the reply to {call}"),
            note: "the reply is lost".to_owned(),
        }
    }

    fn fits(&self, _planner: &Planner<'_>, candidate: Candidate<'_>) -> bool {
        candidate.point.reply.is_some()
    }

    fn worth(&self, spot: &Spot<'_>) -> Worth {
        // The library handles this like the error before the call, and its record is complete.
        let is_handled = spot.is_library() && !spot.target.kind.is_delivery();
        if spot.only_fills_cache() || is_handled {
            return Worth::Needless;
        }
        lost_reply_worth(spot)
    }

    fn priority(&self, test: &TestCase, flow: &Flow) -> u8 {
        match flow.target(test) {
            Some(call) if call.kind == CallKind::Read => LOW_PRIORITY,
            // This finds most of what a kill at the same point does, and its confirmation serves both.
            _ => 3,
        }
    }
}

pub(super) struct Rejected;

impl Fault for Rejected {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        planner.at_each_call(work, gaps)
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene {
            process,
            dependency,
            call,
            plain_call,
            ..
        } = scene;
        Words {
            trigger: format!("after an error from `{dependency}`"),
            event: format!("`{process}` gets an error from {call}"),
            note: format!("{plain_call} fails"),
        }
    }

    fn worth(&self, spot: &Spot<'_>) -> Worth {
        if spot.only_fills_cache() {
            // A job that fails here has had its earlier effects, and its retry may repeat them.
            return Worth::OnceBetweenEffects;
        }
        error_worth(spot)
    }

    fn priority(&self, _test: &TestCase, _flow: &Flow) -> u8 {
        2
    }
}

pub(super) struct Unavailable;

impl Fault for Unavailable {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        planner.at_each_call(work, gaps)
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene {
            process,
            dependency,
            call,
            plain_call,
            ..
        } = scene;
        Words {
            trigger: format!("while `{dependency}` is down"),
            event: format!("`{process}` keeps getting errors from {call}"),
            note: format!("{plain_call} fails"),
        }
    }

    fn worth(&self, spot: &Spot<'_>) -> Worth {
        error_worth(spot)
    }
}

pub(super) struct Unanswered;

impl Fault for Unanswered {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        planner.at_each_call(work, gaps)
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene {
            process,
            dependency,
            call,
            ..
        } = scene;
        Words {
            trigger: format!("after a lost reply from `{dependency}`"),
            event: format!("`{process}` keeps losing the reply to {call}"),
            note: "the reply is lost".to_owned(),
        }
    }

    fn fits(&self, _planner: &Planner<'_>, candidate: Candidate<'_>) -> bool {
        candidate.point.reply.is_some()
    }

    fn worth(&self, spot: &Spot<'_>) -> Worth {
        lost_reply_worth(spot)
    }
}

pub(super) struct Hang;

impl Fault for Hang {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        planner.at_each_call(work, gaps)
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene {
            process,
            dependency,
            call,
            plain_call,
            ..
        } = scene;
        Words {
            trigger: format!("if `{dependency}` never answers"),
            event: format!("`{process}` never gets a reply to {call}"),
            note: format!("{plain_call} gets no reply"),
        }
    }

    fn fits(&self, planner: &Planner<'_>, candidate: Candidate<'_>) -> bool {
        let protocol = planner.protocol_at(candidate.point);
        // Only a service commonly stalls. A connection to a database or a broker is rarely given a
        // timeout, and needs none while its server is healthy.
        candidate.point.reply.is_none()
            && (protocol.is_service() || protocol.has_objects() && !planner.has_default_faults())
    }
}

pub(super) struct RateLimited;

impl Fault for RateLimited {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        planner.at_each_call(work, gaps)
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene {
            process,
            dependency,
            call,
            plain_call,
            ..
        } = scene;
        Words {
            trigger: format!("after status 429 from `{dependency}`"),
            event: format!("`{process}` gets status 429 with `Retry-After` from {call}"),
            note: format!("{plain_call} gets status 429"),
        }
    }

    fn fits(&self, planner: &Planner<'_>, candidate: Candidate<'_>) -> bool {
        let point = candidate.point;
        point.reply.is_none()
            && planner.protocol_at(point).is_service()
            && matches!(point.call.signature, Signature::Request { .. })
    }
}

pub(super) struct PartialBatch;

impl Fault for PartialBatch {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        planner.at_each_call(work, gaps)
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene {
            process,
            dependency,
            call,
            plain_call,
            ..
        } = scene;
        Words {
            trigger: format!("after a failed entry in a batch to `{dependency}`"),
            event: format!(
                "`{process}` gets a successful reply to {call} that lists one entry as failed"
            ),
            note: format!("one entry of {plain_call} fails"),
        }
    }

    fn fits(&self, planner: &Planner<'_>, candidate: Candidate<'_>) -> bool {
        let point = candidate.point;
        let Signature::Action { action, .. } = &point.call.signature else {
            return false;
        };
        point.reply.is_none() && planner.protocol_at(point).entry_error(action).is_some()
    }
}

fn error_worth(spot: &Spot<'_>) -> Worth {
    if !spot.only_reads() {
        Worth::Needed
    } else if is_read(spot.target) {
        Worth::OnceForReads
    } else {
        // A call such as `PING` or `begin` only prepares a connection.
        Worth::Needless
    }
}

/// At a read, the caller sees an error either way, and nothing durable has changed.
fn lost_reply_worth(spot: &Spot<'_>) -> Worth {
    Worth::needed_if(spot.target.kind != CallKind::Read)
}
