//! A worker that packs one parcel for each order in its queue.

use std::env;
use std::error::Error;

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
    loop {
        let receive = sqs.receive_message().queue_url(&queue).wait_time_seconds(1);
        let Ok(received) = receive.send().await else {
            continue;
        };
        for message in received.messages() {
            let delete = sqs.delete_message().queue_url(&queue);
            let delete = delete.set_receipt_handle(message.receipt_handle.clone());
            if delete_first {
                delete.clone().send().await?;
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
