//! The reasons why time cannot be skipped.

/// Something that does not follow the clock. Skipping would let its peers time out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error(
        "`{0}` is a Go program, which follows the clock only on x86-64 and if its connections are redirected"
    )]
    Go(String),
    #[error(
        "`{0}` has not loaded the clock library; it is linked statically, or it was \
         started as another user or without `LD_PRELOAD` and `REHEARSE_CLOCK`"
    )]
    NotLoaded(String),
    #[error("the server of `{0}` does not follow the clock")]
    Server(String),
    #[error("RabbitMQ measures {0} in real time")]
    BrokerTimer(&'static str),
    #[error("the image `{0}` cannot load the clock library, which needs musl or a recent glibc")]
    Image(String),
    #[error("`{0}` runs as another user, so the harness cannot wake it")]
    OtherUser(String),
    #[error("the harness cannot see the processes in the containers")]
    Invisible,
    #[error("the kernel resends the packets that a partition has dropped in real time")]
    Partition,
    #[error("the processes have more timers than the clock can track")]
    TooManyTimers,
    #[error("the clock is not available on this machine: {0}")]
    Unavailable(String),
}
