//! The shop takes the job from a queue and gives it to the subscribers.

use super::*;
use crate::history::CountSource;

fn taken() -> Story {
    let sent = accepted().sent_by(&one("door"), "intake", "M1", "intake");
    sent.takes("shop", "intake")
}

#[test]
fn a_relay_hands_a_job_on_to_subscribers_or_ends_it_before_them() {
    let taken = accepted().sent_by(&one("door"), "intake", "M1", "intake");
    right(&[], taken.clone().does("shop", "intake", "put-aside"));
    let half = taken.takes("shop", "intake").sends("shop", &["orders"]);
    right(&[], half.clone().packs());
    assert_eq!(told(&[], half.clone().deletes("shop", "intake")).len(), 1);
    let whole = half.sends("shop", &["audit"]).deletes("shop", "intake");
    let done = whole.packs().audits();
    right(
        &[],
        done.sends("door", &["intake 2"]).drops("shop", "intake 2"),
    );
}

#[test]
fn its_end_answers_for_who_lacks_the_job_only_if_it_gave_up_halfway() {
    let gave_up = taken()
        .sends("shop", &["orders"])
        .passes("shop", "put-aside");
    right(&[], gave_up.deletes("shop", "intake").packs());
    let went_on = taken()
        .passes("shop", "put-aside")
        .sends("shop", &["orders"]);
    let judged = judged(&[], &went_on.deletes("shop", "intake").packs().quiet());
    let [lost] = &judged.violations[..] else {
        panic!("{judged:?}");
    };
    assert!(lost.text.contains("`queue/audit` never got it"));
    // The submission, the other's copy, and the deletion.
    assert_eq!(lost.evidence.len(), 3);
}

#[test]
fn it_deletes_its_copy_only_after_the_last_of_its_sends() {
    let half = || taken().sends("shop", &["orders"]).deletes("shop", "intake");
    let late = half().sends("shop", &["audit"]).packs().audits();
    let early = "a copy of M1 was deleted before the copy that carries its job on was in any queue";
    assert_eq!(told(&[], late), [early]);
    let packed = || half().takes("packer", "orders").passes("packer", "shipped");
    let chain = packed()
        .sends("packer", &["audit"])
        .deletes("packer", "orders");
    right(&[], chain.audits());
    let asked_again = packed()
        .sends("packer", &["intake 2"])
        .deletes("packer", "orders")
        .takes("shop", "intake 2")
        .sends("shop", &["audit"])
        .deletes("shop", "intake 2");
    right(&[], asked_again.audits());
}

#[test]
fn its_dead_letter_is_no_finished_work_while_a_subscriber_lacks_the_job() {
    let warnings = |copies| {
        let story = taken().sends("shop", copies).packs();
        let story = if copies.len() > 1 {
            story.audits()
        } else {
            story
        };
        let counted = story
            .quiet()
            .counted(DEAD_LETTERS, None, CountSource::Claim, 1);
        judged(&[], &counted).warnings.len()
    };
    assert_eq!(warnings(&["orders"]), 0);
    assert_eq!(warnings(&["orders", "audit"]), 1);
}
