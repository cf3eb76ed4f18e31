//! The code that the PostgreSQL and MySQL proxies share: the calls and their IDs, the tracking of
//! transactions, and tables that serve as queues.
//!
//! A protocol crate turns its messages into [`Statement`]s, tells a [`Transaction`] how each of them
//! ended, and implements [`table::QueueTables`] with its own queries.

mod call;
mod execution;
mod idempotent;
mod ids;
mod input_rows;
mod net_writes;
mod normalize;
mod row_stages;
mod sensitive;
mod statement;
mod statements;
mod subject;
pub mod table;
mod table_names;
mod transaction;

pub use self::call::{SqlError, SqlReply, SqlRequest, TransactionStatus};
pub use self::execution::Execution;
pub use self::statement::{Bind, CopiedRows, ReturnedRow, Statement};
pub use self::statements::Statements;
pub use self::transaction::Transaction;
