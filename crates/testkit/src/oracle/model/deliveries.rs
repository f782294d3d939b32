//! Holds and deliveries in the model. Whether a change waits is never kept, but looked up in the
//! history.

use bytes::Bytes;
use quorate_kv_api::Caller;
use quorate_kv_api::delivery::{self, Advance, DeliveryRequest, DeliveryStep, Position};
use quorate_kv_api::{
    CommandResponse, KeyValue, KvError, LeaseGrantRequest, LeaseGrantResponse, PutRequest,
    TxnResponse, bookkeeping,
};
use quorate_types::CommandId;

use super::{Model, Moment, Moments, header};

#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct ModelHold {
    revisions_max: u64,
    /// The position that a command has set, and the revision of the store before that.
    position: Option<(Position, i64)>,
    /// The prefix, and the revision after which members know its changes.
    prefix: Option<(Bytes, i64)>,
    consumer: i64,
    is_displaced: bool,
    released: i64,
}

impl Model {
    pub(super) fn delivery(
        &mut self,
        caller: &Caller,
        request: &DeliveryRequest,
        id: CommandId,
    ) -> Result<CommandResponse, KvError> {
        self.check_intact()?;
        let key = delivery::key(&request.folder, "position");
        let hold = self.native.holds.last().get(&key).cloned().unwrap_or_default();
        let has_consumer = self.has_lease(hold.consumer);
        let has_lock = self.count_below(request, "consumer/") > 0;
        match &request.step {
            Some(DeliveryStep::Advance(advance)) => {
                let is_own = hold.consumer == advance.lease && !hold.is_displaced;
                let succeeded = has_consumer && is_own;
                if succeeded {
                    self.advance(&key, request, advance)?;
                }
                let header = header(self.present());
                return Ok(TxnResponse { header, succeeded, responses: Vec::new() }.into());
            }
            Some(DeliveryStep::Claim(ttl)) => {
                if has_consumer || has_lock || self.versions.get(&key, self.revision).is_none() {
                    let header = header(self.revision);
                    return Ok(LeaseGrantResponse { header, ..Default::default() }.into());
                }
                self.hold(&key, request.revisions_max)?;
                self.follow(&key, &request.prefix);
                let granted =
                    self.lease_grant(caller, &LeaseGrantRequest { id: 0, ttl: *ttl }, id)?;
                self.change_hold(&key, |it| (it.consumer, it.is_displaced) = (granted.id, false));
                return Ok(granted.into());
            }
            Some(DeliveryStep::Seek(revision)) => {
                let position = Position::at(*revision.max(&1));
                self.hold(&key, request.revisions_max)?;
                if has_lock && self.changes == 0 {
                    self.put(&PutRequest::new(
                        key.clone(),
                        bookkeeping::marked(position.to_string()),
                    ));
                }
                let set_at = self.revision;
                self.change_hold(&key, |hold| {
                    hold.position = Some((position, set_at));
                    (hold.is_displaced, hold.released) = (hold.consumer != 0, 0);
                });
                self.follow(&key, &request.prefix);
            }
            _ => {
                self.hold(&key, request.revisions_max)?;
                if !has_consumer {
                    self.follow(&key, &request.prefix);
                }
            }
        }
        Ok(header(self.present()).into())
    }

    pub(super) fn hold(&mut self, key: &Bytes, revisions_max: u64) -> Result<(), KvError> {
        if self.versions.get(key, self.revision).is_none() {
            self.check_space()?;
            let text = (self.revision + 1).to_string();
            let value = if self.is_guarded() { bookkeeping::marked(text) } else { text.into() };
            let put = PutRequest::new(key.clone(), value);
            self.check_put_limits(&put)?;
            self.put(&put);
        }
        self.change_hold(key, |hold| hold.revisions_max = revisions_max);
        Ok(())
    }

    fn follow(&mut self, key: &Bytes, prefix: &Bytes) {
        let revision = self.revision;
        let hold = &self.native.holds.last()[key];
        let stored = self.versions.get(key, revision + 1).and_then(stored_position);
        let Some(position) = self.position(key, hold, revision).or(stored) else { return };
        if hold.prefix.as_ref().is_none_or(|(known, _)| known != prefix) {
            self.change_hold(key, |hold| {
                hold.position = Some((position, revision));
                hold.prefix = Some((prefix.clone(), revision));
            });
        }
    }

    fn advance(
        &mut self,
        key: &Bytes,
        request: &DeliveryRequest,
        advance: &Advance,
    ) -> Result<(), KvError> {
        if let Some(record) = &advance.failed {
            self.check_space()?;
            let put = PutRequest::new(
                delivery::failed_key(&request.folder, advance.position),
                record.clone(),
            );
            if record.len() > 1024 || self.count_below(request, "failed/") >= 100 {
                self.check_put_limits(&put)?;
            }
            self.put(&put);
        }
        let revision = self.revision;
        let position = self.position(key, &self.native.holds.last()[key], revision);
        let position = position.unwrap_or(advance.position).max(advance.position);
        self.change_hold(key, |hold| hold.position = Some((position, revision)));
        Ok(())
    }

    fn count_below(&self, request: &DeliveryRequest, name: &str) -> usize {
        let start = delivery::key(&request.folder, name);
        self.keys().filter(|kv| kv.key.starts_with(&start)).count()
    }

