//! Constants for timelines, which are the human-readable form of a history.

/// The name of the file that stores a timeline. The file is in the same directory as the history.
pub const TIMELINE_FILE: &str = "timeline.json.gz";

/// The heading of a timeline excerpt.
pub const LEGEND: &str = "timeline (`▶` evidence, `!` fault or crash):";
