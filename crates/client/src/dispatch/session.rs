//! A client's links and requests together, and what it knows of the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_kv_api::{Limits, Query, RangeRequest, Response};
use quorate_streams::resolver;
use quorate_types::Instant;
use quorate_types::lineage::Era;

use super::addresses::AddressBook;
use super::gathering::Gathering;
use super::requests::{Body, Request, RequestTable};
use super::router::Router;
use super::{DispatchOptions, LinkAction, LinkFailure, LinkId};
use crate::client::base::backend::ResponsePromise;
use crate::client::base::error::Error;
use crate::client::base::remote_error::RemoteError;
use crate::client::base::status::Status;
use crate::protocol::{
    ClientMessage, FrameError, Heartbeat, Hello, Lane, MemberMessage, PROTOCOL_VERSION, Welcome,
};

pub(super) struct Session {
    pub(super) router: Router,
    pub(super) requests: RequestTable,
    /// The callers that wait for the first welcome, with their deadlines.
    pub(super) connecting: Vec<(Instant, ResponsePromise)>,
    /// The number of handles; `None` before the first one.
    pub(super) handles: Option<u32>,
    pub(super) gathering: Gathering,
    pub(super) limits: Option<Limits>,
    pub(super) user: Option<String>,
    /// Whether a replica has left this route.
    pub(super) is_retired: bool,
    /// Whether a member has said that the password is no longer that of the user.
    is_login_stale: bool,
    /// Whether the last welcome had no revision that a quorum has confirmed.
    is_unconfirmed: bool,
    hello: Hello,
    writes_size_max: u64,
    cluster: Option<u64>,
    /// The data folder of each member.
    data_ids: BTreeMap<u64, u64>,
    /// The end of the history that the replies have shown.
    pub(super) tip: Option<Era>,
    /// The only cluster that it may call, if its owner knows that.
    pub(super) expected_cluster: Option<u64>,
    /// The highest revision and the tip that were seen when each link was greeted.
    seen_at_hello: BTreeMap<LinkId, (i64, Option<Era>)>,
}

impl Session {
    pub(super) fn new(options: DispatchOptions) -> Self {
        let client = ((options.seed >> 64) as u64, options.seed as u64);
        let addresses = AddressBook::new(options.addresses, client.0 ^ client.1);
        let mut router = Router::new(addresses, options.zone);
        router.spread = options.reconnection_spread.unwrap_or(router.spread);
        Self {
            router,
            requests: RequestTable::new(),
            connecting: Vec::new(),
            handles: None,
            gathering: Gathering::default(),
            limits: None,
            user: None,
            hello: Hello { version: PROTOCOL_VERSION, client, login: options.login },
            writes_size_max: options.writes_size_max,
            is_retired: false,
            is_login_stale: false,
            is_unconfirmed: false,
            cluster: None,
            data_ids: BTreeMap::new(),
            tip: None,
            expected_cluster: None,
            seen_at_hello: BTreeMap::new(),
        }
    }

    pub(super) fn advance(
        &mut self,
        now: Instant,
        actions: &mut Vec<LinkAction>,
    ) -> Option<Instant> {
        let gathered = self.gathering.restart(self.requests.limited_count(), now);
        // Its watches have left, and would count for the limits of the next route's member.
        if self.is_retired {
            self.requests.reservations().into_iter().for_each(|id| _ = self.cancel(id));
        }
        let is_unused = self.handles == Some(0) && self.requests.open.is_empty();
        if is_unused || self.requests.failure.is_some() {
            self.router.close_all(actions);
            return (!is_unused).then_some(Instant::MAX);
        }
        self.router.step(now);
        if std::mem::take(&mut self.router.has_changed) {
            self.requests.reroute(&mut self.router);
        }
        // Sent first, so that a member decides about a request with a very short timeout.
        self.requests.send(&mut self.router, now);
        if self.is_retired && self.router.route(false).is_none() {
            self.requests.end_repeatable();
        }
        let router = &self.router;
        let refusal = || router.addresses.refusal().filter(|_| router.primary.is_none());
        if let Some(refusal) = refusal().filter(|_| self.is_login_stale) {
            // Waiting cannot help, and watches have no deadline.
            self.requests.end_all(&refused(refusal));
        }
        self.requests.look(now, || refusal().map_or(Error::TimedOut, refused));
        self.requests.send(&mut self.router, now);
        let next = self.end_connecting(now).min(self.requests.next_look()).min(gathered);
        Some(self.router.flush(now, actions).min(next))
    }

