//! What happens at queues, in words.

use rehearsal_core::ids::CallId;

use super::{Context, Draft, LineKind, Weight};
use crate::history::Event;

/// What queues take.
pub(super) fn of_sending(event: &Event, context: &Context<'_>) -> Option<Draft> {
    use Weight::{Noise, Notable};
    let by = |draft: Draft, call: CallId| draft.of_author(context.asked(call).0);
    Some(match event {
        Event::Sent {
            call,
            queue,
            message,
            ..
        } => by(
            Draft::new(
                LineKind::Sent,
                Notable,
                format!("sent a copy to {}", context.bare(queue)),
            )
            .about(message),
            *call,
        ),
        Event::Placed {
            call,
            group,
            sequence,
            ..
        } => by(
            Draft::new(
                LineKind::Detail,
                Noise,
                format!("it puts it into group {group} as {sequence}"),
            ),
            *call,
        ),
        _ => return None,
    })
}

/// What queues hand out, and what becomes of it.
pub(super) fn of_queue(event: &Event, context: &Context<'_>) -> Option<Draft> {
    use Weight::Notable;
    let by = |draft: Draft, call: CallId| draft.of_author(context.asked(call).0);
    Some(match event {
        Event::Delivered {
            author,
            queue,
            message,
            deliverable,
            ..
        } => {
            let lost = if *deliverable {
                ""
            } else {
                ", and was gone before it arrived"
            };
            Draft::new(
                LineKind::Delivered,
                Notable,
                format!("received a copy from {}{lost}", context.bare(queue)),
            )
            .of_author(Some(author))
            .about(message)
        }
        Event::Deleted {
            author,
            message,
            kept,
            ..
        } => {
            let what = match kept {
                Some(true) => "deleted its copy by a receipt that was over: the queue kept it",
                _ => "deleted its copy",
            };
            Draft::new(LineKind::Deleted, Notable, what)
                .of_author(Some(author))
                .about(message)
        }
        Event::VisibilityChanged {
            call,
            message,
            seconds,
            ..
        } => {
            let what = match seconds {
                0 => "gave its copy back".to_owned(),
                _ => format!("hides its copy for {seconds} s more"),
            };
            by(
                Draft::new(LineKind::Visible, Notable, what).about(message),
                *call,
            )
        }
        Event::Lengthened { seconds, .. } => Draft::new(
            LineKind::Injected,
            Notable,
            format!("its call hides for {seconds} s"),
        ),
        Event::Orphaned { receipts } => Draft::new(
            LineKind::Visible,
            Weight::Noise,
            format!("deliveries that nobody has any more: {}", receipts.len()),
        ),
        Event::Revoked { receipts } => Draft::new(
            LineKind::Visible,
            Weight::Noise,
            format!("deliveries taken from their receivers: {}", receipts.len()),
        ),
        Event::Expired { message, owner, .. } => Draft::new(
            LineKind::Visible,
            Notable,
            format!("makes the copy of {owner} visible at once"),
        )
        .about(message),
        _ => return None,
    })
}
