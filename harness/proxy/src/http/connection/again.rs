//! Calls that a tap makes again, as their process would.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::Exchanges;
use crate::http::dialect::Dialect;
use crate::http::message::RequestMessage;
use crate::tap::Call;

/// What all wire attempts of one call of an SDK have in common.
const INVOCATION: &str = "amz-sdk-invocation-id";

/// How the invocation of a call begins that a tap makes again.
pub const AGAIN: &str = "rehearsal-again-";

impl<D: Dialect> Exchanges<D> {
    /// Makes a call again as the process would, on a connection of its own to this tap; what is
    /// answered is heard by nobody.
    pub(super) fn make_again(
        &self,
        call: &Arc<Call>,
        request: &RequestMessage,
        later: Option<Duration>,
    ) {
        let (context, near) = (self.context.clone(), self.near);
        let (call, mut request) = (Arc::clone(call), request.clone());
        // What the first one is decided to be does not hold for this one.
        request.headers.remove(INVOCATION);
        let invocation = format!("{AGAIN}{}", call.id);
        request.headers.push(INVOCATION, invocation.into_bytes());
        tokio::spawn(async move {
            let director = &context.tap.director;
            let moment = async {
                match later {
                    Some(later) => {
                        tokio::time::sleep(later).await;
                        true
                    }
                    None => director.moment(&call).await,
                }
            };
            let its_time = tokio::select! {
                its_time = moment => its_time,
                () = context.closing.cancelled() => false,
            };
            if !its_time || context.tap.gate.is_closed() {
                return director.misbehaved(&call, Err("its process was gone before its time"));
            }
            let made = async {
                let near = near.ok_or(std::io::ErrorKind::NotConnected)?;
                let mut stream = TcpStream::connect(near).await?;
                stream.write_all(&request.head()).await?;
                stream.write_all(&request.body).await?;
                director.misbehaved(&call, Ok("was made again"));
                let mut answer = Vec::new();
                tokio::select! {
                    read = stream.read_buf(&mut answer) => read.map(|_| ()),
                    () = context.closing.cancelled() => Ok(()),
                }
            };
            let made: std::io::Result<()> = made.await;
            if let Err(error) = made {
                let reason = format!("it could not be made again: {error}");
                director.misbehaved(&call, Err(&reason));
            }
        });
    }
}
