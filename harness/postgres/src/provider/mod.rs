//! Finds a PostgreSQL installation and uses it to start a real server.
//!
//! ```text
//! Search ─▶ Installation ─▶ template data directory (created once per version)
//!                                    │ copied
//!                                    ▼
//!                  PostgresServer (on 127.0.0.1, password-protected)
//!                                    │ CREATE DATABASE … TEMPLATE
//!                                    ▼
//!                              one database per rehearsal
//! ```

mod account;
mod connection_log;
mod copy;
mod data_dir;
mod database;
mod databases;
mod error;
mod fetch;
mod installation;
mod queries;
mod queue_tables;
mod rows;
mod search;
mod server;
mod settings;
mod state;
mod template;
mod template_database;

pub use connection_log::LoggedConnection;
pub(crate) use databases::PgProvider;
pub use error::DatabaseError;
pub use installation::{Installation, Origin, Version};
pub use search::Search;
pub use server::{PostgresServer, ServerOptions};
pub use template::remove_templates;
pub use template_database::TemplateDatabase;
