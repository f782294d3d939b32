//! Runs the application's handler for the consumer of a delivery.
//!
//! The consumer is compiled once, and so cannot hold a handler that borrows or is not `Send`.
//! It puts each call into a slot instead. The task that polls the consumer takes the call from
//! there, runs the handler, and puts the result back.

use std::borrow::Borrow;
use std::future::poll_fn;
use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::{BoxFuture, Either, select};
use parking_lot::Mutex;
use quorate_kv_api::{Change, Event};
use quorate_runtime::wakers::contain;
use tracing::{Instrument as _, Span};

use super::Delivery;
use super::consumer::{Consumer, EventHandler, HandlerInput};
use crate::client::base::error::Error;
use crate::client::base::lazy_call::LazyCall;
use crate::client::base::recipe_error::RecipeError;
#[cfg(feature = "serde")]
use crate::client::typed::{Collection, DeliveredChange};
use crate::client::work::runner::failure::{WorkFailure, failure_of};
use crate::client::work::stop::{GRACE_PERIOD, WorkStop};
#[cfg(doc)]
use quorate_kv_api::KvError;

/// Runs a handler for the changes of a [`Delivery`], one call at a time, and stops in order.
///
/// It stops with the shutdown of its replica or member, or with the future of [`Self::until`]. Its
/// handler then has the grace period to finish. It stores the position, and another runner takes
/// over.
#[must_use = "nothing happens until it runs"]
pub struct DeliveryRunner {
    delivery: Delivery,
    signal: Option<BoxFuture<'static, ()>>,
    grace_period: Duration,
    batch_size: usize,
    /// Why it cannot run.
    invalid: Option<Error>,
}

/// Turns the input of a call into what the application's handler takes.
type InputReader<O> = Box<dyn Fn(HandlerInput) -> Result<O, Error> + Send + Sync>;

impl DeliveryRunner {
    pub(super) fn new(delivery: Delivery) -> Self {
        Self { delivery, signal: None, grace_period: GRACE_PERIOD, batch_size: 100, invalid: None }
    }