    fn change_hold(&mut self, key: &Bytes, change: impl FnOnce(&mut ModelHold)) {
        let mut all = self.native.holds.last().clone();
        change(all.entry(key.clone()).or_default());
        self.native.holds.set(self.next_moment(), all);
    }

    /// Lets the value of a key count again, because it was put or deleted.
    pub(super) fn forget_position(&mut self, key: &Bytes) {
        if self.native.holds.last().contains_key(key) {
            self.change_hold(key, |hold| {
                let ModelHold { revisions_max, consumer, .. } = *hold;
                *hold = ModelHold {
                    revisions_max,
                    consumer,
                    is_displaced: consumer != 0,
                    ..ModelHold::default()
                };
            });
        }
    }

    /// Returns the position in the store at `head`. One at which no change waited when it was set
    /// has moved on to the next change, or to the end of the history.
    fn position(&self, key: &[u8], hold: &ModelHold, head: i64) -> Option<Position> {
        let (position, set_at) = hold.position?;
        let Some((prefix, known_after)) = &hold.prefix else { return Some(position) };
        if position.revision <= *known_after {
            return Some(position);
        }
        let folder = key.strip_suffix(b"position").unwrap_or(key);
        let mut seen = Position::at(0);
        let first = self.history.partition_point(|change| change.at.0 < position.revision);
        let changes = self.history[first..].iter().take_while(|change| change.at.0 <= head);
        let mut wanted = changes
            .filter(|it| it.key.starts_with(prefix) && delivery::is_delivered(folder, &it.key))
            .map(|change| seen.pass(change.at.0));
        Some(match wanted.find(|after| *after > position) {
            Some(waiting) if waiting.revision <= set_at => position,
            Some(waiting) => position.max(Position::at(waiting.revision)),
            None => position.max(Position::at(head + 1)),
        })
    }

    /// Returns the first revision that a hold protects.
    fn needed(&self, key: &Bytes, hold: &ModelHold) -> Option<i64> {
        let text = String::from_utf8_lossy(&self.versions.get(key, self.revision)?.value);
        let digits: String = text.chars().take_while(char::is_ascii_digit).collect();
        let position = self.position(key, hold, self.revision).map(|it| it.revision);
        position.or(digits.parse().ok()).filter(|needed| *needed > self.compact_revision())
    }

    pub(super) fn release_history(&mut self, revision: i64) {
        let revision = revision.min(self.revision);
        for (key, hold) in self.native.holds.last().clone() {
            if self.needed(&key, &hold).is_some_and(|needed| needed <= revision) {
                self.change_hold(&key, |hold| hold.released = hold.released.max(revision));
            }
        }
    }

    /// Rejects a compaction that passes a hold, unless the store is full. Otherwise it forgets the
    /// holds without a key.
    pub(super) fn pass_holds(&mut self, requested: i64) -> Result<(), KvError> {
        let mut all = self.native.holds.last().clone();
        let mut refusals = Vec::new();
        for (key, hold) in &all {
            let Some(needed) = self.needed(key, hold) else { continue };
            let allowed = (needed - 1).max(self.revision - hold.revisions_max as i64);
            if requested > allowed.max(hold.released) {
                refusals.push((allowed.max(hold.released), key.clone()));
            }
        }
        let is_full = self.is_guarded() && self.check_space().is_err();
        if let Some((revision, key)) = refusals.into_iter().min().filter(|_| !is_full) {
            return Err(KvError::HistoryHeld { key: key.to_vec(), revision });
        }
        all.retain(|key, _| self.versions.get(key, self.revision).is_some());
        self.native.holds.set(self.next_moment(), all);
        Ok(())
    }

    fn hold_at(&self, key: &[u8], moment: Moment) -> Option<&ModelHold> {
        let at = Moments { first: moment, last: moment };
        self.native.holds.during(at).find_map(|(_, all)| all.get(key))
    }

    /// Returns the position of a delivery, the lease of its consumer, and whether that one was
    /// displaced.
    pub(super) fn delivery_at(
        &self,
        key: &Bytes,
        moment: Moment,
    ) -> Option<(Option<Position>, i64, bool)> {
        let head = self.head_at(moment);
        let stored = self.versions.get(key, head)?;
        let hold = self.hold_at(key, moment).cloned().unwrap_or_default();
        let position = self.position(key, &hold, head).or(stored_position(stored));
        let is_alive = self.can_exist(&KeyValue { lease: hold.consumer, ..stored.clone() }, moment);
        Some((position, if is_alive { hold.consumer } else { 0 }, hold.is_displaced))
    }

    /// Returns whether a key with these two versions is the bookkeeping of a recipe.
    pub(super) fn is_bookkeeping(
        &self,
        key: &[u8],
        versions: [&Option<KeyValue>; 2],
        moment: Moment,
    ) -> bool {
        versions.into_iter().flatten().any(|kv| bookkeeping::is_marked(&kv.value))
            || self.hold_at(key, moment).is_some()
            || delivery::is_failed_key(key)
    }
}

fn stored_position(kv: &KeyValue) -> Option<Position> {
    Some(Position::parse(&kv.value)?.min(Position::at(kv.mod_revision + 1)))
}
