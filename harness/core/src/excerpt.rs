//! Names that the timeline and the reports share.

/// The name of a record's file beside its history.
pub const RECORD: &str = "timeline.json.gz";

/// What stands above a printed excerpt.
pub const LEGEND: &str = "what led there (`▶` shows it, `!` disturbed):";