    /// Completes the waits for the first welcome, and returns the next deadline.
    fn end_connecting(&mut self, now: Instant) -> Instant {
        let addresses = &self.router.addresses;
        let is_decided = || self.cluster.is_some() || addresses.have_all_refused();
        for (_, promise) in self.connecting.extract_if(.., |(at, _)| *at <= now || is_decided()) {
            let result = self.cluster.map(|_| Response::Done).ok_or_else(|| addresses.error());
            self.requests.ended.push((promise, result));
        }
        self.connecting.iter().map(|(deadline, _)| *deadline).min().unwrap_or(Instant::MAX)
    }

    /// Checks that a request would reach a member with a leader.
    pub(super) fn check_path(&self, now: Instant) -> Result<(), Error> {
        let Router { primary, links, addresses, .. } = &self.router;
        self.requests.failure.clone().map_or(Ok(()), Err)?;
        if primary.is_some_and(|id| links[&id].is_good(now)) {
            return Ok(());
        }
        Err(addresses.error())
    }

    /// Ends a query. Returns whether it was still open.
    pub(super) fn cancel(&mut self, id: u64) -> bool {
        let Some(request) = self.requests.open.get(id) else { return false };
        if let Some(link) = request.link.and_then(|link| self.router.links.get_mut(&link)) {
            link.queue.push(Lane::Quick, &ClientMessage::Cancel(request.wire_id(id)));
        }
        self.requests.end(id, Err(Error::TimedOut));
        true
    }

    pub(super) fn opened(&mut self, id: LinkId, now: Instant) {
        let Some(link) = self.router.links.get_mut(&id) else { return };
        link.awaited_since = Some(now);
        link.queue.push(Lane::Quick, &ClientMessage::Hello(self.hello.clone()));
        self.seen_at_hello.retain(|id, _| self.router.links.contains_key(id));
        self.seen_at_hello.insert(id, (self.requests.revision_seen, self.tip));
    }

    pub(super) fn received(&mut self, id: LinkId, bytes: &[u8], now: Instant) {
        let Some(link) = self.router.links.get_mut(&id) else { return };
        link.reader.receive(bytes);
        link.awaited_since = link.member.is_none().then_some(now);
        while let Some(link) = self.router.links.get_mut(&id) {
            let is_welcomed = link.member.is_some();
            let accepted = match link.reader.read(REPLY_SIZE_MAX) {
                Ok(None) => return,
                Ok(Some(message)) => self.accept(id, is_welcomed, message, now),
                Err(error) => Err(LinkFailure::Broken(error.to_string())),
            };
            if let Err(failure) = accepted {
                self.router.fail(id, failure, now);
            }
        }
    }

    fn accept(
        &mut self,
        link: LinkId,
        is_welcomed: bool,
        message: MemberMessage,
        now: Instant,
    ) -> Result<(), LinkFailure> {
        match (message, is_welcomed) {
            (MemberMessage::Refusal(refusal), _) if refusal.is_final => {
                return Err(LinkFailure::Refused(refusal.reason));
            }
            (MemberMessage::Refusal(refusal), _) => {
                return Err(LinkFailure::Broken(refusal.reason));
            }
            (MemberMessage::Welcome(welcome), false) => self.welcomed(link, *welcome)?,
            (MemberMessage::Heartbeat(heartbeat), true) => {
                if heartbeat.leader.is_some() {
                    self.confirm_log_history(now);
                }
                self.note(link, heartbeat);
            }
            (MemberMessage::Reply(id, result), true) => {
                let end = result.as_ref().err().filter(|it| self.requests.ends_link(id, it));
                let end = end.map(Error::to_string);
                self.is_login_stale |= end.is_some() && matches!(result, Err(Error::Refused(_)));
                if result.as_ref().is_err_and(Error::is_permission_denied)
                    && self.router.primary != Some(link)
                {
                    self.requests.appeal((link, id));
                }
                self.requests.reply((link, id), result, None, now);
                return end.map_or(Ok(()), |cause| Err(LinkFailure::Broken(cause)));
            }
            (MemberMessage::Status(id, clock, status), true) => {
                let status = in_own_time(*status, Instant::from_nanos(clock), now);
                self.requests.reply((link, id), Ok(Response::Done), Some(status), now);
            }
            (MemberMessage::Tip(tip), true) => {
                self.tip = self.tip.into_iter().chain([tip]).max_by_key(Era::end)
            }
            (MemberMessage::HistoryLost, true) => self.requests.lose_log_history(),
            (MemberMessage::Unrecognized(id), true) => self.requests.end_unread((link, id)),
            _ => return Err(LinkFailure::Broken(FrameError::Malformed.to_string())),
        }
        Ok(())
    }

