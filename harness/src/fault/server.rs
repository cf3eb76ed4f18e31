//! What a real outage needs of a server.

use futures::future::BoxFuture;

/// A server that belongs to one rehearsal alone, and can be made to fail for real.
/// Each gives back what was seen.
pub trait RealServer: Send + Sync {
    /// Stops all its processes.
    fn freeze(&self) -> BoxFuture<'static, Result<String, String>>;
    /// Lets them go on.
    fn thaw(&self);
    /// Kills them.
    fn kill(&self) -> BoxFuture<'static, Result<String, String>>;
    /// Starts it again at the same address, with all it had acknowledged.
    fn restart(&self) -> BoxFuture<'static, Result<(), String>>;
}