    /// Sets the time after which a handler is dropped, and its call has failed. Default: none. It
    /// must not be zero.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.delivery.timeout = Some(timeout);
        self
    }

    /// Also stops when `signal` completes. A [worker](crate::Connector) needs that, because it has
    /// no shutdown of its own. Await the runner before the process ends.
    pub fn until(mut self, signal: impl Future + Send + 'static) -> Self {
        self.signal = Some(Box::pin(async { drop(signal.await) }));
        self
    }

    /// Sets the time that the handler has after the signal of [`Self::until`]. Default 25 s; with
    /// zero it is dropped at once. The shutdown of a replica has its own grace period.
    pub fn grace_period(mut self, grace_period: Duration) -> Self {
        self.grace_period = grace_period;
        self
    }

    /// Sets how many changes a batch has at most. Default 100; it must not be zero. A batch also
    /// ends after about 256 KiB, and never waits for further changes.
    pub fn batch_size(mut self, batch_size: usize) -> Self {
        self.batch_size = batch_size;
        self
    }

    /// Waits to become the consumer, and then passes each change to a clone of `handler`. Events
    /// have the previous value of their key.
    ///
    /// After an error or a panic, the change is [tried again](Delivery::backoff). A handler is
    /// dropped at the timeout, which counts as a failure. It is also dropped when the session is
    /// lost and at the end of the grace period; the next consumer then gets the same change.
    ///
    /// After the signal it returns when it has handed over; without a quorum, at most 1.5 s after
    /// the grace period. After a shutdown it returns when the replica has stopped. Dropping the
    /// call ends the consumer like a crash.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Delivery;
    /// # async fn example(delivery: &Delivery) -> Result<(), Error> {
    /// # async fn publish(_: &[u8], _: &[u8]) -> std::io::Result<()> { Ok(()) }
    /// # let sigterm = async {};
    /// let runner = delivery.runner().until(sigterm);
    /// runner.run(async |event| publish(&event.kv.key, &event.kv.value).await).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// It outlasts changes of the leader, lost quorums and lost sessions, and returns only these:
    ///
    /// - [`KvError::Compacted`] if a compaction has overtaken the position; see [`Delivery::seek`].
    /// - [`RecipeError::NoDelivery`] if the delivery was removed.
    /// - [`Error::Stopped`] if the member has stopped without a shutdown.
    /// - A missing permission, an invalid setting, and the other errors of [`Delivery::create`].
    pub fn run<E, F>(
        self,
        handler: F,
    ) -> LazyCall<impl Future<Output = Result<(), Error>> + use<E, F>>
    where
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
        F: AsyncFnOnce(&Event) -> Result<(), E> + Clone,
    {
        let read = |input| match input {
            HandlerInput::Event(event) => Ok(event),
            HandlerInput::Batch(_) => unreachable!("the consumer has no batch size"),
        };
        self.run_calls::<Box<Event>, Event, E, F>(None, Box::new(read), handler)
    }

    /// Does the same as [`Self::run`] with [batches](Self::batch_size) of changes, which have their
    /// time and user. Use it if a call of the receiver takes long.
    ///
    /// A batch that fails is tried again with its first half, and so on. So the changes before a
    /// bad one are delivered, and the receiver may see a change again.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Delivery;
    /// # async fn example(delivery: &Delivery) -> Result<(), Error> {
    /// # async fn insert_rows(_: &[quorate::history::Change]) -> std::io::Result<()> { Ok(()) }
    /// delivery.runner().run_batches(async |changes| insert_rows(changes).await).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::run`].
    pub fn run_batches<E, F>(
        self,
        handler: F,
    ) -> LazyCall<impl Future<Output = Result<(), Error>> + use<E, F>>
    where
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
        F: AsyncFnOnce(&[Change]) -> Result<(), E> + Clone,
    {
        let size = Some(self.batch_size);
        self.run_calls::<_, [Change], E, F>(size, Box::new(|input| Ok(batch_of(input))), handler)
    }

    /// Does the same as [`Self::run_batches`] with the decoded values of a collection, whose prefix
    /// the delivery has. A new value that cannot be decoded blocks it like a failing handler.
    ///
    /// ```
    /// # use quorate::{Client, Error};
    /// # use quorate::recipes::Delivery;
    /// # async fn example(db: &Client) -> Result<(), Error> {
    /// let prices = db.typed::<u32>("prices/");
    /// let runner = Delivery::new(db, "deliveries/audit", "prices/").runner();
    /// let audit = runner.run_typed(&prices, async |changes| {
    ///     for change in changes {
    ///         println!("{:?} has set {} to {:?}", change.user, change.name, change.value);
    ///     }
    ///     Ok::<(), Error>(())
    /// });
    /// audit.await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::run`]. The setting is invalid if the delivery has keys outside the collection.
    #[cfg(feature = "serde")]
    pub fn run_typed<T, C, E, F>(
        mut self,
        collection: &C,
        handler: F,
    ) -> LazyCall<impl Future<Output = Result<(), Error>> + use<T, C, E, F>>
    where
        T: serde::Serialize + serde::de::DeserializeOwned + 'static,
        C: Collection<Value = T>,
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
        F: AsyncFnOnce(&[DeliveredChange<T>]) -> Result<(), E> + Clone,
    {
        let values = collection.values();
        self.invalid = values.check_covers(&self.delivery.client, &self.delivery.prefix).err();
        let decode = values.change_decoder();
        let read = move |input| batch_of(input).into_iter().map(&decode).collect();
        let size = Some(self.batch_size);
        self.run_calls::<Vec<_>, [DeliveredChange<T>], E, F>(size, Box::new(read), handler)
    }

    fn run_calls<O, I, E, F>(
        self,
        batch_size: Option<usize>,
        read: InputReader<O>,
        handler: F,
    ) -> LazyCall<impl Future<Output = Result<(), Error>> + use<O, I, E, F>>
    where
        O: Borrow<I>,
        I: ?Sized,
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
        F: AsyncFnOnce(&I) -> Result<(), E> + Clone,
    {
        let client = self.delivery.client.clone();
        let mut consumer = PolledConsumer::new(self, batch_size);
        LazyCall::new(&client, async move {
            loop {
                let (input, span) = match poll_fn(|context| consumer.poll_call(context)).await {
                    ControlFlow::Continue(call) => call,
                    ControlFlow::Break(result) => return result,
                };
                let item = match read_contained(&read, input) {
                    Ok(item) => item,
                    Err(failure) => {
                        consumer.respond(Some(failure));
                        continue;
                    }
                };
                // A handler may panic before it has returned its future.
                let own = handler.clone();
                let call = pin!(async { own(item.borrow()).await });
                let handled = pin!(failure_of(call).instrument(span));
                let given_up = poll_fn(|context| consumer.poll_given_up(context));
                // The handler is polled first, so its result counts if this task was held up.
                if let Either::Left((failure, _)) = select(handled, given_up).await {
                    consumer.respond(failure);
                }
            }
        })
    }

    fn invalid_setting(&self) -> Option<Error> {
        let zero = [
            ("timeout", self.delivery.timeout == Some(Duration::ZERO)),
            ("batch size", self.batch_size == 0),
        ];
        let zero = zero.into_iter().find(|it| it.1);
        zero.map(|it| RecipeError::invalid(it.0, "it is zero")).or(self.invalid.clone())
    }
}

