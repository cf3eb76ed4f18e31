//! Constants that the timeline and the reports share.

/// The file name of a timeline. It is in the same directory as the history.
pub const TIMELINE_FILE: &str = "timeline.json.gz";

/// The heading of a timeline excerpt.
pub const LEGEND: &str = "timeline (`▶` evidence, `!` fault or crash):";
