//! The time in which one process is the consumer, and stores the position.

use std::future::Future;
use std::pin::pin;
use std::time::Duration;

use quorate_kv_api::delivery::{DeliveryStep, Position};
use quorate_kv_api::{Event, LeaseGrantResponse};
use quorate_types::Instant;

use super::Delivery;
use super::keeper::TurnKeeper;
use crate::client::IN_KIND;
use crate::client::base::error::Error;
use crate::client::keys::lease::whole_seconds;
use crate::client::locks::limit::TimeLimit;
use crate::client::locks::session::Session;

/// The turn of a consumer. Dropping it lets another one take over.
pub(super) struct ConsumerTurn<'a> {
    pub(super) delivery: &'a Delivery,
    session: Session,
    /// The position after the last change that was handled.
    pub(super) position: Position,
    stored: Position,
    stored_at: Instant,
    /// The position from which on the cluster knew of no waiting change when the turn began.
    idle_from: Option<Position>,
    keeper: TurnKeeper,
}

/// The reason why a turn ends.
pub(super) enum End {
    /// The application has stopped the delivery.
    Stopped,
    /// The position was moved or the turn was lost.
    Displaced,
    Failed(Error),
}

impl From<Error> for End {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl<'a> ConsumerTurn<'a> {
    /// Waits until this process is the consumer.
    pub(super) async fn take(delivery: &'a Delivery) -> Result<Self, End> {
        let session = claim(delivery).await?;
        let keeper = TurnKeeper::start(delivery, session.lease());
        let (position, state) = delivery.state().await?;
        let stored_at = delivery.client.now();
        let idle_from = state.last_change;
        let turn =
            Self { delivery, session, position, stored: position, stored_at, idle_from, keeper };
        turn.check_cluster().await?;
        Ok(turn)
    }

    /// Lets the next consumer take over at once.
    pub(super) async fn close(self) -> Result<(), Error> {
        self.session.close().await
    }

    /// Waits for `work`, unless the delivery is stopped or the session is lost first.
    pub(super) async fn wait<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, End> {
        unless_ended(self.delivery, &self.session, work).await
    }

    /// Waits until the session is lost, or the member has stopped.
    pub(super) async fn lost(&self) {
        let _stopped = self.session.lost().await;
    }

    /// Ends the turn if the delivery is stopped or the session is lost.
    pub(super) fn check(&self) -> Result<(), End> {
        check(self.delivery, &self.session)
    }

    /// Ends the turn if this member knows that it is over.
    pub(super) async fn check_cluster(&self) -> Result<(), End> {
        let (_, state) = self.delivery.state().await?;
        let is_current = state.consumer == self.session.lease() && !state.is_displaced;
        if is_current { Ok(()) } else { Err(End::Displaced) }
    }

    /// Notes the position after a change that was handled.
    pub(super) fn note_handled(&mut self, after: Position) {
        self.position = after;
        self.keeper.set_unstored(Some(after));
    }

    /// Returns the time since the position was stored.
    pub(super) fn stored_since(&self) -> Duration {
        self.delivery.client.now().saturating_since(self.stored_at)
    }

    /// Returns whether to store the position although no change was delivered: once, if the cluster
    /// does not know that none is waiting.
    pub(super) fn holds_in_vain(&self) -> bool {
        self.idle_from.is_some_and(|idle| self.stored < idle && idle <= self.position)
    }

    pub(super) async fn store_progress(&mut self) -> Result<(), End> {
        if self.position == self.stored {
            return Ok(());
        }
        let is_consumer = self.delivery.advance(self.session.lease(), self.position, None).await?;
        self.note_stored(is_consumer, self.position)
    }

    /// Stores the record of a change that has failed, together with the position after it.
    pub(super) async fn move_aside(
        &mut self,
        event: &Event,
        error: &str,
        after: Position,
    ) -> Result<(), End> {
        let is_consumer =
            self.delivery.move_aside(self.session.lease(), event, error, after).await?;
        self.note_stored(is_consumer, after)
    }

    fn note_stored(&mut self, is_consumer: bool, position: Position) -> Result<(), End> {
        if !is_consumer {
            return Err(End::Displaced);
        }
        self.position = position;
        self.stored = position;
        self.keeper.set_unstored(None);
        self.stored_at = self.delivery.client.now();
        Ok(())
    }
}

/// Waits until the delivery has no consumer, and becomes it. Waiting reads only the member's state.
async fn claim(delivery: &Delivery) -> Result<Session, End> {
    let client = &delivery.client;
    let ttl = whole_seconds(delivery.session_ttl).max(client.backend.limits().lease_ttl_min);
    while !delivery.stop.has_begun() {
        if delivery.state().await?.1.consumer == 0 {
            let asked = client.now();
            let grant = delivery.send(Some(DeliveryStep::Claim(ttl)));
            let grant = grant.then(|it| Ok(LeaseGrantResponse::try_from(it).expect(IN_KIND)));
            let granted = Session::granted(client, grant).await?;
            if granted.id != 0 {
                return Ok(Session::keeping(client.clone(), &granted, asked));
            }
        }
        client.after(CHECK_INTERVAL).await?;
    }
    Err(End::Stopped)
}

async fn unless_ended<T>(
    delivery: &Delivery,
    session: &Session,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, End> {
    let client = &delivery.client;
    let mut work = pin!(work);
    loop {
        check(delivery, session)?;
        let limit = TimeLimit::new(client, Some(CHECK_INTERVAL));
        if let Some(result) = limit.wait(client, work.as_mut()).await? {
            return Ok(result);
        }
    }
}

fn check(delivery: &Delivery, session: &Session) -> Result<(), End> {
    if delivery.stop.has_begun() { Err(End::Stopped) } else { Ok(session.check()?) }
}

/// How often a waiting process checks whether it must end, or can become the consumer.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
