//! Sends the requests of a replica to its member or to remote ones.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use quorate_client::Connector;
use quorate_client::dispatch::Dispatcher;
use quorate_client::remote::switch::{Route, Switch};
use quorate_supervisor::internal::RouteChoice;
use quorate_types::ClusterId;
use quorate_types::lineage::{Era, Relation};
use tracing::warn;

use crate::error::{Error, RemoteError};
use crate::member::node::Node;

pub(super) struct Routes {
    switch: Arc<Switch>,
    /// `None` without remote access.
    connector: Option<Connector>,
    choice: RouteChoice,
    remote: Option<Arc<Dispatcher>>,
    /// The former route to the member, while writes are on it, and until when they are awaited.
    local: (Weak<Route>, Instant),
    /// The end of the history that callers may have seen, on any route.
    seen: Option<Era>,
    /// The cluster of that history.
    cluster: Option<ClusterId>,
    /// The losses of history that the client had outlived at the last look.
    loss_count: Option<u64>,
}

impl Routes {
    pub(super) fn new(switch: Arc<Switch>, connector: Option<Connector>) -> Self {
        let local = (Weak::new(), Instant::now());
        Self {
            loss_count: switch.loss_count(),
            switch,
            connector,
            choice: RouteChoice::Nowhere,
            remote: None,
            local,
            seen: None,
            cluster: None,
        }
    }

    pub(super) fn follow(&mut self, choice: RouteChoice, node: Option<&Node>) {
        // A member that does not serve its own replica would not serve others well either.
        node.into_iter().for_each(|node| node.turn_clients_away(choice != RouteChoice::Local));
        self.follow_log_history(
            node.filter(|_| [&choice, &self.choice].contains(&&RouteChoice::Local)),
        );
        let cluster = match &choice {
            RouteChoice::Remote(cluster, _) => Some(*cluster),
            RouteChoice::Local => node.map(Node::cluster_id),
            RouteChoice::Nowhere => None,
        };
        self.follow_loss(cluster);
        if choice == self.choice {
            return;
        }
        let route = match (&choice, &self.choice, &self.remote) {
            (
                RouteChoice::Remote(cluster, addresses),
                RouteChoice::Remote(before, _),
                Some(remote),
            ) if cluster == before => {
                remote.set_addresses(addresses.clone());
                self.choice = choice;
                return;
            }
            (RouteChoice::Remote(cluster, addresses), ..) => {
                let Some(connector) = self.connector.clone() else { return };
                let started = connector.start(Some(RECONNECTION_SPREAD));
                let failed = |error: &_| warn!(%error, "cannot start a remote client");
                let Ok(remote) = started.inspect_err(failed) else { return };
                remote.bind_to(*cluster, self.seen);
                remote.set_addresses(addresses.clone());
                self.remote.replace(remote.clone()).into_iter().for_each(|former| former.retire());
                Some(Route::new(*cluster, remote.client(), move || remote.has_writes()))
            }
            _ => {
                self.remote.take().into_iter().for_each(|former| former.retire());
                let node = node.filter(|_| choice == RouteChoice::Local);
                node.map(Node::route)
            }
        };
        let former = self.switch.set_route(route);
        if let Some(former) = former.filter(|_| self.choice == RouteChoice::Local) {
            self.local = (Arc::downgrade(&former), Instant::now() + former.client.timeout());
        }
        self.choice = choice;
    }

    /// Begins without a route and without a past, if the client has outlived a loss of history or
    /// is about to enter another cluster.
    fn follow_loss(&mut self, next: Option<ClusterId>) {
        let is_other = next.zip(self.cluster).is_some_and(|(next, known)| next != known);
        self.cluster = next.or(self.cluster);
        if is_other && self.loss_count.is_some() && self.switch.loss_count() == self.loss_count {
            self.switch.note_loss();
        }
        if self.switch.loss_count() != self.loss_count {
            self.loss_count = self.switch.loss_count();
            self.remote.take().into_iter().for_each(|former| former.retire());
            self.choice = RouteChoice::Nowhere;
            self.seen = None;
        }
    }

    /// Tells the client if its route has another history than it has seen.
    fn follow_log_history(&mut self, local: Option<&Node>) {
        if let Some(Err(Error::Remote(RemoteError::HistoryLost))) = self.check_remote() {
            self.switch.note_loss();
        }
        let lineage = local.map(|node| node.member().driver.lineage());
        let of_remote = self.remote.as_ref().and_then(|remote| remote.tip());
        self.seen = self.seen.into_iter().chain(of_remote).max_by_key(Era::end);
        let Some(lineage) = lineage.filter(|_| self.switch.is_used()) else { return };
        match self.seen.map(|seen| lineage.relation_of(&seen)) {
            Some(Relation::Forked) => self.switch.lose_log_history(),
            Some(Relation::Ahead) => {}
            _ => self.seen = lineage.tip().or(self.seen),
        }
    }

    /// Checks that the remote client, if there is one, reaches a member with a leader.
    pub(super) fn check_remote(&self) -> Option<Result<(), Error>> {
        self.remote.as_ref().map(|remote| remote.check_path())
    }

    /// Returns the highest cluster version that any route has shown.
    pub(super) fn cluster_version(&self) -> u32 {
        self.switch.update_version()
    }

    /// Lets new requests wait instead of going to the member.
    pub(super) fn leave_member(&mut self, node: Option<&Node>) {
        self.follow_log_history(node.filter(|_| self.choice == RouteChoice::Local));
        if self.choice == RouteChoice::Local {
            self.follow(RouteChoice::Nowhere, None);
        }
    }

    /// Returns whether no further request reaches the member.
    pub(super) fn has_left_member(&self) -> bool {
        let (route, until) = &self.local;
        self.choice != RouteChoice::Local && (route.strong_count() == 0 || Instant::now() >= *until)
    }
}

/// Replicas are fewer than workers, and a rolling update must not delay their requests.
const RECONNECTION_SPREAD: Duration = Duration::from_millis(100);
