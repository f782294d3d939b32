//! `tokio::signal`, with a `SIGTERM` for each simulated process.
//!
//! tokio passes a signal to all listeners in a program, so a simulation cannot send it to one of
//! its processes. Import this module instead; outside a simulation it is that of tokio.
//!
//! ```
//! #[cfg(test)]
//! use quorate_testkit::service::signal;
//! #[cfg(not(test))]
//! use tokio::signal;
//!
//! async fn stop() -> std::io::Result<()> {
//!     signal::unix::signal(signal::unix::SignalKind::terminate())?.recv().await;
//!     Ok(())
//! }
//! ```

pub use tokio::signal::ctrl_c;

/// The signals of Unix. A simulated platform sends only `SIGTERM`.
pub mod unix {
    use std::future::{pending, poll_fn};
    use std::pin::Pin;
    use std::task::{Context, Poll, ready};
    use std::{fmt, io};

    pub use tokio::signal::unix::SignalKind;

    use crate::service::{executor, machines};

    /// A listener for one kind of signal.
    pub struct Signal(SignalSource);

    enum SignalSource {
        Real(tokio::signal::unix::Signal),
        Simulated(Pin<Box<dyn Future<Output = ()> + Send + Sync>>),
    }

    /// Listens for a signal, which then no longer ends the process.
    ///
    /// # Errors
    ///
    /// As [`tokio::signal::unix::signal`].
    pub fn signal(kind: SignalKind) -> io::Result<Signal> {
        if kind != SignalKind::terminate() || !quorate_runtime::threads::is_simulated() {
            return tokio::signal::unix::signal(kind).map(SignalSource::Real).map(Signal);
        }
        let mut signal = machines::handle_signal(executor::current());
        // As in tokio, a listener misses a signal that has come before it.
        Ok(Signal(SignalSource::Simulated(Box::pin(async move { _ = signal.changed().await }))))
    }

    impl Signal {
        /// Waits for the next signal. It never returns `None`.
        pub async fn recv(&mut self) -> Option<()> {
            poll_fn(|context| self.poll_recv(context)).await
        }

        /// Polls for the next signal.
        pub fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Option<()>> {
            match &mut self.0 {
                SignalSource::Real(signal) => signal.poll_recv(context),
                SignalSource::Simulated(next) => {
                    ready!(next.as_mut().poll(context));
                    *next = Box::pin(pending());
                    Poll::Ready(Some(()))
                }
            }
        }
    }

    impl fmt::Debug for Signal {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.debug_struct("Signal").finish_non_exhaustive()
        }
    }
}
