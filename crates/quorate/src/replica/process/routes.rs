//! Sends the requests of a replica to its member or to remote ones.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use quorate_client::Connector;
use quorate_client::dispatch::Dispatcher;
use quorate_client::remote::switch::{Route, Switch};
use tracing::warn;

use crate::member::node::Node;
use crate::replica::supervisor::RouteChoice;

pub(super) struct Routes {
    switch: Arc<Switch>,
    /// `None` without remote access.
    connector: Option<Connector>,
    choice: RouteChoice,
    remote: Option<Arc<Dispatcher>>,
    /// The former route to the member, while writes are on it, and until when they are awaited.
    local: (Weak<Route>, Instant),
}

impl Routes {
    pub(super) fn new(switch: Arc<Switch>, connector: Option<Connector>) -> Self {
        let local = (Weak::new(), Instant::now());
        Self { switch, connector, choice: RouteChoice::Nowhere, remote: None, local }
    }

    pub(super) fn follow(&mut self, choice: RouteChoice, node: Option<&Node>) {
        // A member that does not serve its own replica would not serve others well either.
        node.into_iter().for_each(|node| node.turn_clients_away(choice != RouteChoice::Local));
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

    /// Lets new requests wait instead of going to the member.
    pub(super) fn leave_member(&mut self) {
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