fn batch_of(input: HandlerInput) -> Vec<Change> {
    match input {
        HandlerInput::Batch(changes) => changes,
        HandlerInput::Event(_) => unreachable!("the consumer has a batch size"),
    }
}

/// Reads the input of a call. That runs the application's decoders, which may panic.
fn read_contained<O>(read: &InputReader<O>, input: HandlerInput) -> Result<O, WorkFailure> {
    let read = contain(|| read(input)).ok_or_else(|| WorkFailure::new("a decoder panicked"))?;
    read.map_err(|error| WorkFailure::new(error.to_string()))
}

impl std::fmt::Debug for DeliveryRunner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("DeliveryRunner").field(&self.delivery).finish()
    }
}

/// The state of the consumer's call. One task polls both sides in turn, so none needs a waker.
#[derive(Default)]
enum CallSlot {
    /// The consumer has no call, or has given it up.
    #[default]
    Empty,
    Requested(HandlerInput, Span),
    Running,
    Returned(Result<(), String>),
}

/// The consumer's side of one call. Dropping it gives the call up.
struct AwaitedCall(Arc<Mutex<CallSlot>>);

impl AwaitedCall {
    fn poll(&self) -> Poll<Result<(), String>> {
        match &*self.0.lock() {
            CallSlot::Returned(result) => Poll::Ready(result.clone()),
            _ => Poll::Pending,
        }
    }
}

impl Drop for AwaitedCall {
    fn drop(&mut self) {
        *self.0.lock() = CallSlot::Empty;
    }
}

/// The handler's side: the consumer, which makes progress only while this is polled.
struct PolledConsumer {
    running: BoxFuture<'static, Result<(), Error>>,
    /// That of `running`, once it has ended.
    result: Option<Result<(), Error>>,
    slot: Arc<Mutex<CallSlot>>,
    signal: Option<BoxFuture<'static, ()>>,
    stop: WorkStop,
    grace_period: Duration,
}

impl PolledConsumer {
    fn new(runner: DeliveryRunner, batch_size: Option<usize>) -> Self {
        let invalid = runner.invalid_setting();
        let DeliveryRunner { delivery, signal, grace_period, .. } = runner;
        let slot = Arc::<Mutex<CallSlot>>::default();
        let shared = slot.clone();
        let handler: EventHandler = Box::new(move |input| {
            *shared.lock() = CallSlot::Requested(input, Span::current());
            let call = AwaitedCall(shared.clone());
            Box::pin(poll_fn(move |_| call.poll()))
        });
        let stop = delivery.stop.clone();
        let running = Box::pin(Consumer::run(delivery, handler, batch_size, invalid));
        Self { running, result: None, slot, signal, stop, grace_period }
    }

    /// Returns the next call, or the result of the runner.
    fn poll_call(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<ControlFlow<Result<(), Error>, (HandlerInput, Span)>> {
        self.advance(context);
        match self.result.take() {
            Some(Err(Error::Stopped(_))) if self.stop.has_begun() => {
                return Poll::Ready(ControlFlow::Break(Ok(())));
            }
            Some(result) => return Poll::Ready(ControlFlow::Break(result)),
            None => {}
        }
        let mut slot = self.slot.lock();
        match std::mem::take(&mut *slot) {
            CallSlot::Requested(input, span) => {
                *slot = CallSlot::Running;
                Poll::Ready(ControlFlow::Continue((input, span)))
            }
            other => {
                *slot = other;
                Poll::Pending
            }
        }
    }

    /// Completes when the consumer no longer waits for the running call.
    fn poll_given_up(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.advance(context);
        match *self.slot.lock() {
            CallSlot::Running => Poll::Pending,
            _ => Poll::Ready(()),
        }
    }

    /// Passes the outcome of the running call to the consumer.
    fn respond(&self, failure: Option<WorkFailure>) {
        let result = failure.map_or(Ok(()), |failure| Err(failure.reason));
        *self.slot.lock() = CallSlot::Returned(result);
    }

    fn advance(&mut self, context: &mut Context<'_>) {
        if self.signal.take_if(|signal| signal.as_mut().poll(context).is_ready()).is_some() {
            self.stop.begin(self.grace_period);
        }
        if self.result.is_none()
            && let Poll::Ready(result) = self.running.as_mut().poll(context)
        {
            self.result = Some(result);
        }
    }
}
