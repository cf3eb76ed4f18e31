//! Stores each payment.

use std::env;
use std::error::Error;

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{ClientConfig, Message};

const INSERT: &str = "insert into payments \
    select * from json_populate_record(null::payments, $1::text::json) on conflict do nothing";

fn main() -> Result<(), Box<dyn Error>> {
    let is_fixed = env::args().any(|argument| argument == "fixed");
    let mut database = postgres::Client::connect(&env::var("DATABASE_URL")?, postgres::NoTls)?;
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", env::var("KAFKA")?);
    config.set("group.id", "billing");
    if is_fixed {
        config.set("enable.auto.offset.store", "false");
    }
    let consumer: BaseConsumer = config.create()?;
    consumer.subscribe(&["payments"])?;
    // librdkafka recovers from its errors by itself.
    for record in consumer.iter().flatten() {
        let payment = str::from_utf8(record.payload().unwrap_or_default())?;
        database.execute(INSERT, &[&payment])?;
        if is_fixed {
            consumer.store_offset_from_message(&record)?;
        }
    }
    Ok(())
}
