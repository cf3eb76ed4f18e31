//! Remembers how the downloads of a job's document ended.
//!
//! A quarantine record holds a copy of the document, which takes one more download. The worker must
//! not repeat a download that has killed a worker, and must not wait forever for one that keeps
//! failing. The progress of a copy is stored as the stage of the receive that makes it.

use uuid::Uuid;

use super::attempts::AttemptKey;
use super::dependencies::Dependency;
use super::{Context, Store, StoreError};

/// How the latest download of a document ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LastDownload {
    /// The download neither failed nor crashed, or there was none.
    Harmless,
    /// The document store returned an error, and no outage explains it.
    Failed,
    /// The process died during the download, with no other message in flight.
    Crashed,
}

/// The progress of the download for a quarantine record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CopyStage {
    Running,
    Done,
    Failed,
    /// The document store is down, so the failure says nothing about this document.
    Postponed,
}

impl CopyStage {
    fn name(self) -> &'static str {
        match self {
            Self::Running => "copying",
            Self::Done => "copied",
            Self::Failed => "copy-failed",
            Self::Postponed => "copy-postponed",
        }
    }
}

impl Store {
    /// Returns how the latest download for `job` ended, in an attempt or for a quarantine record.
    pub(crate) async fn last_download(&self, job: Uuid) -> Result<LastDownload, StoreError> {
        self.with_timeout(async {
            // An attempt stays in the stage `started` until its download has finished.
            let last: Option<(bool, bool)> = sqlx::query_as(
                "select a.stage = 'copying' or (a.stage = 'started' and a.state = 'died'),
                        a.stage = 'copy-failed' or a.dependency is not distinct from $2
                 from attempts a
                 join jobs j on j.id = a.job_id and j.series = a.series
                 join incarnations i on i.id = a.incarnation
                 where a.job_id = $1 and case a.stage
                     when 'attempt-recorded' then false
                     when 'copy-postponed' then false
                     when 'started' then a.counted
                     when 'copying' then not may_act(i.id) and i.stop_requested_at is null
                                         and coalesce(i.in_flight_at_crash, 0) = 0
                     else true end
                 order by a.received_at desc limit 1",
            )
            .bind(job)
            .bind(Dependency::DocumentStore.name())
            .fetch_optional(&self.pool)
            .await?;
            Ok(match last {
                Some((true, _)) => LastDownload::Crashed,
                Some((false, true)) => LastDownload::Failed,
                Some((false, false)) | None => LastDownload::Harmless,
            })
        })
        .await
        .context("look up the last download")
    }

    /// Records the progress of a copy on `receive`, an attempt that has stepped back.
    pub(crate) async fn record_copy(
        &self,
        receive: &AttemptKey,
        stage: CopyStage,
    ) -> Result<(), StoreError> {
        self.with_timeout(async {
            sqlx::query("update attempts set stage = $3 where message_id = $1 and number = $2")
                .bind(&receive.message_id)
                .bind(receive.number)
                .bind(stage.name())
                .execute(&self.pool)
                .await
        })
        .await
        .map(|_| ())
        .context("record the progress of a copy")
    }
}
