//! Tests protocol mutations, in which the proxy makes the database appear to misbehave. Each test
//! compares the reply that the client receives with what the database really stored.

use std::time::Duration;

use futures::FutureExt;
use rehearsal_postgres::proxy::TransactionStatus;
use rehearsal_proxy::intercept::RequestAction;
use sqlx::{Connection, Row as _};

use super::fixture::Fixture;

const INSERT: &str = "INSERT INTO t VALUES ($1, $2) RETURNING text";

/// Inserts a row and returns the text that the client gets back.
async fn insert(session: &mut sqlx::PgConnection, id: i32) -> Result<String, sqlx::Error> {
    let row = sqlx::query(INSERT).bind(id).bind("some content");
    Ok(row.fetch_one(session).await?.get(0))
}

#[tokio::test]
async fn rolled_back_commit_is_acknowledged() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut proxied = fixture.proxied().await;
    fixture
        .recorder
        .before("COMMIT", || async { RequestAction::RollBack }.boxed());
    for id in 1..=2 {
        let mut transaction = proxied.begin().await.unwrap();
        assert_eq!(insert(&mut transaction, id).await.unwrap(), "some content");
        transaction.commit().await.unwrap();
    }
    assert!(fixture.rows().await.is_empty() && fixture.recorder.durable().is_empty());
    assert!(
        fixture
            .recorder
            .mutation_results()
            .iter()
            .all(Result::is_ok)
    );
    assert_eq!(fixture.recorder.mutation_results().len(), 2);
    let last = fixture.recorder.replies().pop().unwrap();
    assert_eq!(
        (last.tags, last.status),
        (vec!["COMMIT".to_owned()], TransactionStatus::Idle)
    );
    fixture
        .recorder
        .before("none", || async { RequestAction::Forward }.boxed());
    assert_eq!(insert(&mut proxied, 3).await.unwrap(), "some content");
    assert_eq!(fixture.rows().await, [3], "the session should still work");
}

#[tokio::test]
async fn dropped_insert_is_acknowledged() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut proxied = fixture.proxied().await;
    insert(&mut proxied, 1).await.unwrap();
    fixture
        .recorder
        .before("INSERT", || async { RequestAction::RollBack }.boxed());
    assert_eq!(insert(&mut proxied, 2).await.unwrap(), "some content");
    let mut transaction = proxied.begin().await.unwrap();
    assert_eq!(insert(&mut transaction, 3).await.unwrap(), "some content");
    sqlx::query("UPDATE t SET text = 'kept'")
        .execute(&mut *transaction)
        .await
        .unwrap();
    transaction.commit().await.unwrap();
    assert_eq!(
        fixture.rows().await,
        [1],
        "the rest of the transaction should commit"
    );
    assert_eq!(fixture.recorder.mutation_results().len(), 2);
    assert!(
        fixture
            .recorder
            .mutation_results()
            .iter()
            .all(Result::is_ok)
    );
    let durable = fixture.recorder.durable();
    assert_eq!(
        durable.iter().filter(|sql| sql.contains("INSERT")).count(),
        1,
        "{durable:?}"
    );
}

#[tokio::test]
async fn real_errors_are_not_masked() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut proxied = fixture.proxied().await;
    insert(&mut proxied, 1).await.unwrap();
    fixture
        .recorder
        .before("INSERT", || async { RequestAction::RollBack }.boxed());
    assert!(insert(&mut proxied, 1).await.is_err());
    let mut transaction = proxied.begin().await.unwrap();
    assert!(insert(&mut transaction, 1).await.is_err());
    let failed = sqlx::query("SELECT 1").execute(&mut *transaction).await;
    assert!(failed.is_err(), "the transaction should be aborted");
    transaction.rollback().await.unwrap();
    assert!(
        fixture
            .recorder
            .mutation_results()
            .iter()
            .all(Result::is_err)
    );
    assert_eq!(fixture.rows().await, [1]);
}

#[tokio::test]
async fn early_acknowledgment_still_commits() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut proxied = fixture.proxied().await;
    let delay = Duration::from_millis(300);
    fixture.recorder.before("COMMIT", move || {
        async move { RequestAction::AcknowledgeEarly(delay) }.boxed()
    });
    let mut transaction = proxied.begin().await.unwrap();
    insert(&mut transaction, 1).await.unwrap();
    transaction.commit().await.unwrap();
    assert!(
        fixture.recorder.durable().is_empty(),
        "the client should get its reply before the commit is durable"
    );
    // The proxy delays the next call until the commit has really finished.
    proxied.ping().await.unwrap();
    assert_eq!(fixture.rows().await, [1]);
    assert_eq!(fixture.recorder.durable().len(), 1);
    assert!(fixture.recorder.mutation_results()[0].is_ok());
}

#[tokio::test]
async fn early_acknowledgment_applies_only_to_commits() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut proxied = fixture.proxied().await;
    let delay = Duration::from_mins(1);
    fixture.recorder.before("INSERT", move || {
        async move { RequestAction::AcknowledgeEarly(delay) }.boxed()
    });
    insert(&mut proxied, 1).await.unwrap();
    assert_eq!(fixture.rows().await, [1]);
    assert!(fixture.recorder.mutation_results()[0].is_err());
}

#[tokio::test]
async fn corrupts_one_letter_of_longest_value() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut proxied = fixture.proxied().await;
    fixture
        .recorder
        .before("INSERT", || async { RequestAction::Corrupt }.boxed());
    assert_eq!(insert(&mut proxied, 1).await.unwrap(), "some cpntent");
    assert!(fixture.recorder.mutation_results()[0].is_ok());
}
