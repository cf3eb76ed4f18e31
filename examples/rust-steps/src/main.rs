//! A worker that packs one parcel for each order in its queue. With `COURIER_URL`, it also books a pickup.

use std::env;
use std::error::Error;
use std::time::Duration;

use aws_credential_types::Credentials;
use aws_sdk_sqs::config::Region;
use sqlx::{Connection as _, PgConnection};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut database = PgConnection::connect(&env::var("DATABASE_URL")?).await?;
    if env::args().any(|argument| argument == "migrate") {
        let schema = "create table parcels (order_id text primary key)";
        sqlx::query(schema).execute(&mut database).await?;
        return Ok(());
    }
    let config = aws_sdk_sqs::Config::builder()
        .region(Region::new("us-east-1"))
        .endpoint_url(env::var("SQS_ENDPOINT")?)
        .credentials_provider(Credentials::from_keys("example", "example", None))
        .http_client(aws_smithy_http_client::Builder::new().build_http());
    let sqs = aws_sdk_sqs::Client::from_conf(config.build());
    let queue = env::var("QUEUE_URL")?;
    // A deliberate bug for the tests to find.
    let delete_first = env::var("DELETE_FIRST")? == "yes";
    let courier = env::var("COURIER_URL").ok().map(Courier::new);
    loop {
        let receive = sqs.receive_message().queue_url(&queue).wait_time_seconds(1);
        let Ok(received) = receive.send().await else {
            tokio::time::sleep(Duration::from_secs(5)).await;
            continue;
        };
        for message in received.messages() {
            let delete = sqs.delete_message().queue_url(&queue);
            let delete = delete.set_receipt_handle(message.receipt_handle.clone());
            if delete_first {
                delete.clone().send().await?;
            }
            if let Some(courier) = &courier
                && courier
                    .book(message.body().unwrap_or_default())
                    .await
                    .is_err()
            {
                // The queue delivers the message again. Each receive uses up an attempt, so make
                // none during an outage.
                courier.wait_until_healthy().await;
                continue;
            }
            sqlx::query("insert into parcels values ($1::json ->> 'id') on conflict do nothing")
                .bind(message.body())
                .execute(&mut database)
                .await?;
            if !delete_first {
                delete.send().await?;
            }
        }
    }
}

struct Courier {
    url: String,
    client: reqwest::Client,
}

impl Courier {
    fn new(url: String) -> Self {
        // `reqwest` needs this if it has the feature `rustls-no-provider`.
        #[expect(
            deprecated,
            reason = "the alternative to `ring` takes minutes to build"
        )]
        let _ = rustls::crypto::ring::default_provider().install_default();
        #[expect(
            clippy::disallowed_methods,
            reason = "a worker does not use the harness"
        )]
        let client = reqwest::Client::new();
        Self { url, client }
    }

    /// Books the pickup of an order. The courier ignores a repeated request with the same key.
    async fn book(&self, body: &str) -> Result<(), Box<dyn Error>> {
        let order: serde_json::Value = serde_json::from_str(body)?;
        let id = order["id"].as_str().ok_or("the order has no ID")?;
        let request = self.client.post(format!("{}/bookings", self.url));
        let request = request.header("Idempotency-Key", id).json(&order);
        request.send().await?.error_for_status()?;
        Ok(())
    }

    async fn wait_until_healthy(&self) {
        loop {
            let response = self.client.get(format!("{}/health", self.url)).send().await;
            if response.is_ok_and(|response| response.status().is_success()) {
                return;
            }
            tokio::time::sleep(Duration::from_secs(5)).await;
        }
    }
}
