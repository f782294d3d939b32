//! A replica on the port of an axum service.

use std::fmt;

use axum::Router;
use axum::http::StatusCode;
use axum::serve::Listener;

use crate::error::Error;
use crate::member::router::{Entrance, serve_with};
use crate::replica::Replica;

impl Replica {
    /// Returns the route `/quorate`, as [`Node::router`](crate::Node::router) does. The address of
    /// the [`Replicas`](crate::Replicas) is then `http://name:port/quorate`. Needs the feature
    /// `axum`.
    pub fn router<S: Clone + Send + Sync + 'static>(&self) -> Router<S> {
        self.entrance().router()
    }

    /// Serves `app` and the route `/quorate` as [`Node::serve`](crate::Node::serve) does, until
    /// `shutdown` completes or the replica stops. It then ends both in the same order, with
    /// [`Self::shutdown`]. Handlers, and then responses, have a third of the
    /// [grace period](crate::Replicas::grace_period). Needs the feature `axum`.
    ///
    /// ```
    /// # use quorate::{Config, Replica, Replicas};
    /// # async fn example(config: Config) -> Result<(), Box<dyn std::error::Error>> {
    /// # let (routes, sigterm) = (axum::Router::new(), async {});
    /// let listener = tokio::net::TcpListener::bind("0.0.0.0:8080").await?;
    /// let replica = Replica::start(config, Replicas::dns("http://shop-peers:8080/quorate"))?;
    /// let app = routes.with_state(replica.client());
    /// // Do not await `on_ready` first: the replicas reach each other through this server.
    /// replica.serve(listener, app, sigterm).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// Those of [`Self::on_stop`].
    ///
    /// # Panics
    ///
    /// If `app` has the route `/quorate` already.
    pub async fn serve<L>(
        &self,
        listener: L,
        app: Router,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), Error>
    where
        L: Listener<Addr: fmt::Debug>,
    {
        let mut shutdown = std::pin::pin!(shutdown);
        let mut stopped = self.on_stop();
        let either = std::future::poll_fn(|context| match stopped.poll_result(context) {
            std::task::Poll::Pending => shutdown.as_mut().poll(context),
            ended => ended.map(drop),
        });
        let signal = async {
            either.await;
            self.shared().note_signal();
        };
        serve_with(self.entrance(), listener, app, signal, self.shared().deadlines, async {
            self.shutdown().await
        })
        .await
    }

    fn entrance(&self) -> Entrance {
        let shared = self.0.0.clone();
        let closed = (StatusCode::SERVICE_UNAVAILABLE, "the replica takes no connections now\n");
        Entrance::new(move || {
            let state = shared.state.lock();
            (state.exposure, state.tcp.clone().ok_or(closed))
        })
    }
}
