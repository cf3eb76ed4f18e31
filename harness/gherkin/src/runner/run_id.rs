//! Generates run IDs.

use rehearsal_core::ids::RunId;
use time::OffsetDateTime;
use uuid::Uuid;

/// Returns a UTC timestamp with a random suffix, such as `20261130-054107-1a2b3c`. IDs sort by
/// start time.
pub fn new_run_id() -> RunId {
    let now = OffsetDateTime::now_utc();
    let suffix = Uuid::new_v4().as_u128() & 0x00ff_ffff;
    RunId::new(format!(
        "{:04}{:02}{:02}-{:02}{:02}{:02}-{suffix:06x}",
        now.year(),
        u8::from(now.month()),
        now.day(),
        now.hour(),
        now.minute(),
        now.second(),
    ))
}
