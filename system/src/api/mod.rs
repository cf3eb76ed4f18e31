//! The HTTP API, which accepts jobs and reports their status.

mod canonical;
mod status;
mod submit;

use axum::Json;
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use serde_json::json;

use crate::store::{Store, StoreError};
use crate::{config, shutdown};

/// A fatal error in the API.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApiError {
    /// The address is in use, or the signal handlers could not be installed.
    #[error("cannot serve on {0}")]
    Serve(std::net::SocketAddr, #[source] std::io::Error),
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Serves requests until SIGTERM, then finishes the requests that are in progress.
pub(crate) async fn run(settings: config::Api) -> Result<(), ApiError> {
    let serve_error = |error| ApiError::Serve(settings.listen, error);
    let stop = shutdown::listen().map_err(serve_error)?;
    let connections = settings.database_connections;
    let connected = Store::connect_with_retry(&settings.database, "api", connections);
    let Some(store) = stop.run_until_cancelled(connected).await.transpose()? else {
        return Ok(());
    };
    let router = Router::new()
        .route("/healthz", get(health))
        .route("/outbox", get(backlog))
        .route("/jobs", post(submit::submit))
        .route("/jobs/{job}", get(status::status))
        .with_state(Api {
            store,
            outbox: settings.outbox,
        });
    let listener = tokio::net::TcpListener::bind(settings.listen)
        .await
        .map_err(serve_error)?;
    axum::serve(listener, router)
        .with_graceful_shutdown(stop.cancelled_owned())
        .await
        .map_err(serve_error)
}

/// The state shared by all request handlers.
#[derive(Clone)]
struct Api {
    store: Store,
    outbox: config::Outbox,
}

async fn health(State(api): State<Api>) -> Result<&'static str, Unavailable> {
    api.store.ping().await?;
    Ok("ok\n")
}

async fn backlog(State(api): State<Api>) -> Result<Response, Unavailable> {
    let lag = api.outbox.outbox_lag;
    Ok(Json(api.store.backlog(lag).await?).into_response())
}

/// A database error, returned to the client as 503. The request is safe to retry.
struct Unavailable(StoreError);

impl From<StoreError> for Unavailable {
    fn from(error: StoreError) -> Self {
        Self(error)
    }
}

impl IntoResponse for Unavailable {
    fn into_response(self) -> Response {
        tracing::error!("{}", crate::error_chain(self.0));
        problem(
            StatusCode::SERVICE_UNAVAILABLE,
            "the database is unavailable; retry the same request",
        )
    }
}

fn problem(status: StatusCode, error: &str) -> Response {
    (status, Json(json!({ "error": error }))).into_response()
}
