//! A rate limit in front of the routes of an HTTP service.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::http::request::Parts;
use axum::http::{Request, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use quorate_types::Instant;
use tower_layer::Layer;
use tower_service::Service;
use tracing::warn;

use super::{RateLimit, RateVerdict};
use crate::client::base::background::before;
use crate::client::base::error::Error;

/// What a [`RateLimitLayer`] does with a request that it cannot count, because the store has no
/// quorum or refuses the count.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum WithoutQuorum {
    /// It passes. Choose this if the limit is about fairness, so that the service stays up.
    Allow,
    /// It gets the status 503. Choose this if the limit guards logins, or costs.
    Refuse,
}

/// Whose permit a request takes. A text converts into it, and so does a text with the number of
/// permits that this subject has in a window.
#[derive(Clone, Debug)]
pub struct RateSubject {
    name: String,
    permits: Option<u32>,
}

/// A tower layer that takes a permit for each request; see [`RateLimit::layer`].
#[derive(Clone)]
pub struct RateLimitLayer(Arc<RateGate>);

/// A service behind a [`RateLimitLayer`].
#[derive(Clone, Debug)]
pub struct RateLimited<S> {
    layer: RateLimitLayer,
    inner: S,
}

struct RateGate {
    limit: RateLimit,
    without_quorum: WithoutQuorum,
    subject_of: Box<dyn Fn(&Parts) -> RateSubject + Send + Sync>,
    /// During an outage, when the next request tries the store. The others do not wait for it.
    next_try: Mutex<Option<Instant>>,
}

impl RateLimit {
    /// Returns a layer that takes one permit of the subject that `subject_of` names for a request.
    /// Without one, the request gets the status 429 and `Retry-After`. Needs the feature `axum`.
    ///
    /// A request waits for the store for at most a second. The subject becomes a part of a key, so
    /// name a customer and not its secret.
    ///
    /// ```
    /// use quorate::recipes::{RateLimit, WithoutQuorum};
    /// # fn example(db: &quorate::Client, routes: axum::Router) {
    /// # fn customer_of(_: &axum::http::request::Parts) -> String { String::new() }
    /// let limit = RateLimit::new(db, "limits/api", 100, std::time::Duration::from_secs(60));
    /// let app = routes.layer(limit.layer(WithoutQuorum::Allow, |request| {
    ///     let customer = customer_of(request);
    ///     let permits = if customer.starts_with("partner-") { 1_000 } else { 100 };
    ///     (customer, permits)
    /// }));
    /// # }
    /// ```
    pub fn layer<S: Into<RateSubject>>(
        &self,
        without_quorum: WithoutQuorum,
        subject_of: impl Fn(&Parts) -> S + Send + Sync + 'static,
    ) -> RateLimitLayer {
        RateLimitLayer(Arc::new(RateGate {
            limit: self.clone(),
            without_quorum,
            subject_of: Box::new(move |parts| subject_of(parts).into()),
            next_try: Mutex::default(),
        }))
    }
}

impl RateGate {
    /// Returns the response to a request that does not pass.
    fn refusal(self: Arc<Self>, parts: &Parts) -> BoxFuture<'static, Option<Response>> {
        let subject = (self.subject_of)(parts);
        Box::pin(async move {
            match self.take(subject).await {
                Ok(verdict) if verdict.is_allowed => None,
                Ok(verdict) => {
                    let seconds = verdict.resets_after.as_millis().div_ceil(1_000).to_string();
                    let headers = [(header::RETRY_AFTER, seconds)];
                    let text = "too many requests\n";
                    Some((StatusCode::TOO_MANY_REQUESTS, headers, text).into_response())
                }
                Err(invalid @ Error::Recipe(_)) => Some(invalid.into_response()),
                Err(_) if self.without_quorum == WithoutQuorum::Allow => None,
                Err(_) => Some(Error::TimedOut.into_response()),
            }
        })
    }

    async fn take(&self, RateSubject { name, permits }: RateSubject) -> Result<RateVerdict, Error> {
        let client = &self.limit.client;
        let now = client.now();
        match &mut *self.next_try.lock() {
            Some(next_try) if now < *next_try => return Err(Error::TimedOut),
            Some(next_try) => *next_try = now + TIMEOUT,
            None => {}
        }
        // A caller must not get around its limit with a name that fits into no key.
        let is_long = name.len() > NAME_SIZE_MAX;
        let name = if is_long { sha1_smol::Sha1::from(name).digest().to_string() } else { name };
        let limit = self.limit.with_permits(permits.unwrap_or(self.limit.permits));
        let result = before(client, now + TIMEOUT, limit.take(&name, 1)).await;
        let result = result.and_then(|in_time| in_time.unwrap_or(Err(Error::TimedOut)));
        let mut next_try = self.next_try.lock();
        match &result {
            // A refusal may come from memory, so the next request has to try the store.
            Ok(verdict) if !verdict.is_allowed => *next_try = next_try.map(|_| now),
            Ok(_) | Err(Error::Recipe(_)) => *next_try = None,
            Err(error) if next_try.replace(client.now() + TIMEOUT / 4).is_none() => {
                warn!(name = limit.name, %error, "a rate limit cannot count its requests");
            }
            Err(_) => {}
        }
        result
    }
}

impl<S> Layer<S> for RateLimitLayer {
    type Service = RateLimited<S>;

    fn layer(&self, inner: S) -> RateLimited<S> {
        RateLimited { layer: self.clone(), inner }
    }
}

impl<S, B> Service<Request<B>> for RateLimited<S>
where
    S: Service<Request<B>, Response = Response, Future: Send> + Clone + Send + 'static,
    B: Send + 'static,
{
    type Response = Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let (parts, body) = request.into_parts();
        let refusal = self.layer.0.clone().refusal(&parts);
        // Only the one that was polled is ready.
        let fresh = self.inner.clone();
        let mut ready = std::mem::replace(&mut self.inner, fresh);
        Box::pin(async move {
            if let Some(response) = refusal.await {
                return Ok(response);
            }
            ready.call(Request::from_parts(parts, body)).await
        })
    }
}

impl From<String> for RateSubject {
    fn from(name: String) -> Self {
        Self { name, permits: None }
    }
}

impl From<&str> for RateSubject {
    fn from(name: &str) -> Self {
        name.to_owned().into()
    }
}

impl<N: Into<String>> From<(N, u32)> for RateSubject {
    fn from((name, permits): (N, u32)) -> Self {
        Self { name: name.into(), permits: Some(permits) }
    }
}

impl std::fmt::Debug for RateLimitLayer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("RateLimitLayer").field(&self.0.limit).finish()
    }
}

/// Far above the time of a write, and below that for which a caller is willing to wait.
const TIMEOUT: Duration = Duration::from_secs(1);

/// A longer subject is counted under its hash.
const NAME_SIZE_MAX: usize = 128;
