//! Why a server did not do what it was asked, in words for people.

use std::error::Error;

use aws_sdk_sqs::error::{ProvideErrorMetadata, SdkError};

/// Its code and message; where it did not answer at all, what the connection met.
pub(crate) fn why<E, R>(error: &SdkError<E, R>) -> String
where
    E: ProvideErrorMetadata + Error + 'static,
    R: std::fmt::Debug + 'static,
{
    match error {
        SdkError::TimeoutError(_) => {
            "it takes the connection and does not answer in time".to_owned()
        }
        SdkError::ServiceError(_) => {
            let Some(code) = error.code() else {
                return "it answers with an error that has no code, as no SQS server does"
                    .to_owned();
            };
            match error.message() {
                Some(message) => format!("{code}: {message}"),
                None => code.to_owned(),
            }
        }
        SdkError::ResponseError(_) => {
            format!("its answer is none of an SQS server ({})", innermost(error))
        }
        _ => format!("nobody answers there ({})", innermost(error)),
    }
}

/// What is beneath all that explains it.
fn innermost(error: &dyn Error) -> String {
    let mut cause = error;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    cause.to_string()
}
