//! Explores both forms of the shop with `cargo test`.

use rehearsal::explore::{ExploreOptions, Shape};
use rehearsal::{Harness, Verdict};

#[test]
fn correct_shop_survives() {
    Harness::new("rehearsal.yaml").explore(&ExploreOptions::new());
}

#[test]
fn broken_shop_charges_twice_and_loses_an_update() {
    let exploration =
        Harness::new("broken.yaml").explore_expecting(Verdict::Failed, &ExploreOptions::new());
    let shapes: Vec<_> = exploration
        .findings()
        .iter()
        .filter_map(|finding| finding.shape)
        .collect();
    assert!(shapes.contains(&Shape::NotIdempotent), "{shapes:?}");
    assert!(shapes.contains(&Shape::LostUpdate), "{shapes:?}");
}
