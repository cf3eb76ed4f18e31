//! Starts a real PostgreSQL server from any installation that can be found.
//!
//! ```text
//! Search ─▶ Installation ─▶ template data directory (created once per version)
//!                                    │ copied
//!                                    ▼
//!                  PostgresServer: loopback, password, own PID namespace if allowed
//!                                    │ CREATE DATABASE … TEMPLATE
//!                                    ▼
//!                              one database per rehearsal
//! ```

mod account;
mod copy;
mod database;
mod databases;
mod error;
mod fetch;
mod home;
mod installation;
mod queries;
mod search;
mod server;
mod settings;
mod template;
mod template_database;
mod visitors;

pub(crate) use databases::Databases;
pub use error::DatabaseError;
pub use home::usual_bases;
pub use installation::{Installation, Origin, Version};
pub use search::Search;
pub use server::{PostgresServer, ServerOptions};
pub use template::remove_templates;
pub use template_database::TemplateDatabase;
pub use visitors::Visitor;
