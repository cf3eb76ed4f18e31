//! Defines custom steps. The scenarios in `features/` use them together with the built-in steps.

use std::process::ExitCode;

use cucumber::{given, then, when};
use rehearsal::explore::ExploreOptions;
use rehearsal::{Fault, Harness, Rehearsal};

#[derive(Debug, Default, cucumber::World)]
struct Shop {
    rehearsal: Rehearsal,
    orders: usize,
}

impl AsMut<Rehearsal> for Shop {
    fn as_mut(&mut self) -> &mut Rehearsal {
        &mut self.rehearsal
    }
}

#[given(expr = "a customer with {int} orders")]
async fn customer(shop: &mut Shop, orders: usize) {
    shop.orders = orders;
    shop.rehearsal.declare(&format!("M1 to M{orders}")).await;
}

#[given(expr = "the worker crashes after packing {word}")]
async fn crash(shop: &mut Shop, message: String) {
    let fault = Fault::kill("worker", "packed").for_messages(&message);
    shop.rehearsal.inject(fault).await;
}

#[when("the customer places the orders")]
async fn place_orders(shop: &mut Shop) {
    let messages = format!("M1 to M{}", shop.orders);
    shop.rehearsal.submit(&messages).await;
}

#[then("every order has one parcel")]
async fn one_parcel_each(shop: &mut Shop) {
    let sql = "select order_id from parcels";
    let parcels = shop.rehearsal.query("database", sql).await;
    assert_eq!(parcels.len(), shop.orders);
}

#[then(expr = "the queue delivered {word} twice")]
async fn delivered_twice(shop: &mut Shop, message: String) -> Result<(), String> {
    let mut history = shop.rehearsal.history().await;
    history.retain(|entry| entry.event() == "delivered" && entry.message() == Some(&message));
    match history.len() {
        2 => Ok(()),
        count => Err(format!("{message} was delivered {count} times")),
    }
}

fn main() -> ExitCode {
    Harness::new("rehearsal.yaml")
        .program(env!("CARGO_BIN_EXE_packer"))
        .reports(env!("CARGO_TARGET_TMPDIR"))
        .with_exploration(ExploreOptions::new())
        .run_features_with::<Shop>("features")
}