    fn welcomed(&mut self, id: LinkId, welcome: Welcome) -> Result<(), LinkFailure> {
        let (revision, tip) = self.seen_at_hello.remove(&id).unwrap_or_default();
        self.check_log_history(id, &welcome, revision)?;
        self.limits.get_or_insert(welcome.limits);
        self.is_unconfirmed = welcome.confirmed_revision.is_none();
        self.user = welcome.user;
        self.is_login_stale = false;
        self.requests.count_max = welcome.requests_max as usize;
        let size_max = welcome.requests_size_max.min(self.writes_size_max);
        self.requests.size_max = usize::try_from(size_max).unwrap_or(usize::MAX);
        self.note(id, welcome.heartbeat);
        let link = self.router.links.get_mut(&id).expect("it has delivered the welcome");
        self.router.addresses.welcomed(&link.address, welcome.member, welcome.zone.as_ref());
        if let Some(tip) = tip {
            link.queue.push(Lane::Quick, &ClientMessage::Seen(tip));
        }
        link.member = Some(welcome.member);
        link.zone = welcome.zone;
        link.awaited_since = None;
        Ok(())
    }

    /// Refuses a member whose data is not what the client has seen. If a quorum stands behind that
    /// member, locks and watches have lost their meaning, and the client ends.
    fn check_log_history(
        &mut self,
        id: LinkId,
        welcome: &Welcome,
        seen: i64,
    ) -> Result<(), LinkFailure> {
        if welcome.version != PROTOCOL_VERSION {
            let found = welcome.version;
            return Err(LinkFailure::Refused(format!("unknown protocol version {found}")));
        }
        // A restore gives a new id. But another cluster may have taken the address of a member.
        let is_other =
            *self.cluster.get_or_insert(self.expected_cluster.unwrap_or(welcome.cluster))
                != welcome.cluster;
        let address = &self.router.links[&id].address;
        let is_given =
            || self.router.addresses.is_given(address) && !resolver::is_unconfirmed(address);
        if is_other
            && (!is_given() || self.expected_cluster.is_some() || self.router.primary.is_some())
        {
            return Err(LinkFailure::Broken("the member belongs to another cluster".to_owned()));
        }
        let has_other_folders = welcome.heartbeat.members.iter().flatten().any(|member| {
            member.data_id != 0
                && self.data_ids.get(&member.id).is_some_and(|it| *it != member.data_id)
        });
        if !is_other
            && !has_other_folders
            && welcome.confirmed_revision.is_none_or(|revision| revision >= seen)
        {
            return Ok(());
        }
        if welcome.confirmed_revision.is_some() {
            self.requests.lose_log_history();
        }
        Err(LinkFailure::Broken(RemoteError::HistoryLost.to_string()))
    }

    /// Reads the revision that a member without a leader could not confirm in its welcome.
    fn confirm_log_history(&mut self, now: Instant) {
        if std::mem::take(&mut self.is_unconfirmed) && self.requests.revision_seen > 0 {
            let read = Body::Query(Query::Range(RangeRequest::header_only().into()));
            let request = Request::new(read, None, now + CONFIRMATION_TIMEOUT, Box::new(drop));
            self.requests.add(request, None);
        }
    }

    fn note(&mut self, id: LinkId, mut heartbeat: Heartbeat) {
        self.requests.index_seen = self.requests.index_seen.max(heartbeat.applied);
        self.requests.cluster_version =
            self.requests.cluster_version.max(heartbeat.cluster_version);
        // A member without a leader may have an old list.
        let is_wanted = heartbeat.leader.is_some() || self.data_ids.is_empty();
        if let Some(members) = heartbeat.members.take().filter(|_| is_wanted) {
            self.router.addresses.set_members(&members);
            let started = members.iter().filter(|member| member.data_id != 0);
            self.data_ids = started.map(|member| (member.id, member.data_id)).collect();
        }
        self.router.links.get_mut(&id).expect("it has delivered the heartbeat").state = heartbeat;
    }
}

fn refused((address, reason): (String, String)) -> Error {
    RemoteError::Refused { address, reason }.into()
}

/// Converts the time in a status from the member's clock to the client's.
pub(crate) fn in_own_time(mut status: Status, member_now: Instant, now: Instant) -> Status {
    if let Some(report) = status.consensus.as_mut().ok().and_then(|it| it.health_report.as_mut()) {
        let age = member_now.as_nanos().saturating_sub(report.taken.as_nanos());
        Arc::make_mut(report).taken = Instant::from_nanos(now.as_nanos().saturating_sub(age));
    }
    status
}

/// The largest response, with room for its encoding.
const REPLY_SIZE_MAX: usize = Limits::RESPONSE_BYTES_MAX as usize + (64 << 20);

/// If it passes, the next read or write of a caller confirms the revision.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(7);
