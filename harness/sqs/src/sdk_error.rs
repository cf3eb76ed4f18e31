//! Formats AWS SDK errors for error messages.

use std::error::Error;

use aws_sdk_sqs::error::{ProvideErrorMetadata, SdkError};
use rehearsal_core::text::root_cause;

/// Returns the error's code and message, or the connection problem if there was no valid response.
pub(crate) fn describe_error<E, R>(error: &SdkError<E, R>) -> String
where
    E: ProvideErrorMetadata + Error + 'static,
    R: std::fmt::Debug + 'static,
{
    match error {
        SdkError::TimeoutError(_) => {
            "the server accepted the connection but did not respond in time".to_owned()
        }
        SdkError::ServiceError(_) => {
            let Some(code) = error.code() else {
                return "the server returned an error without a code, so it is probably not an SQS server"
                    .to_owned();
            };
            match error.message() {
                Some(message) => format!("{code}: {message}"),
                None => code.to_owned(),
            }
        }
        SdkError::ResponseError(_) => {
            format!("the response is not valid SQS ({})", root_cause(error))
        }
        _ => format!("the server is unreachable ({})", root_cause(error)),
    }
}
