//! The PostgreSQL proxy, tested with real clients and a real server.

#![allow(unreachable_pub)]

mod copy;
mod disconnect;
mod durable;
mod fixture;
mod injection;
mod interception;
mod protocol;
mod raw;
mod recorder;
mod transactions;
