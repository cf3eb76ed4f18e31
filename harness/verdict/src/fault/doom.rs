//! Faults after which the job of one message cannot succeed.

use rehearsal_core::normalized::{Signature, Verb};
use rehearsal_manifest::Submit;

use super::Fault;
use super::job::Job;
use super::planner::{Candidate, Planner, Work};
use super::words::{Scene, Words};
use crate::model::coverage::Gap;
use crate::model::point::{BadField, Site, TestCase};

pub(super) struct PermanentError;

impl Fault for PermanentError {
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
            trigger: format!("after a permanent error from `{dependency}`"),
            event: format!("`{process}` gets a permanent error from {call}"),
            note: format!("{plain_call} fails"),
        }
    }

    fn fits(&self, planner: &Planner<'_>, candidate: Candidate<'_>) -> bool {
        let point = candidate.point;
        let protocol = planner.protocol_at(point);
        // The statement that records the failure is often the job's own `update`.
        let first = point.call.facts.statements().first();
        let is_insert = matches!(point.call.signature, Signature::Statements(_))
            && first.is_some_and(|statement| statement.verb == Verb::Insert);
        // Only a service commonly refuses for good.
        point.reply.is_none()
            && protocol.permanent_error().is_some()
            && (protocol.is_service() || is_insert && !planner.has_default_faults())
    }
}

pub(super) struct BadMessage;

impl Fault for BadMessage {
    fn plan(&self, planner: &Planner<'_>, _work: &Work<'_>, _gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        bad_fields(planner)
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene { process, place, .. } = scene;
        Words {
            trigger: "after a bad message".to_owned(),
            event: format!("`{process}` gets a message {place}"),
            note: format!("gets a message {}", scene.test.location),
        }
    }
}

pub(super) struct RefusedRecipient;

impl Fault for RefusedRecipient {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        planner.at_each_call(work, gaps)
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene {
            process,
            dependency,
            ..
        } = scene;
        Words {
            trigger: format!("after `{dependency}` refuses a recipient"),
            event: format!("`{process}` gets 550 from `{dependency}` at `RCPT TO`"),
            note: "the recipient is refused".to_owned(),
        }
    }

    fn fits(&self, planner: &Planner<'_>, candidate: Candidate<'_>) -> bool {
        let point = candidate.point;
        // A service speaks HTTP or SMTP, and only the calls of SMTP are actions.
        point.reply.is_none()
            && planner.protocol_at(point).is_service()
            && matches!(point.call.signature, Signature::Action { .. })
    }
}

pub(super) struct RefusedAmongGood;

impl Fault for RefusedAmongGood {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, _gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        // With one message, this would repeat `permanent-error`.
        if planner.load.is_sample() {
            return Vec::new();
        }
        let choose = |job: &Job<'_>| {
            let mut requests = job.requests(planner);
            // A job can often do without the reply to a read.
            requests.sort_by_key(|(call, _)| (!call.names_message, !call.kind.is_request()));
            requests.into_iter().next().map(|(_, point)| point)
        };
        let points = Job::once_for_each(planner, work, Job::queue, choose);
        points
            .iter()
            .map(|point| planner.with_backlog(point))
            .collect()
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
            trigger: format!("if `{dependency}` refuses one message of five"),
            event: format!(
                "`{process}` gets a permanent error from {call} for M3, while four good messages wait"
            ),
            note: format!("{plain_call} fails for M3"),
        }
    }
}

pub(super) struct Poison;

impl Fault for Poison {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, _gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        let choose = |job: &Job<'_>| job.work(planner).map(|(_, point)| point);
        let points = Job::once_for_each(planner, work, Job::queue, choose);
        points
            .iter()
            .map(|point| planner.with_backlog(point))
            .collect()
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene {
            test,
            process,
            place,
            ..
        } = scene;
        let message = test
            .load()
            .victim
            .map_or("its message", |_| "M3 of five messages");
        Words {
            trigger: "with a poison message".to_owned(),
            event: format!("`{process}` dies {place} at every attempt for {message}"),
            note: "killed by the poison message".to_owned(),
        }
    }
}

/// Returns two tests for each top-level field of a queue message, except for those that identify
/// the message. Without its ID, a system could not record what it has rejected.
fn bad_fields(planner: &Planner<'_>) -> Vec<TestCase> {
    let Submit::Queue(submit) = planner
        .manifest()
        .messages
        .submit_of(planner.load.kind_of(1))
    else {
        return Vec::new();
    };
    let queue = (submit.dependency.clone(), submit.queue.clone());
    let mut roles = planner.roles().into_iter();
    let Some(process) = roles.find(|role| {
        planner.manifest().processes[*role]
            .consumes
            .contains(&queue)
    }) else {
        return Vec::new();
    };
    let fields = submit.body.as_object().into_iter().flatten();
    let is_id = |text: String| {
        ["key", "uuid", "name", "slug"]
            .iter()
            .any(|field| text.contains(&format!("${{message.{field}}}")))
    };
    let names = fields.filter(|(_, value)| !is_id(value.to_string()));
    let tests = names.flat_map(|(name, _)| {
        [(true, "without"), (false, "with a mistyped")].map(|(is_missing, words)| {
            let field = BadField {
                process: process.clone(),
                dependency: submit.dependency.clone(),
                name: name.clone(),
                is_missing,
            };
            planner.at(Site::Field(field), format!("{words} \"{name}\""))
        })
    });
    tests.collect()
}
