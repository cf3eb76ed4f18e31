//! A shop that ships its orders with apalis.

use std::env;
use std::time::Duration;

use apalis::prelude::*;
use apalis_postgres::PostgresStorage;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use serde::{Deserialize, Serialize};
use sqlx::{PgConnection, PgPool};
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use uuid::Uuid;

const MAX_CRASHES: i32 = 3;
static ONE_AT_A_TIME: Mutex<()> = Mutex::const_new(());

/// The body of a request, and the argument of its job.
#[derive(Clone, Debug, Deserialize, Serialize)]
struct Order {
    reference: String,
}

#[tokio::main]
async fn main() -> Result<(), BoxDynError> {
    let pool = PgPool::connect("postgres://shop:shop@localhost:5432/shop").await?;
    match env::args().nth(1).as_deref() {
        Some("migrate") => {
            PostgresStorage::setup(&pool).await?;
            sqlx::raw_sql(include_str!("../schema.sql"))
                .execute(&pool)
                .await?;
        }
        Some("api") => {
            let routes = Router::new()
                .route("/orders", post(accept))
                .with_state(pool);
            axum::serve(TcpListener::bind("127.0.0.1:8080").await?, routes).await?;
        }
        Some("worker") => {
            // With a fixed name, the heartbeats of a new worker would keep a dead one's jobs locked.
            WorkerBuilder::new(Uuid::new_v4().to_string())
                .backend(PostgresStorage::<Order>::new(&pool))
                .data(pool)
                .build(ship_or_wait)
                .run()
                .await?;
        }
        _ => return Err("usage: shop migrate|api|worker".into()),
    }
    Ok(())
}

async fn accept(State(pool): State<PgPool>, Json(order): Json<Order>) -> StatusCode {
    match place(&pool, order).await {
        Ok(()) => StatusCode::ACCEPTED,
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

async fn place(pool: &PgPool, order: Order) -> Result<(), BoxDynError> {
    sqlx::query("insert into orders (reference) values ($1) on conflict do nothing")
        .bind(&order.reference)
        .execute(pool)
        .await?;
    let job = TaskBuilder::new(order).max_attempts(4).build();
    PostgresStorage::<Order>::new(pool).push_task(job).await?;
    Ok(())
}

fn is_broken() -> bool {
    env::var_os("BROKEN").is_some()
}

async fn ship_or_wait(order: Order, pool: Data<PgPool>) -> Result<(), BoxDynError> {
    let result = ship_or_quarantine(&order, &pool).await;
    if result.is_err() {
        // The next poll takes a failed job again, so a short outage would use up all its attempts.
        tokio::time::sleep(Duration::from_secs(120)).await;
    }
    result
}

/// Ships an order, unless it keeps killing the worker. apalis has no limit for such a job.
async fn ship_or_quarantine(order: &Order, pool: &PgPool) -> Result<(), BoxDynError> {
    if is_broken() {
        // Bug: an order that kills the worker is delivered again forever.
        return ship(order, pool).await;
    }
    // With one order in flight, a crash counts only against that order.
    let _turn = ONE_AT_A_TIME.lock().await;
    let starts: i32 = sqlx::query_scalar(
        "insert into unfinished values ($1, 1) \
         on conflict (reference) do update set starts = unfinished.starts + 1 returning starts",
    )
    .bind(&order.reference)
    .fetch_one(pool)
    .await?;
    if starts > MAX_CRASHES {
        sqlx::query(
            "update orders set is_quarantined = true where reference = $1 and not is_shipped",
        )
        .bind(&order.reference)
        .execute(pool)
        .await?;
        return Ok(());
    }
    let result = ship(order, pool).await;
    // Only a crash leaves the row behind, so the errors of an outage do not add up.
    sqlx::query("delete from unfinished where reference = $1")
        .bind(&order.reference)
        .execute(pool)
        .await?;
    result
}

async fn ship(order: &Order, pool: &PgPool) -> Result<(), BoxDynError> {
    charge(order).await?;
    let mut transaction = pool.begin().await?;
    let marked =
        sqlx::query("update orders set is_shipped = true where reference = $1 and not is_shipped")
            .bind(&order.reference)
            .execute(&mut *transaction)
            .await?;
    if marked.rows_affected() > 0 {
        take_copy(&mut transaction).await?;
    }
    Ok(transaction.commit().await?)
}

async fn charge(order: &Order) -> reqwest::Result<()> {
    let key = if is_broken() {
        // Bug: the payment service cannot recognize a second attempt.
        Uuid::new_v4().to_string()
    } else {
        order.reference.clone()
    };
    let request = reqwest::Client::new()
        .post("http://payments.example.com/charges")
        .header("Idempotency-Key", key)
        .timeout(Duration::from_secs(10))
        .json(order);
    request.send().await?.error_for_status()?;
    Ok(())
}

async fn take_copy(database: &mut PgConnection) -> sqlx::Result<()> {
    let update = if is_broken() {
        // Bug: another job can change the stock between the read and the write.
        let copies: i32 = sqlx::query_scalar("select copies from stock where product = 'book'")
            .fetch_one(&mut *database)
            .await?;
        sqlx::query("update stock set copies = $1 where product = 'book'").bind(copies - 1)
    } else {
        sqlx::query("update stock set copies = copies - 1 where product = 'book'")
    };
    update.execute(database).await?;
    Ok(())
}
